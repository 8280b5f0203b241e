//! Applies what a runner reports about its attempt: the start, the mark, the steps, pauses and the end.
//!
//! A report must name the job's current *fence*: the index of the log entry that placed it. So a node that has lost
//! the job cannot change it. A report may arrive twice, and never changes a job that has finished.

use std::sync::Arc;

use domain::{
    Annotation, Artifact, Attempt, AttemptDetails, AttemptId, Capability, FailureExcerpt, Fence, Job,
    JobChange, JobState, Mark, NodeId, Outcome, Refusal, Release, Reply, ResourceUse, SinceFormat,
    StepResult, TestFingerprints, Timestamp, invalid, limits, not_found, planted_bugs, shared_list,
    wrong_state,
};
use serde::{Deserialize, Serialize};

use super::copies::use_blob;
use super::machine_lessons::note_work;
use super::marks::{check_mark, mark_at_start, store_mark};
use super::statements::queue_statements;
use super::{ApplyCommand, ApplyContext, ApplyResult, check_limit, truncate_reason};
use crate::Authority;

/// Each attempt may use this much room to record the hosts that it contacted, whatever the other attempts use.
const OWN_CONTACT_BYTES: usize = 2 * 1024;
/// The attempts of one run share this much room in addition.
const SHARED_CONTACT_BYTES: usize = 64 * 1024;

/// A runner's report about its attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttemptReport {
    pub attempt: AttemptId,
    /// The report is refused if this is not the job's current fence.
    pub fence: Fence,
    pub node: NodeId,
    pub what: Progress,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Progress {
    Started {
        /// When the first step started, by the node's clock.
        at: Timestamp,
    },
    /// The results of all steps so far. Accepted only while the job is placed or running.
    Steps {
        steps: Vec<StepResult>,
    },
    Finished {
        outcome: Outcome,
        /// Why the attempt did not succeed.
        reason: String,
        /// All steps, in order.
        steps: Vec<StepResult>,
        artifacts: Vec<Artifact>,
        /// Size of the logged output in bytes.
        log_bytes: u64,
        /// Names and values that later jobs can read.
        outputs: Vec<(String, String)>,
        annotations: Vec<Annotation>,
        details: SinceFormat<3, Option<Arc<AttemptDetails>>>,
    },
    /// The container is paused, because its run is paused.
    Paused {
        /// When the container was paused, by the node's clock.
        at: Timestamp,
    },
    Resumed,
    /// The next step can act outside the cluster. If it is the first step, this also reports the start.
    Marked(Mark),
}

impl Progress {
    /// Creates a `Finished` report without steps, artifacts, outputs or annotations.
    #[must_use]
    pub fn finished(outcome: Outcome, reason: impl Into<String>) -> Self {
        Self::Finished {
            outcome,
            reason: reason.into(),
            steps: Vec::new(),
            artifacts: Vec::new(),
            log_bytes: 0,
            outputs: Vec::new(),
            annotations: Vec::new(),
            details: None.into(),
        }
    }
}

impl ApplyCommand for AttemptReport {
    fn authority(&self) -> Authority {
        Authority::Node(self.node)
    }

    fn since(&self) -> Release {
        if matches!(self.what, Progress::Marked(_)) { Capability::Marks.release() } else { Release::FIRST }
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        context.report(self)
    }
}

impl ApplyContext<'_> {
    pub(super) fn report(&mut self, report: &AttemptReport) -> ApplyResult {
        let id = report.attempt.job;
        let job = self.state.jobs.get(&id).ok_or_else(|| not_found("job", id))?;

        // The `planted_bugs` are false except in tests, which switch them on to prove that they would be found.
        // `unfenced` skips this check, and `again` lets a report change a finished job.
        if !is_current_attempt(job, report.attempt, report.fence, report.node) && !planted_bugs::unfenced() {
            return Err(Refusal::StaleFence { given: report.fence, present: job.fence });
        }

        match job.state {
            JobState::Placed | JobState::Running => self.apply_progress(report),
            JobState::Finished(_) if planted_bugs::again() => self.apply_progress(report),
            JobState::Finished(_) => self.check_duplicate_report(report),
            other => Err(wrong_state(format!("job {id}"), other.as_str(), "reporting about it")),
        }
    }

    /// Checks that an attempt is open, and belongs to this node with this fence.
    pub(super) fn check_open(&self, id: AttemptId, fence: Fence, node: NodeId) -> Result<(), Refusal> {
        let job = self.state.jobs.get(&id.job).ok_or_else(|| not_found("job", id.job))?;
        if !is_current_attempt(job, id, fence, node) {
            return Err(Refusal::StaleFence { given: fence, present: job.fence });
        }

        match job.state {
            JobState::Placed | JobState::Running => Ok(()),
            other => Err(wrong_state(format!("job {}", id.job), other.as_str(), "reporting about it")),
        }
    }

    fn apply_progress(&mut self, report: &AttemptReport) -> ApplyResult {
        let id = report.attempt.job;
        match &report.what {
            Progress::Started { at } => {
                if self.start_if_placed(report, *at) {
                    mark_at_start(self.state, id);
                }
            }
            Progress::Marked(mark) => {
                check_mark(self.state, report.attempt, mark)?;
                self.start_if_placed(report, mark.at);
                store_mark(self.state, report.attempt, mark.clone());
            }
            Progress::Steps { steps } => {
                check_steps(steps)?;
                self.state
                    .attempts
                    .update(&report.attempt, |attempt| attempt.steps = steps.as_slice().into());
                self.job_changed(id, JobChange::Steps);
            }
            Progress::Paused { at } => self.attempt_paused(report.attempt, Some(*at)),
            Progress::Resumed => self.attempt_paused(report.attempt, None),
            Progress::Finished {
                outcome,
                reason,
                steps,
                artifacts,
                log_bytes,
                outputs,
                annotations,
                details,
            } => {
                check_steps(steps)?;
                check_outputs(outputs)?;
                check_annotations(annotations)?;
                check_details(details.as_deref())?;
                if *outcome == Outcome::Skipped {
                    return Err(invalid("outcome", "an attempt cannot be skipped"));
                }

                self.backfill_start_time(report.attempt, steps);
                // Record that the attempt refers to each file's blob, and that the reporting node stores it.
                for file in artifacts {
                    use_blob(self.state, file.blob(), report.node);
                }
                self.state.attempts.update(&report.attempt, |attempt| {
                    attempt.steps = steps.as_slice().into();
                    attempt.artifacts = shared_list(artifacts);
                    attempt.log_bytes = *log_bytes;
                    attempt.annotations = shared_list(annotations);
                    attempt.details = details.clone();
                });
                self.limit_network_record(report.attempt);
                // Have the attempt's provenance statements signed later, if it needs any.
                queue_statements(self.state, report.attempt);

                self.advance_job_after(report.attempt, *outcome, reason, outputs);
            }
        }
        Ok(Reply::Done)
    }

    /// Returns false if the attempt had started before.
    fn start_if_placed(&mut self, report: &AttemptReport, at: Timestamp) -> bool {
        let id = report.attempt.job;
        let is_placed = self.state.jobs.get(&id).is_some_and(|job| job.state == JobState::Placed);
        if is_placed {
            self.set_start_time(report.attempt, at);
            self.move_job(id, JobState::Running);
            // A new machine of a pool has now proved that it can run jobs.
            note_work(self.state, report.node);
        }
        is_placed
    }

    /// Ends an attempt. Its job either gets another attempt, or finishes with the same outcome.
    fn advance_job_after(
        &mut self,
        attempt: AttemptId,
        outcome: Outcome,
        reason: &str,
        outputs: &[(String, String)],
    ) {
        let id = attempt.job;
        if self.end_displaced(id, outcome) {
            self.settle(id.run);
            return;
        }
        if outcome == Outcome::Lost {
            self.lose_attempt(id, reason);
            return;
        }

        let runs_again = self.requeue_preempted(id, outcome) || self.schedule_retry(id, outcome, reason);
        if runs_again {
            // `settle` passes the jobs' outcomes on to the jobs that need them, and finishes the run after its last
            // job.
            self.settle(id.run);
            return;
        }

        self.end_attempt(id, outcome, reason);
        if !outputs.is_empty() {
            self.state.outputs.insert(id, outputs.into());
        }
        self.move_job(id, JobState::Finished(outcome));
        self.settle(id.run);

        // The cluster may follow a finished job with side runs. They store the set-up of the job or of its base as
        // a snapshot, or repeat the job to compare the artifacts.
        self.request_warm_ups(attempt);
        self.queue_snapshot_builder(attempt);
        self.queue_rebuild(attempt);
    }

    /// Shrinks an attempt's network record, which lists the hosts that it contacted, to the room that its run has
    /// left. Every peer holds the records of recent runs in memory, and an ordinary job such as a link checker can
    /// contact very many hosts.
    fn limit_network_record(&mut self, id: AttemptId) {
        let state = &*self.state;
        let shared_bytes_of = |attempt: AttemptId| {
            let record = state.attempts.get(&attempt).and_then(Attempt::network_record);
            record.map_or(0, |record| record.contact_bytes().saturating_sub(OWN_CONTACT_BYTES))
        };
        let wanted = shared_bytes_of(id);
        if wanted == 0 {
            return;
        }

        let others = state.attempts_of_run(id.job.run).filter(|other| *other != id);
        let used_by_others: usize = others.map(shared_bytes_of).sum();
        let left = SHARED_CONTACT_BYTES.saturating_sub(used_by_others);
        if wanted <= left {
            return;
        }

        self.state.attempts.update(&id, |attempt| {
            let details = attempt.details.as_mut().map(Arc::make_mut);
            if let Some(record) = details.and_then(|details| details.network.as_deref_mut()) {
                record.shrink(OWN_CONTACT_BYTES + left);
            }
        });
    }

    /// Fills in a missing start time from the first step. A short job's `Finished` report may arrive before
    /// its `Started` report, or without it.
    fn backfill_start_time(&mut self, id: AttemptId, steps: &[StepResult]) {
        const UNSET: Timestamp = Timestamp(0);

        let is_missing = self.state.jobs.get(&id.job).is_some_and(|job| job.started_at == UNSET);
        let first_start = steps.iter().map(|step| step.started_at).find(|at| *at != UNSET);
        if is_missing && let Some(at) = first_start {
            self.set_start_time(id, at);
        }
    }

    fn set_start_time(&mut self, id: AttemptId, at: Timestamp) {
        self.state.jobs.update(&id.job, |job| job.started_at = at);
        self.state.attempts.update(&id, |attempt| attempt.started_at = at);
    }

    /// Handles a report about a finished job. Accepts a duplicate of the final report, and refuses any other
    /// report.
    fn check_duplicate_report(&self, report: &AttemptReport) -> ApplyResult {
        if let Progress::Finished { outcome, reason, .. } = &report.what
            && let Some(attempt) = self.state.attempts.get(&report.attempt)
            && attempt.outcome == Some(*outcome)
            && attempt.reason == truncate_reason(reason)
        {
            return Ok(Reply::Done);
        }

        Err(wrong_state(format!("attempt {}", report.attempt), "finished", "reporting something else"))
    }
}

fn is_current_attempt(job: &Job, id: AttemptId, fence: Fence, node: NodeId) -> bool {
    job.fence == fence && job.attempts == id.number && job.node == node
}

fn check_steps(steps: &[StepResult]) -> Result<(), Refusal> {
    check_limit("steps", steps.len(), "", limits::MAX_STEPS)
}

fn check_outputs(outputs: &[(String, String)]) -> Result<(), Refusal> {
    let bytes = outputs.iter().map(|(name, value)| name.len() + value.len()).sum();
    check_limit("outputs", bytes, "bytes", limits::MAX_OUTPUT_BYTES)
}

fn check_annotations(annotations: &[Annotation]) -> Result<(), Refusal> {
    check_limit("annotations", annotations.len(), "", limits::MAX_ANNOTATIONS)?;

    let bytes = annotations.iter().map(|one| one.message.len() + one.title.len() + one.file.len()).sum();
    check_limit("annotations", bytes, "bytes of text", limits::MAX_ANNOTATION_BYTES)
}

fn check_details(details: Option<&AttemptDetails>) -> Result<(), Refusal> {
    let Some(details) = details else { return Ok(()) };

    let excerpt = details.failure.as_deref();
    if excerpt.is_some_and(|excerpt| excerpt.bytes() > FailureExcerpt::MAX_BYTES) {
        return Err(invalid("details", format!("more than {} bytes of errors", FailureExcerpt::MAX_BYTES)));
    }

    if let Some(tests) = details.tests.as_ref().and_then(|summary| summary.fingerprints.as_deref()) {
        let near_change = tests.near_change.as_ref().map_or(0, Vec::len);
        let longest_list = tests.failed.len().max(tests.flaky.len()).max(near_change);
        if longest_list > TestFingerprints::MAX_TESTS {
            return Err(invalid("details", format!("more than {} tests", TestFingerprints::MAX_TESTS)));
        }
    }

    let resources = details.resources.as_deref();
    if resources.is_some_and(|used| used.samples.len() > ResourceUse::MAX_SAMPLES) {
        return Err(invalid("details", format!("more than {} samples", ResourceUse::MAX_SAMPLES)));
    }

    if details.network.as_deref().is_some_and(|record| !record.is_valid()) {
        return Err(invalid("details", "a network record that is malformed or too large"));
    }
    Ok(())
}

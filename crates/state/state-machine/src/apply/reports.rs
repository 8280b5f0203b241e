//! Applies the reports of runners. Reports are fenced and idempotent, and never change a finished state.

use std::sync::Arc;

use domain::{
    Annotation, Artifact, Attempt, AttemptDetails, AttemptId, FailureExcerpt, Fence, JobChange, JobState,
    NodeId, Outcome, Refusal, Reply, ResourceUse, SinceFormat, StepResult, TestFingerprints, Timestamp,
    invalid, limits, not_found, planted_bugs, shared_list, wrong_state,
};
use serde::{Deserialize, Serialize};

use super::copies::use_blob;
use super::machine_lessons::note_work;
use super::statements::queue_statements;
use super::{ApplyCommand, ApplyContext, ApplyResult, truncate_reason};
use crate::Authority;

/// Each attempt has this much room for contacts, so that no job can crowd out the record of another.
const OWN_CONTACT_BYTES: usize = 2 * 1024;
/// The attempts of a run share this much more.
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
        /// When the container started, by the node's clock.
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

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        context.report(self)
    }
}

impl ApplyContext<'_> {
    pub(super) fn report(&mut self, report: &AttemptReport) -> ApplyResult {
        let id = report.attempt.job;
        let job = self.state.jobs.get(&id).ok_or_else(|| not_found("job", id))?;
        let present = job.fence;
        let is_present =
            present == report.fence && job.attempts == report.attempt.number && job.node == report.node;
        if !is_present && !planted_bugs::unfenced() {
            return Err(Refusal::StaleFence { given: report.fence, present });
        }
        match job.state {
            JobState::Placed | JobState::Running => self.apply_progress(report),
            JobState::Finished(_) if !planted_bugs::again() => self.check_duplicate_report(report),
            JobState::Finished(_) => self.apply_progress(report),
            other => Err(wrong_state(format!("job {id}"), other.as_str(), "reporting about it")),
        }
    }

    /// Checks that an attempt is open, and belongs to this node with this fence.
    pub(super) fn check_open(&self, id: AttemptId, fence: Fence, node: NodeId) -> Result<(), Refusal> {
        let job = self.state.jobs.get(&id.job).ok_or_else(|| not_found("job", id.job))?;
        if (job.fence, job.attempts, job.node) != (fence, id.number, node) {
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
                if self.state.jobs.get(&id).is_some_and(|job| job.state == JobState::Placed) {
                    self.state.jobs.update(&id, |job| job.started_at = *at);
                    self.state.attempts.update(&report.attempt, |attempt| attempt.started_at = *at);
                    self.move_job(id, JobState::Running);
                    note_work(self.state, report.node);
                }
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
                check_outputs_and_annotations(outputs, annotations)?;
                check_details(details.as_deref())?;
                if *outcome == Outcome::Skipped {
                    return Err(invalid("outcome", "an attempt cannot be skipped"));
                }
                self.backfill_start_time(report, steps);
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
                queue_statements(self.state, report.attempt);
                if *outcome == Outcome::Lost {
                    self.lose_attempt(id, reason);
                } else if self.requeue_preempted(id, *outcome) || self.schedule_retry(id, *outcome, reason) {
                    self.settle(id.run);
                } else {
                    self.end_attempt(id, *outcome, reason);
                    if !outputs.is_empty() {
                        self.state.outputs.insert(id, outputs.as_slice().into());
                    }
                    self.move_job(id, JobState::Finished(*outcome));
                    self.settle(id.run);
                    self.request_warm_ups(report.attempt);
                    self.queue_snapshot_builder(report.attempt);
                    self.queue_rebuild(report.attempt);
                }
            }
        }
        Ok(Reply::Done)
    }

    /// Every peer has the records of recent runs in memory, and an ordinary job such as a link checker can fill one.
    fn limit_network_record(&mut self, id: AttemptId) {
        let state = &*self.state;
        let excess = |id: AttemptId| {
            let record = state.attempts.get(&id).and_then(Attempt::network_record);
            record.map_or(0, |record| record.contact_bytes().saturating_sub(OWN_CONTACT_BYTES))
        };
        if excess(id) == 0 {
            return;
        }
        let used: usize = state.attempts_of_run(id.job.run).filter(|other| *other != id).map(excess).sum();
        let left = SHARED_CONTACT_BYTES.saturating_sub(used);
        if excess(id) > left {
            self.state.attempts.update(&id, |attempt| {
                let details = attempt.details.as_mut().map(Arc::make_mut);
                if let Some(record) = details.and_then(|details| details.network.as_deref_mut()) {
                    record.shrink(OWN_CONTACT_BYTES + left);
                }
            });
        }
    }

    /// Fills in a missing start time from the first step. A short job's `Finished` report may arrive before
    /// its `Started` report, or without it.
    fn backfill_start_time(&mut self, report: &AttemptReport, steps: &[StepResult]) {
        let id = report.attempt.job;
        let first = steps.iter().map(|step| step.started_at).find(|at| at.0 > 0);
        let is_missing = self.state.jobs.get(&id).is_some_and(|job| job.started_at.0 == 0);
        if let Some(at) = first.filter(|_| is_missing) {
            self.state.jobs.update(&id, |job| job.started_at = at);
            self.state.attempts.update(&report.attempt, |attempt| attempt.started_at = at);
        }
    }

    /// Handles a report about a finished job. Accepts a duplicate of the final report, and refuses any other
    /// report.
    fn check_duplicate_report(&self, report: &AttemptReport) -> ApplyResult {
        let attempt = self.state.attempts.get(&report.attempt);
        match (&report.what, attempt) {
            (Progress::Finished { outcome, reason, .. }, Some(attempt))
                if attempt.outcome == Some(*outcome) && attempt.reason == truncate_reason(reason) =>
            {
                Ok(Reply::Done)
            }
            _ => Err(wrong_state(
                format!("attempt {}", report.attempt),
                "finished",
                "reporting something else",
            )),
        }
    }
}

fn check_outputs_and_annotations(
    outputs: &[(String, String)],
    annotations: &[Annotation],
) -> Result<(), Refusal> {
    let bytes: usize = outputs.iter().map(|(name, value)| name.len() + value.len()).sum();
    if bytes > limits::MAX_OUTPUT_BYTES {
        return Err(invalid("outputs", format!("{bytes} bytes, the limit is {}", limits::MAX_OUTPUT_BYTES)));
    }
    let count = annotations.len();
    if count > limits::MAX_ANNOTATIONS {
        return Err(invalid("annotations", format!("{count}, the limit is {}", limits::MAX_ANNOTATIONS)));
    }
    let texts = annotations.iter().map(|one| one.message.len() + one.title.len() + one.file.len());
    let bytes: usize = texts.sum();
    if bytes > limits::MAX_ANNOTATION_BYTES {
        let limit = limits::MAX_ANNOTATION_BYTES;
        return Err(invalid("annotations", format!("{bytes} bytes of text, the limit is {limit}")));
    }
    Ok(())
}

fn check_details(details: Option<&AttemptDetails>) -> Result<(), Refusal> {
    let excerpt = details.and_then(|details| details.failure.as_deref());
    if excerpt.is_some_and(|excerpt| excerpt.bytes() > FailureExcerpt::MAX_BYTES) {
        return Err(invalid("details", format!("more than {} bytes of errors", FailureExcerpt::MAX_BYTES)));
    }
    let tests = details.and_then(|details| details.tests.as_ref()?.fingerprints.as_deref());
    let longest_list = |tests: &TestFingerprints| {
        tests.failed.len().max(tests.flaky.len()).max(tests.near_change.as_ref().map_or(0, Vec::len))
    };
    if tests.is_some_and(|tests| longest_list(tests) > TestFingerprints::MAX_TESTS) {
        return Err(invalid("details", format!("more than {} tests", TestFingerprints::MAX_TESTS)));
    }
    let used = details.and_then(|details| details.resources.as_deref());
    if used.is_some_and(|used| used.samples.len() > ResourceUse::MAX_SAMPLES) {
        return Err(invalid("details", format!("more than {} samples", ResourceUse::MAX_SAMPLES)));
    }
    if details.and_then(|details| details.network.as_deref()).is_some_and(|record| !record.is_valid()) {
        return Err(invalid("details", "a network record that is malformed or too large"));
    }
    Ok(())
}

fn check_steps(steps: &[StepResult]) -> Result<(), Refusal> {
    if steps.len() > limits::MAX_STEPS {
        return Err(invalid("steps", format!("{}, the limit is {}", steps.len(), limits::MAX_STEPS)));
    }
    Ok(())
}

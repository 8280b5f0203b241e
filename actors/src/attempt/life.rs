//! Runs an attempt from start to end: start it ([`super::begin`]), follow it ([`super::follow`]), store its
//! results.

use std::sync::Arc;
use std::time::Duration;

use domain::{Artifact, JobId, Outcome};

use super::begin::NoStart;
use super::control::Directories;
use super::end::{Cause, conclude};
use super::given::Given;
use super::lead::{Lead, Question};
use super::lookups::Lookups;
use super::native::artifacts::{self, Upload, UploadError};
use super::pausing::Note;
use super::permit::Permits;
use super::tap::{Left, Tap};
use super::{Parts, kept, plan};
use crate::contexts::needs;
use crate::runner::work::{Finished, Task};
use containers::{Error, Lease, Mount};
use faults::Point;
use storage::artifacts::named::SUMMARY;
use storage::artifacts::{Selection, View};
use storage::logs;

/// Pause before asking an executor again that did not answer.
pub(super) const RETRY: Duration = Duration::from_secs(1);

/// A running attempt.
pub(super) struct Life {
    pub(super) parts: Arc<Parts>,
    pub(super) task: Task,
    pub(super) given: Given,
    pub(super) directories: Directories,
    pub(super) tap: Tap,
    pub(super) permits: Permits,
    /// Pauses before a restart of this node.
    pub(super) note: Note,
    /// Whether the executor was asked to start a container. If so, one may exist whatever the executor
    /// answered.
    pub(super) exposed: bool,
    /// What the container sees of published actions.
    pub(super) published: Vec<Mount>,
}

pub(super) fn lease_of(task: &Task) -> Lease {
    Lease { until: task.lease.clone(), kill: task.kill.clone() }
}

/// Runs an attempt. When this returns, nothing of the attempt runs any more, so it may be given to another
/// node.
pub(super) async fn run(parts: Arc<Parts>, task: Task) -> Finished {
    let (attempt, fence, adopted) = (task.attempt, task.fence, task.adopted);
    match Life::open(Arc::clone(&parts), task).await {
        Ok(life) => life.run().await,
        Err(finished) => {
            if adopted {
                parts.end_container(attempt, fence).await;
            }
            finished
        }
    }
}

impl Life {
    async fn open(parts: Arc<Parts>, task: Task) -> Result<Self, Finished> {
        let attempt = task.attempt;
        let directories = Directories::of(parts.directory(attempt));
        // A failure of this node's files is not the job's fault: another node may succeed.
        let trouble = |error: std::io::Error| {
            let why = format!("cannot make {}: {error}", directories.root.display());
            Finished::bare(Outcome::Lost, why)
        };
        let (state, own) = (parts.replica.state(), directories.clone());
        let now = needs::variables_of_job(&state, attempt.job);
        let kept = tokio::task::spawn_blocking(move || {
            own.make()?;
            kept::or(&own.root, kept::VARIABLES, now)
        });
        let variables =
            kept.await.unwrap_or_else(|join| Err(std::io::Error::other(join))).map_err(trouble)?;
        let token = parts.token(attempt, &directories.root).await.map_err(trouble)?;
        let input = (Arc::clone(&parts), task.slot, directories.clone());
        // Both evaluate expressions, which can take seconds.
        let read = tokio::task::spawn_blocking(move || {
            let (parts, slot, directories) = input;
            let given = Given::read(&parts, attempt, slot, &directories, (&variables, token))?;
            Ok((Lead::new(given.course()), given))
        });
        let read = read.await.unwrap_or_else(|join| Err(format!("cannot prepare the job: {join}")));
        let (lead, given) = read.map_err(|why| Finished::bare(Outcome::Failed, why))?;
        let (events, progress) = (plan::events(&given.spec), task.progress.clone());
        let leading = (lead, events, given.listening(&parts, &directories));
        let tap = Tap::open(&parts.logs, attempt, &directories.spool, leading, progress).await.map_err(
            |error| {
                let own = matches!(error, logs::Error::Unmasked { .. });
                Finished::bare(if own { Outcome::Failed } else { Outcome::Lost }, error.to_string())
            },
        )?;
        let of_note = directories.clone();
        let note = tokio::task::spawn_blocking(move || of_note.noted_pause()).await.unwrap_or_default();
        let permits = Permits::begin(attempt, directories.clone(), lease_of(&task), note.total);
        Ok(Self {
            parts,
            task,
            given,
            directories,
            tap,
            permits,
            note,
            exposed: false,
            published: Vec::new(),
        })
    }

    async fn run(mut self) -> Finished {
        let (outcome, reason) = match self.begin().await {
            Ok((id, still)) => {
                faults::at(Point::Started).await;
                let end = self.follow(&id, still).await;
                if end.0 == Outcome::Failed {
                    self.explain_engine().await;
                }
                if self.has_other_containers() {
                    self.parts.end_beside(self.task.attempt, self.task.fence).await;
                }
                end
            }
            Err(NoStart::Ended(outcome, reason)) => self.unbegun(outcome, reason).await,
            Err(NoStart::Gone) => {
                self.parts.end_container(self.task.attempt, self.task.fence).await;
                let trouble = self.drain().await.err();
                self.conclude_gone(trouble)
            }
        };
        if outcome == Outcome::Cancelled
            && let Some(by) = self.preempted_by().await
        {
            let line = format!("preempted by job {by}, which has a higher priority; this job will run again");
            self.tap.say(0, &line).await;
        }
        self.keep(outcome, reason).await
    }

    /// The job for which this attempt was stopped. None if the attempt's own job was cancelled.
    async fn preempted_by(&self) -> Option<JobId> {
        let (replica, id) = (&self.parts.replica, self.task.attempt.job);
        let is_preemptible = replica.state().jobs.get(&id)?.requirements().preemptible;
        if is_preemptible && !replica.state().must_stop(id) {
            // The leader's order to stop can arrive before the log entry that caused it.
            self.task.kill.run_until_cancelled(replica.current()).await?.ok()?;
        }
        let state = replica.state();
        state.jobs.get(&id).filter(|job| !job.cancel_requested).and(state.preempted.get(&id).copied())
    }

    /// Ends an attempt whose start failed. If a start was requested, the container may have run all the same.
    async fn unbegun(&mut self, outcome: Outcome, reason: String) -> (Outcome, String) {
        if self.exposed {
            self.parts.end_container(self.task.attempt, self.task.fence).await;
            let trouble = self.drain().await.err();
            if self.tap.lead().is_some_and(|lead| lead.end.is_some()) {
                let wanted = match (self.task.kill.is_cancelled(), self.task.cancel.is_cancelled()) {
                    (true, _) => Some(Cause::Killed),
                    (false, true) => Some(Cause::Cancelled),
                    (false, false) => None,
                };
                return self.conclude_gone(trouble.or(wanted));
            }
        }
        // The engine's message may quote values that were computed from secrets.
        let reason = self.tap.masked(&reason);
        self.tap.say(0, &reason).await;
        (outcome, reason)
    }

    /// The result of an attempt whose container no longer exists.
    fn conclude_gone(&mut self, cause: Option<Cause>) -> (Outcome, String) {
        let gone = Err(Error::Gone(String::new()));
        conclude(cause, self.said(), &gone, self.asked(), self.given.size)
    }

    /// Whether the job was cancelled or preempted, even if this node has not been told yet.
    pub(super) fn asked(&self) -> bool {
        self.parts.replica.state().must_stop(self.task.attempt.job) || self.task.cancel.is_cancelled()
    }

    /// Copies the rest of the spool and answers open questions.
    pub(super) async fn drain(&mut self) -> Result<(), Cause> {
        let mut lookups = Lookups::default();
        loop {
            if self.tap.pump().await.map_err(Cause::of)? {
                continue;
            }
            // Only a step could use an action, and no more steps run.
            let asked =
                self.tap.lead().and_then(Lead::asked).filter(|asked| matches!(asked, Question::Hash(_)));
            let Some(asked) = asked.cloned() else { return Ok(()) };
            self.look_up(&mut lookups, asked);
            let answer = tokio::select! {
                () = self.task.kill.cancelled() => None,
                answer = lookups.next() => answer,
            };
            let Some(answer) = answer else { return Ok(()) };
            self.tap.note(answer).await.map_err(Cause::of)?;
        }
    }

    /// Loose files that actions have uploaded.
    pub(super) fn uploaded(&self) -> Vec<Artifact> {
        self.tap.lead().map(|lead| lead.uploaded.clone()).unwrap_or_default()
    }

    /// Stores artifacts and closes the log.
    async fn keep(mut self, mut outcome: Outcome, mut reason: String) -> Finished {
        let mut kept = Vec::new();
        if outcome != Outcome::Lost && !self.given.spec.artifacts.is_empty() && self.directories.begun() {
            match self.keep_files().await {
                Ok(artifacts) => kept = artifacts,
                Err(error) => {
                    let (instead, why) = (error.outcome(), self.tap.masked(&error.to_string()));
                    self.tap.say(0, &why).await;
                    if outcome == Outcome::Succeeded {
                        (outcome, reason) = (instead, why);
                    }
                }
            }
        }
        kept.extend(self.uploaded());
        kept.extend(self.keep_summaries().await);
        let end = self.tap.lead().and_then(|lead| lead.end.as_ref());
        let outputs = end.map(|end| end.outputs.clone()).unwrap_or_default();
        let Left { steps, log_bytes, annotations } = self.tap.close(outcome).await;
        Finished { outcome, reason, steps, artifacts: kept, log_bytes, outputs, annotations }
    }

    /// Stores the files of `x-troupe.artifacts`. Returns those that the report must list.
    async fn keep_files(&mut self) -> Result<Vec<Artifact>, UploadError> {
        let upload = Upload {
            parts: Arc::clone(&self.parts),
            attempt: self.task.attempt,
            fence: self.task.fence,
            name: String::new(),
            number: 0,
            overwrite: true,
            retention_days: None,
            earlier: self.uploaded(),
        };
        if upload.added().is_some() {
            return Ok(Vec::new());
        }
        let (layout, spec) = (
            artifacts::layout(&self.parts, &self.directories, &self.given.workspace),
            Arc::clone(&self.given.spec),
        );
        let limits = self.parts.artifact_limits();
        let select = move || Selection::of_patterns(View::open(layout, None)?, &spec.artifacts, limits);
        let (warnings, contents) = upload.store(select.clone()).await?;
        for warning in warnings {
            let line = self.tap.masked(&format!("warning: artifacts: {warning}"));
            self.tap.say(0, &line).await;
        }
        let Some(contents) = contents else { return Ok(Vec::new()) };
        let added = self.task.kill.run_until_cancelled(upload.add(contents)).await;
        match added.unwrap_or(Err(UploadError::NoLease)) {
            // The report is stored until the cluster is back, so loose files save the job from running again.
            Err(error) if error.outcome() == Outcome::Lost => upload.store_loose(select).await.or(Err(error)),
            added => added,
        }
    }

    /// Stores the step summaries as an artifact.
    async fn keep_summaries(&mut self) -> Vec<Artifact> {
        let (summaries, blobs) = (self.tap.summaries(), self.parts.blobs.clone());
        if summaries.is_empty() {
            return Vec::new();
        }
        let texts: Vec<_> = summaries
            .into_iter()
            .map(|(step, text)| (step, self.tap.masked(&String::from_utf8_lossy(&text))))
            .collect();
        let stored = tokio::task::spawn_blocking(move || {
            let store = |(step, text): (u16, String)| {
                let domain::Blob { size, digest } = blobs.put(text.as_bytes())?;
                let (path, name) = (format!("step-{}.md", step + 1), SUMMARY.to_owned());
                Ok::<_, std::io::Error>(Artifact { path, name, size, digest })
            };
            texts.into_iter().map(store).collect::<Result<Vec<_>, _>>()
        });
        let stored = stored.await.unwrap_or_else(|join| Err(std::io::Error::other(join)));
        stored.unwrap_or_else(|error| {
            tracing::warn!(attempt = %self.task.attempt, %error, "cannot store step summaries");
            Vec::new()
        })
    }
}

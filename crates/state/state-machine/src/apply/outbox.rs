//! Keeps the commit statuses that are still to be sent, and remembers which forges refuse them.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use cluster_state::ClusterState;
use cluster_state::options::JOB_STATUSES;
use domain::replay::OldRule;
use domain::{
    Capability, ContactKind, Fence, JobId, Outcome, PendingStatus, RefusedStatus, Reply, Repo, RepoId, Run,
    RunId, not_found,
};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::{Authority, Effect};

/// Maximum stored length of a forge's error message.
const MAX_REASON_CHARS: usize = 300;

/// Records that a run's commit status was sent to the forge.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoticeSent {
    pub run: RunId,
    /// Log index of the entry that set the sent status. If the status has changed since, it stays in the
    /// outbox.
    pub fence: Fence,
}

impl ApplyCommand for NoticeSent {
    fn authority(&self) -> Authority {
        // A node that was the leader until a moment ago may still report a status that it sent.
        Authority::Member
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { run, fence: sent } = *self;
        if context.state.outbox.get(&run).is_some_and(|notice| notice.fence == sent) {
            context.state.outbox.remove(&run);
        }
        // A status that the forge refused also leaves the outbox.
        let is_accepted = |repo: &RepoId| {
            !context.state.refused_statuses.contains(repo)
                && context.state.repos.get(repo).is_some_and(|repo| repo.access.status.is_some())
        };
        if let Some(repo) = context.state.repo_of(run).filter(is_accepted) {
            context.record_contact(repo, ContactKind::Status, None);
        }
        Ok(Reply::Done)
    }
}

/// Records whether a repository's forge accepts its commit statuses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportStatus {
    pub repo: RepoId,
    /// The forge's error message. None if the forge accepts statuses again.
    pub refusal: Option<String>,
    /// The run whose status was refused, if a better token could help.
    pub resend: Option<RunId>,
}

impl ApplyCommand for ReportStatus {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        if !context.state.repos.contains(&self.repo) {
            return Err(not_found("repository", self.repo));
        }
        context.record_contact(self.repo, ContactKind::Status, self.refusal.as_deref());
        let state = &mut *context.state;
        if let Some(why) = &self.refusal {
            let why = why.chars().take(MAX_REASON_CHARS).collect();
            state.refused_statuses.insert(self.repo, RefusedStatus { at: state.now, why });
            if let Some(run) = self.resend {
                context.keep_unsent_status(self.repo, run);
            }
        } else {
            state.refused_statuses.remove(&self.repo);
            context.resend_statuses(self.repo);
        }
        Ok(Reply::Done)
    }
}

/// Records that a job's commit status was sent to the forge, or is no longer needed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobStatusSent {
    pub job: JobId,
    /// Log index of the entry that set the sent status. If the status has changed since, it stays in the
    /// outbox.
    pub fence: Fence,
}

impl ApplyCommand for JobStatusSent {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        if context.state.job_outbox.get(&self.job) == Some(&self.fence) {
            context.state.job_outbox.remove(&self.job);
        }
        Ok(Reply::Done)
    }
}

/// Returns the run's repository, if that reports statuses.
fn repo_with_statuses(state: &ClusterState, run: RunId) -> Option<&Repo> {
    state.repos.get(&state.repo_of(run)?).filter(|repo| repo.access.status.is_some())
}

impl ApplyContext<'_> {
    /// Sends the status and the message of an open run, as soon as it can no longer succeed.
    pub(super) fn report_early_failure(&mut self, id: RunId) {
        let state = &*self.state;
        // A failure that a partial rerun has reused was reported before. A rejection is told at the run's end, so that
        // it hides no check that fails in between.
        let has_turned = self.has(Capability::Verdicts)
            && state.runs.get(&id).is_some_and(|run| run.outcome.is_none() && run.open_jobs < run.jobs)
            && !state.failing_runs.contains(&id)
            && !state.run_follows(id, OldRule::LateFailures)
            && state.lasting_failures(id).any(|(job, _)| !state.reused.contains(&job))
            && !state.is_excused_on_ref(id)
            && state.purpose(id).reports_result();
        if has_turned {
            self.state.failing_runs.insert(id, ());
            self.queue_run_status(id, None);
            self.notify_early_failure(id);
        }
    }

    /// Puts the job's commit status in the outbox, if its repository reports statuses for jobs.
    pub(super) fn queue_job_status(&mut self, id: JobId) {
        if repo_with_statuses(self.state, id.run).is_some_and(|repo| JOB_STATUSES.get(repo))
            && self.state.purpose(id.run).reports_result()
        {
            self.state.job_outbox.insert(id, self.fence);
            if self.effects.last() != Some(&Effect::WakeOutbox) {
                self.effects.push(Effect::WakeOutbox);
            }
        }
    }

    /// Sends the statuses of a job and of its run again, because what the job waits for has changed.
    pub(super) fn queue_waiting_statuses(&mut self, id: JobId) {
        self.queue_job_status(id);
        if self.state.outbox.get(&id.run).is_none_or(|queued| queued.fence != self.fence) {
            self.queue_run_status(id.run, None);
        }
    }

    /// Sends the statuses again that a run without jobs may have changed: those of its workflow's jobs in earlier runs, and
    /// after a conflict all of its pull request.
    pub(super) fn queue_replaced_statuses(&mut self, id: RunId) {
        let state = &*self.state;
        let Some(run) =
            state.runs.get(&id).filter(|run| run.error.is_some() && self.has(Capability::StrictStatuses))
        else {
            return;
        };
        let is_replaced = |(other_id, other): &(RunId, &Run)| {
            *other_id != id
                && other.event.git_ref == run.event.git_ref
                && (other.path == run.path || run.event.has_conflict())
        };
        let mut replaced = Vec::from_iter(state.runs_of_same_commit(run).filter(is_replaced));
        replaced.sort_by_key(|(_, run)| Reverse(run.number));
        // One run for each name is enough.
        let mut names = BTreeSet::new();
        let mut statuses = Vec::new();
        for (other_id, other) in replaced {
            let jobs = state.jobs_of(other_id).map(|(id, job)| (Some(id), &*job.key));
            for (job, key) in jobs.chain([(None, "")]) {
                if names.insert((&other.name, other.event.kind.as_str(), key)) {
                    statuses.push((other_id, other.outcome, job));
                }
            }
        }
        for (run, outcome, job) in statuses {
            match job {
                Some(job) => self.queue_job_status(job),
                None => self.queue_run_status(run, outcome),
            }
        }
        self.queue_stored_statuses(id);
    }

    /// Puts the run's commit status in the outbox, if its repository reports statuses. Replaces an older
    /// status of the run.
    pub(super) fn queue_run_status(&mut self, run: RunId, outcome: Option<Outcome>) {
        let is_reported = if self.has(Capability::StrictStatuses) {
            self.state.purpose(run).reports_result()
        } else {
            // Nodes of release 0.3 also report a rebuild that waits for a review, and all nodes must do the same.
            self.state.runs.get(&run).is_some_and(|run| !run.event.is_trial())
        };
        if is_reported && repo_with_statuses(self.state, run).is_some() {
            self.state
                .outbox
                .insert(run, PendingStatus { run, outcome, at: self.state.now, fence: self.fence });
            self.effects.push(Effect::WakeOutbox);
            self.queue_combined_statuses(run);
        }
    }
}

//! Lists the statuses that wait to be sent, and builds the commands that remove them. Pure.
//!
//! A *notice* records that a status has changed and is still to be sent. The state keeps its notices in three
//! tables: `outbox` for runs, `job_outbox` for jobs, and `commit_outbox` for the statuses that belong to no
//! present run. [`Notice`] stands for an entry of any of them.
//!
//! That a run has started is in no table. The sender keeps in memory which starts it has yet to report.
//!
//! If the forge refuses the repository's token, a commit's notice stays, marked `is_refused`. It is sent
//! again once the repository has a new token.

use std::collections::BTreeSet;

use cluster_state::{COMBINED_STATUS, ClusterState};
use domain::{Fence, JobId, RepoId, RunId, StatusKey};
use state_machine::{Command, CommitStatusSent, JobStatusSent, NoticeSent};

use super::descriptions::has_started;
use super::message::{self, Message};

/// Says which status has changed.
#[derive(Debug, Clone)]
pub(in crate::forges::outbox) enum Notice {
    Run(RunId),
    Job(JobId),
    /// The combined status, which shows the result of all workflows of a commit, or the status of a removed
    /// run.
    Commit(StatusKey),
}

impl Notice {
    pub(super) fn run(&self) -> Option<RunId> {
        match self {
            Self::Run(run) | Self::Job(JobId { run, .. }) => Some(*run),
            Self::Commit(_) => None,
        }
    }

    /// Names the run or the commit. Its statuses share their backoff, and one entry in the health checks.
    pub(super) fn owner(&self) -> String {
        match self {
            Self::Run(run) | Self::Job(JobId { run, .. }) => run.to_string(),
            Self::Commit((repo, commit, _)) => format!("{repo}@{commit}"),
        }
    }

    /// Returns the commit that gets the status.
    pub(super) fn commit<'a>(&'a self, state: &'a ClusterState) -> Option<(RepoId, &'a str)> {
        match self {
            Self::Run(run) | Self::Job(JobId { run, .. }) => state.reported_commit(*run),
            Self::Commit((repo, commit, _)) => Some((*repo, &**commit)),
        }
    }

    /// Returns the log entry that last changed the status. None for the start of a run, which leaves nothing
    /// in the state.
    pub(super) fn fence(&self, state: &ClusterState) -> Option<Fence> {
        match self {
            Self::Run(run) => state.outbox.get(run).map(|notice| notice.fence),
            Self::Job(job) => state.job_outbox.get(job).copied(),
            Self::Commit(key) => state.commit_outbox.get(key).map(|notice| notice.fence),
        }
    }

    /// Builds the status as it is now. None if there is nothing to send.
    pub(super) fn message(&self, state: &ClusterState) -> Option<Message> {
        match self {
            Self::Run(run) => message::build(state, *run, None),
            Self::Job(job) => message::build(state, job.run, Some(job.index)),
            Self::Commit((repo, commit, name)) if **name == *COMBINED_STATUS => {
                message::build_combined(state, *repo, commit)
            }
            Self::Commit(key) => message::build_for_removed_run(state, key),
        }
    }

    /// Returns whether the status can never be sent. Either its repository no longer reports statuses, or
    /// its run was removed and the state has forgotten the result.
    pub(super) fn is_obsolete(&self, state: &ClusterState) -> bool {
        let destination = self.commit(state).and_then(|(repo, _)| message::destination(state, repo));
        if destination.is_none() {
            return true;
        }

        let Self::Commit(key @ (_, _, name)) = self else { return false };
        let is_of_removed_run = **name != *COMBINED_STATUS;
        is_of_removed_run && state.queued_status(key).is_none()
    }

    /// Builds the command that removes the notice, unless the status has changed again since `fence`.
    ///
    /// `should_resend` says that the forge has refused the token. Only the command for a commit's notice
    /// carries this flag. For a run and its jobs, the sender reports the refusal with `ReportStatus`.
    pub(super) fn sent_command(&self, fence: Fence, should_resend: bool) -> Command {
        match self {
            Self::Run(run) => NoticeSent { run: *run, fence }.into(),
            Self::Job(job) => JobStatusSent { job: *job, fence }.into(),
            Self::Commit(key) => CommitStatusSent { key: key.clone(), fence, should_resend }.into(),
        }
    }
}

/// Returns the notices in the state, except the refused ones.
pub(super) fn stored(state: &ClusterState) -> impl Iterator<Item = Notice> {
    let jobs = state.job_outbox.iter().map(|(job, _)| Notice::Job(*job));
    run_notices(state).chain(commit_notices(state)).chain(jobs)
}

/// Returns the statuses to send, in this order: runs in the outbox, runs that have started since their last
/// status, commits, and jobs. Within each group, the oldest is first.
pub(super) fn pending<'a>(
    state: &'a ClusterState,
    started: &'a BTreeSet<RunId>,
) -> impl Iterator<Item = Notice> + use<'a> {
    let only_started = started.iter().filter(|run| !state.outbox.contains(run) && has_started(state, **run));

    run_notices(state)
        .chain(only_started.copied().map(Notice::Run))
        .chain(commit_notices(state))
        .chain(first_job_notices(state))
}

fn run_notices(state: &ClusterState) -> impl Iterator<Item = Notice> {
    state.outbox.iter().map(|(run, _)| Notice::Run(*run))
}

fn commit_notices(state: &ClusterState) -> impl Iterator<Item = Notice> {
    let mut waiting = Vec::from_iter(state.commit_outbox.iter().filter(|(_, notice)| !notice.is_refused));
    waiting.sort_by_key(|(_, notice)| notice.fence.0);
    waiting.into_iter().map(|(key, _)| Notice::Commit(key.clone()))
}

/// Returns the notice of each run's first waiting job. More are of no use, because a repository sends one
/// request at a time.
fn first_job_notices(state: &ClusterState) -> impl Iterator<Item = Notice> {
    let first = state.job_outbox.iter().next().map(|(job, _)| *job);
    let first_of_next_run = |job: &JobId| {
        let next_run = RunId(job.run.0.checked_add(1)?);
        state.job_outbox.range(JobId { run: next_run, index: 0 }..).next().map(|(job, _)| *job)
    };
    std::iter::successors(first, first_of_next_run).map(Notice::Job)
}

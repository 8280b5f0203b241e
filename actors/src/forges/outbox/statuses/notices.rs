//! Lists the statuses that wait to be sent, and builds the commands that remove them. Pure.

use std::collections::BTreeSet;

use cluster_state::{COMBINED_STATUS, ClusterState};
use domain::{Fence, JobId, RepoId, RunId, StatusKey};
use state_machine::{Command, CommitStatusSent, JobStatusSent, NoticeSent};

use super::message::{self, Message};

/// Says which status has changed.
#[derive(Debug, Clone)]
pub(in crate::forges::outbox) enum Notice {
    Run(RunId),
    Job(JobId),
    /// The combined status, or that of a removed run.
    Commit(StatusKey),
}

impl Notice {
    pub(super) fn run(&self) -> Option<RunId> {
        match self {
            Self::Run(run) | Self::Job(JobId { run, .. }) => Some(*run),
            Self::Commit(_) => None,
        }
    }

    /// Names the run or the commit. Its statuses share their backoff, and their line on the board of tasks.
    pub(super) fn owner(&self) -> String {
        match self {
            Self::Run(run) | Self::Job(JobId { run, .. }) => run.to_string(),
            Self::Commit((repo, commit, _)) => format!("{repo}@{commit}"),
        }
    }

    pub(super) fn commit<'a>(&'a self, state: &'a ClusterState) -> Option<(RepoId, &'a str)> {
        match self {
            Self::Run(run) | Self::Job(JobId { run, .. }) => state.reported_commit(*run),
            Self::Commit((repo, commit, _)) => Some((*repo, &**commit)),
        }
    }

    /// Returns None for the start of a run, which leaves nothing in the state.
    pub(super) fn fence(&self, state: &ClusterState) -> Option<Fence> {
        match self {
            Self::Run(run) => state.outbox.get(run).map(|notice| notice.fence),
            Self::Job(job) => state.job_outbox.get(job).copied(),
            Self::Commit(key) => state.commit_outbox.get(key).map(|notice| notice.fence),
        }
    }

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

    /// Returns whether the repository no longer reports statuses, or the status has no results left.
    pub(super) fn is_obsolete(&self, state: &ClusterState) -> bool {
        self.commit(state).and_then(|(repo, _)| message::destination(state, repo)).is_none()
            || matches!(self, Self::Commit(key) if *key.2 != *COMBINED_STATUS && state.queued_status(key).is_none())
    }

    /// `should_resend` matters only for a commit's notice, because `ReportStatus` keeps those of runs.
    pub(super) fn sent_command(&self, fence: Fence, should_resend: bool) -> Command {
        match self {
            Self::Run(run) => NoticeSent { run: *run, fence }.into(),
            Self::Job(job) => JobStatusSent { job: *job, fence }.into(),
            Self::Commit(key) => CommitStatusSent { key: key.clone(), fence, should_resend }.into(),
        }
    }
}

/// Returns the notices in the state, except those that wait for a better token.
pub(super) fn stored(state: &ClusterState) -> impl Iterator<Item = Notice> {
    let runs = state.outbox.iter().map(|(run, _)| Notice::Run(*run));
    runs.chain(of_commits(state)).chain(state.job_outbox.iter().map(|(job, _)| Notice::Job(*job)))
}

/// Returns the statuses to send, oldest first: runs in the outbox, runs that have started since their last status, commits,
/// and then jobs. Only each run's first job is listed, because a repository sends one request at a time.
pub(super) fn pending<'a>(
    state: &'a ClusterState,
    started: &'a BTreeSet<RunId>,
) -> impl Iterator<Item = Notice> + use<'a> {
    let in_outbox = state.outbox.iter().map(|(run, _)| *run);
    let started =
        started.iter().filter(|run| !state.outbox.contains(run) && message::has_started(state, **run));
    let first = state.job_outbox.iter().next().map(|(job, _)| *job);
    let jobs = std::iter::successors(first, |job| {
        let later = JobId { run: RunId(job.run.0.checked_add(1)?), index: 0 };
        state.job_outbox.range(later..).next().map(|(job, _)| *job)
    });
    in_outbox.chain(started.copied()).map(Notice::Run).chain(of_commits(state)).chain(jobs.map(Notice::Job))
}

fn of_commits(state: &ClusterState) -> impl Iterator<Item = Notice> {
    let mut waiting = Vec::from_iter(state.commit_outbox.iter().filter(|(_, notice)| !notice.is_refused));
    waiting.sort_by_key(|(_, notice)| notice.fence.0);
    waiting.into_iter().map(|(key, _)| Notice::Commit(key.clone()))
}

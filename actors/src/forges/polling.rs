//! Polls the git servers of the repositories that ask for it, to find changed refs without a webhook.
//!
//! A *poll* lists the branches and tags on the server, and proposes a build for each one that has changed.
//! `forge_sync` does that. This task decides when each repository is polled, and reports failed polls to the
//! health checks.

use std::collections::HashMap;
use std::time::Duration;

use cluster_state::ClusterState;
use common::tasks::Task;
use domain::{Fence, RepoId};
use forge_sync::Error;
use ractor::ActorProcessingErr;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::leader::LeaderContext;
use crate::wakeups::ticker;

/// Each poll is a git process.
const MAX_POLLS: usize = 64;
/// Leaves room for the other servers while one is slow.
const MAX_POLLS_PER_SERVER: usize = 16;

#[derive(Clone, Copy)]
struct Poll {
    repo: RepoId,
    /// The version of the repository's settings when the poll began.
    version: Fence,
}

/// What this leader knows about the polls of each repository.
#[derive(Default)]
struct PollSchedule {
    /// The server of each running poll.
    running: HashMap<RepoId, String>,
    /// A repository without an entry is due at once.
    last_started: HashMap<RepoId, Instant>,
    /// The repositories whose last poll has failed, each with the version of its settings at that time.
    failed: HashMap<RepoId, Fence>,
}

pub(crate) async fn run(leader: LeaderContext, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    let Some(mirrors) = leader.options.mirrors.clone() else {
        // Only tests have no mirrors. Wait although there is nothing to do, because the supervisor takes a
        // task that ends early for failed.
        stop.cancelled().await;
        return Ok(());
    };

    let mut ticker = ticker(leader.options.reconcile);
    let mut polls = JoinSet::<(Poll, Result<(), Error>)>::new();
    let mut schedule = PollSchedule::default();

    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            Some(ended) = polls.join_next() => {
                let (poll, result) = ended?;
                schedule.record_end(&leader, poll, &result);
            }
            _ = ticker.tick() => {}
        }

        let state = leader.replica.state();
        schedule.forget_outdated(&state);
        leader.forget_repo_failures_unless(Task::Polling, |state, id, repo| {
            let wants_polls = *repo.poll_seconds > 0;
            let starts_runs = state.repo_status(id).inactivity.is_none();
            wants_polls && starts_runs
        });

        for (poll, url) in schedule.due_polls(&state) {
            if !schedule.try_start(poll, url) {
                continue;
            }
            let connector = leader.connector.clone();
            let mirrors = mirrors.clone();
            polls.spawn(async move { (poll, Box::pin(connector.poll(&mirrors, poll.repo)).await) });
        }
    }
}

impl PollSchedule {
    /// Forgets removed repositories, and polls that have failed with earlier settings.
    fn forget_outdated(&mut self, state: &ClusterState) {
        self.last_started.retain(|id, _| state.repos.contains(id));

        // New settings may mend a failure, so the next poll should not wait for the interval. Removing the
        // repository from `last_started` makes it due at once.
        let has_changed = |id: &RepoId, version: &mut Fence| {
            state.repos.get(id).is_none_or(|repo| repo.version != *version)
        };
        for (id, _) in self.failed.extract_if(has_changed) {
            self.last_started.remove(&id);
        }
    }

    /// Returns the polls that are due, with their clone URLs. Those that have waited longest come first.
    fn due_polls<'a>(&self, state: &'a ClusterState) -> Vec<(Poll, &'a str)> {
        let mut due = Vec::new();
        for (id, repo) in state.repos.iter() {
            let interval = Duration::from_secs((*repo.poll_seconds).into());
            if interval.is_zero() || self.running.contains_key(id) {
                continue;
            }
            if self.last_started.get(id).is_none_or(|last| last.elapsed() >= interval) {
                due.push((Poll { repo: *id, version: repo.version }, repo.clone_url.as_str()));
            }
        }

        due.sort_by_cached_key(|(poll, _)| (self.last_started.get(&poll.repo).copied(), poll.repo));
        due
    }

    /// Returns false if there is no room for the poll.
    fn try_start(&mut self, poll: Poll, url: &str) -> bool {
        if self.running.len() >= MAX_POLLS {
            return false;
        }
        let server = git::CloneUrl::parse(url).map(|url| url.server()).unwrap_or_default();
        if self.running.values().filter(|other| **other == server).count() >= MAX_POLLS_PER_SERVER {
            return false;
        }

        self.running.insert(poll.repo, server);
        self.last_started.insert(poll.repo, Instant::now());
        true
    }

    /// Records a poll's result here, and for the health checks.
    fn record_end(&mut self, leader: &LeaderContext, poll: Poll, result: &Result<(), Error>) {
        self.running.remove(&poll.repo);
        let has_previous_poll_failed = self.failed.remove(&poll.repo).is_some();
        if result.is_err() {
            self.failed.insert(poll.repo, poll.version);
        }

        // `Refused` means that the cluster has rejected what the poll proposed, usually because a webhook or
        // another node has reported the same change first. That is no fault, so the health checks learn of a
        // refusal only if the poll before it has failed too.
        if !has_previous_poll_failed && matches!(result, Err(Error::Refused(_))) {
            return;
        }
        if let Some(repo) = leader.replica.state().repos.get(&poll.repo) {
            leader.tasks().record_for(Task::Polling, &repo.name, result);
        }
    }
}

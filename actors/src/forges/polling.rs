//! Polls the git servers of the repositories that ask for it, while this node leads.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use common::tasks::Task;
use domain::{Fence, RepoId};
use forge_sync::Error;
use ractor::ActorProcessingErr;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use crate::leader::LeaderContext;

/// Each poll is a git process. Several run at once, so that a slow server delays no other.
const MAX_POLLS: usize = 16;

struct EndedPoll {
    repo: RepoId,
    /// The version of the repository's settings when the poll began.
    version: Fence,
    result: Result<(), Error>,
}

pub(crate) async fn run(queue: LeaderContext, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    let Some(mirrors) = queue.options.mirrors.clone() else {
        stop.cancelled().await;
        return Ok(());
    };
    let mut tick = tokio::time::interval(queue.options.reconcile);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut polls = JoinSet::<EndedPoll>::new();
    let mut running = HashSet::new();
    let mut last_polls = HashMap::<RepoId, Instant>::new();
    // The repositories whose last poll has failed, each with the version of its settings at that time.
    let mut failed = HashMap::<RepoId, Fence>::new();
    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            Some(ended) = polls.join_next() => {
                let poll = ended?;
                running.remove(&poll.repo);
                record(&queue, &poll, &mut failed);
            }
            _ = tick.tick() => {}
        }
        let state = queue.replica.state();
        last_polls.retain(|id, _| state.repos.contains(id));
        queue.retain_repos(Task::Polling, |state, id, repo| {
            *repo.poll_seconds > 0 && state.repo_status(id).inactivity.is_none()
        });
        // New settings may mend a failure, so they are tried at once.
        for (id, _) in
            failed.extract_if(|id, version| state.repos.get(id).is_none_or(|repo| repo.version != *version))
        {
            last_polls.remove(&id);
        }
        let polled = state.repos.iter().filter(|(id, repo)| *repo.poll_seconds > 0 && !running.contains(*id));
        let mut due = Vec::from_iter(polled.filter_map(|(id, repo)| {
            let last = last_polls.get(id).copied();
            let interval = Duration::from_secs((*repo.poll_seconds).into());
            last.is_none_or(|last| last.elapsed() >= interval).then_some((last, *id, repo.version))
        }));
        due.sort_unstable();
        for (_, id, version) in due.into_iter().take(MAX_POLLS - running.len()) {
            running.insert(id);
            last_polls.insert(id, Instant::now());
            let connector = queue.connector.clone();
            let mirrors = mirrors.clone();
            polls.spawn(async move {
                EndedPoll { repo: id, version, result: Box::pin(connector.poll(&mirrors, id)).await }
            });
        }
    }
}

fn record(queue: &LeaderContext, poll: &EndedPoll, failed: &mut HashMap<RepoId, Fence>) {
    let earlier_failure = match poll.result {
        Ok(()) => failed.remove(&poll.repo),
        Err(_) => failed.insert(poll.repo, poll.version),
    };
    // A single refusal means that a webhook or another node was faster.
    if earlier_failure.is_none() && matches!(poll.result, Err(Error::Refused(_))) {
        return;
    }
    if let Some(repo) = queue.replica.state().repos.get(&poll.repo) {
        queue.tasks().record_for(Task::Polling, &repo.name, &poll.result);
    }
}

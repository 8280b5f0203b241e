//! Polls the git servers of the repositories that ask for it, while this node leads.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use domain::RepoId;
use ractor::ActorProcessingErr;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use super::QueueContext;

/// Each poll is a git process. Several run at once, so that a slow server delays no other.
const MAX_POLLS: usize = 16;

pub(super) async fn run(queue: QueueContext, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    let Some(mirrors) = queue.options.mirrors.clone() else {
        stop.cancelled().await;
        return Ok(());
    };
    let mut tick = tokio::time::interval(queue.options.reconcile);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut polls, mut running) = (JoinSet::<RepoId>::new(), HashSet::new());
    let mut last_polls = HashMap::<RepoId, Instant>::new();
    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            Some(ended) = polls.join_next() => drop(running.remove(&ended?)),
            _ = tick.tick() => {}
        }
        let state = queue.replica.state();
        last_polls.retain(|id, _| state.repos.contains(id));
        let polled = state.repos.iter().filter(|(id, repo)| *repo.poll_seconds > 0 && !running.contains(*id));
        let mut due = Vec::from_iter(polled.filter_map(|(id, repo)| {
            let (last, interval) =
                (last_polls.get(id).copied(), Duration::from_secs((*repo.poll_seconds).into()));
            last.is_none_or(|last| last.elapsed() >= interval).then_some((last, *id))
        }));
        due.sort_unstable();
        for (_, id) in due.into_iter().take(MAX_POLLS - running.len()) {
            running.insert(id);
            last_polls.insert(id, Instant::now());
            let (connector, mirrors) = (queue.connector.clone(), mirrors.clone());
            polls.spawn(async move {
                Box::pin(connector.poll(&mirrors, id)).await;
                id
            });
        }
    }
}

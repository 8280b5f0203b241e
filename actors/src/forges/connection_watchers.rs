//! Runs one watcher for each connection while this node leads, so that a slow forge delays no other.

use std::collections::HashMap;
use std::sync::Arc;

use common::tasks::Task;
use ractor::ActorProcessingErr;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;

use crate::leader::LeaderContext;

pub(crate) async fn run(queue: LeaderContext, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    let mut tick = tokio::time::interval(queue.options.reconcile);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut tasks = JoinSet::new();
    let mut watchers = HashMap::<_, AbortHandle>::new();
    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            Some(Err(ended)) = tasks.join_next() => if ended.is_panic() { return Err(ended.into()) },
            _ = tick.tick() => {}
        }
        let connections = queue.replica.state().connections.clone();
        queue.tasks().retain_subjects(Task::Connections, |name| connections.contains(&Arc::from(name)));
        queue.retain_repos(Task::RepoChecks, |state, id, _| {
            state.repo_status(id).link.is_some_and(|link| !link.is_missing)
        });
        let is_current = |name: &_, version| connections.get(name).is_some_and(|one| one.version == version);
        watchers
            .extract_if(|(name, version), _| !is_current(name, *version))
            .for_each(|(_, task)| task.abort());
        for (name, connection) in connections.iter() {
            let watch = || {
                queue.connector.clone().watch(
                    name.clone(),
                    connection.version,
                    queue.options.missed_every,
                    queue.tasks().clone(),
                )
            };
            watchers.entry((name.clone(), connection.version)).or_insert_with(|| tasks.spawn(watch()));
        }
    }
}

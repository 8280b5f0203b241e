//! Runs one watcher for each connection to a forge, so that a slow forge delays no other.
//!
//! A *connection* holds the credentials for one forge, and a repository that was enabled through it has a
//! `link` to it. The watchers themselves are in `forge_sync`. They try credentials, enable repositories,
//! follow renames and compare refs. A watcher serves one version of its connection, and is replaced when the
//! connection changes.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use common::tasks::Task;
use ractor::ActorProcessingErr;
use tokio::task::{AbortHandle, JoinSet};
use tokio_util::sync::CancellationToken;

use crate::leader::LeaderContext;
use crate::wakeups::ticker;

pub(crate) async fn run(leader: LeaderContext, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    let mut ticker = ticker(leader.options.reconcile);
    let mut running = JoinSet::new();
    // The key is a connection's name and version.
    let mut watchers = HashMap::<_, AbortHandle>::new();

    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            // An error that is no panic comes from a watcher that was aborted below.
            Some(Err(error)) = running.join_next() => if error.is_panic() { return Err(error.into()) },
            _ = ticker.tick() => {}
        }
        let connections = leader.replica.state().connections.clone();

        // Forget the failures of connections and repositories that are gone.
        leader.tasks().retain_subjects(Task::Connections, |name| connections.contains(&Arc::from(name)));
        leader.forget_repo_failures_unless(Task::RepoChecks, |state, id, _| {
            state.repo_status(id).link.is_some_and(|link| !link.is_missing)
        });

        // Stop the watchers of connections that have changed or are gone.
        let is_current =
            |name: &_, version| connections.get(name).is_some_and(|current| current.version == version);
        for (_, watcher) in watchers.extract_if(|(name, version), _| !is_current(name, *version)) {
            watcher.abort();
        }

        // Start the missing watchers.
        for (name, connection) in connections.iter() {
            let Entry::Vacant(entry) = watchers.entry((name.clone(), connection.version)) else { continue };
            let connector = leader.connector.clone();
            let board = leader.tasks().clone();
            let gateway = leader.gateway.clone();
            let linked = common::live::Live::new(move || gateway.peers_up());
            let watcher =
                connector.watch(name.clone(), connection.version, leader.options.missed_every, board, linked);
            entry.insert(running.spawn(watcher));
        }
    }
}

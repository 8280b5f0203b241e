//! Moves every finished run out of memory before each request, so that a test sees them all as old runs.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::ClusterState;
use domain::RunId;
use futures::FutureExt as _;
use node::server::Server;
use raft_store::Store;
use replication::{ClusterStorage, HistoryError};
use tokio::sync::RwLock;

/// A test may keep its forge down. The run then stays in memory until its status is sent, as it does in production.
const PENDING_WORK_TIMEOUT: Duration = Duration::from_secs(5);

struct Archiver {
    store: Store,
    storage: ClusterStorage,
    /// The finished runs whose pending work a request has waited for.
    awaited: BTreeSet<RunId>,
}

/// Does nothing if the node archives at once already.
pub fn install(server: &Server) {
    let archiver =
        Archiver { store: server.store.clone(), storage: server.storage.clone(), awaited: BTreeSet::new() };
    let archiver = Arc::new(RwLock::new(archiver));
    server.request_hook.get_or_init(|| Box::new(move || before_request(Arc::clone(&archiver)).boxed()));
}

/// Each request holds a read lock. So no run leaves while another request has brought it back for a command.
async fn before_request(archiver: Arc<RwLock<Archiver>>) -> Box<dyn Send> {
    if let Ok(mut only) = archiver.try_write() {
        only.wait_for_pending_work().await;
        only.archive().await;
        only.wait_for_index().await;
    }
    Box::new(archiver.read_owned().await)
}

fn has_pending_work(state: &ClusterState, run: RunId) -> bool {
    state.outbox.contains(&run)
        || state.job_outbox.iter().chain(state.deployment_outbox.iter()).any(|(job, _)| job.run == run)
        || state.open_logs.iter().any(|(attempt, _)| attempt.job.run == run)
        || state.unsigned.iter().any(|(attempt, _)| attempt.job.run == run)
}

/// Keeps a restored run while any job is open, because that job may be about to download its artifacts.
fn due_groups(state: &ClusterState) -> Vec<Vec<RunId>> {
    let mut groups = state.runs_to_archive(state.now, 0).concat();
    groups.retain(|group| state.open_jobs == 0 || !group.iter().any(|run| state.restored_runs.contains(run)));
    groups
}

impl Archiver {
    async fn wait_for_pending_work(&mut self) {
        let state = self.store.state();
        let mut finished =
            Vec::from_iter(state.runs.iter().filter(|(_, run)| run.outcome.is_some()).map(|(id, _)| *id));
        finished.retain(|run| self.awaited.insert(*run));
        let is_pending = || finished.iter().any(|run| has_pending_work(&self.store.state(), *run));
        let mut applied = self.store.applied();
        let done = async { while is_pending() && applied.changed().await.is_ok() {} };
        if tokio::time::timeout(PENDING_WORK_TIMEOUT, done).await.is_err() {
            eprintln!("one of the runs {finished:?} has pending work, and stays in memory for now");
        }
    }

    async fn archive(&self) {
        loop {
            let before = self.store.state();
            let groups = due_groups(&before);
            let Err(error) = self.storage.archive_runs(groups.clone()).await else { return };
            // The command is refused if a group has changed meanwhile, for example because a run follows it.
            self.store.linearizable().await.unwrap();
            let after = self.store.state();
            let has_changed = due_groups(&after) != groups
                || groups.iter().any(|group| before.run_group(group) != after.run_group(group));
            assert!(has_changed, "cannot archive {groups:?}: {error}");
        }
    }

    /// Summaries leave old runs out if the index takes longer than a second, as it may on a busy machine.
    async fn wait_for_index(&self) {
        loop {
            match self.storage.overlay(vec![RunId(0).into()], clock::now()).await {
                Ok(_) => return,
                Err(HistoryError::Behind { .. }) => {}
                Err(error) => panic!("{error}"),
            }
        }
    }
}

//! The public interface of a running store: propose, read, watch, and shut down. `open` starts a store.

mod open;
mod proofs;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use cluster_state::ClusterState;
use common::tasks::Task;
use domain::{ChangeId, LogIndex};
use openraft::async_runtime::watch::WatchReceiver;
use state_machine::{Command, Effect};
use tokio::sync::{broadcast, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::authorization::Bearer;
use crate::changes::Changes;
use crate::connection::Connector;
use crate::members::Members;
use crate::options::Timings;
use crate::outcome::{Committed, ProposeError};
use crate::proposer::Proposals;
use crate::quarantine::Quarantine;
use crate::read_index::ReadQueue;
use crate::state_machine::RaftHandle;
use crate::status::{Leadership, Status};
use crate::{Space, View};
use clock::ClusterClock;

/// How long [`Store::catch_up`] waits. With the default timings, this covers an election.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(1500);
/// How long it waits on a node that is in contact with no leader. The node may be in a hand-over, or may have
/// stood still itself, and then it finds the leader at once.
const LEADERLESS_CATCH_UP_TIMEOUT: Duration = Duration::from_millis(500);
/// It waits longer by the round trips of a request that is under way, of its own, and of their confirmations.
const CATCH_UP_ROUND_TRIPS: u32 = 6;

/// How long shutdown waits for background tasks to release the log after Raft has stopped.
const LOG_CLOSE_TIMEOUT: Duration = Duration::from_secs(30);

/// This node's handle to the replicated state and to Raft. Cheap to clone.
#[derive(Clone)]
pub struct Store {
    inner: Arc<Inner>,
}

pub(crate) struct Inner {
    raft: RaftHandle,
    view: View,
    connector: Connector,
    proposals: Proposals,
    reads: ReadQueue,
    /// Whether the last [`Store::catch_up`] found no leader. Later ones then do not wait until there is one.
    has_missed_leader: AtomicBool,
    leadership: watch::Receiver<Leadership>,
    timings: Timings,
    shutdown: CancellationToken,
    tasks: TaskTracker,
    /// Closes once nothing uses the log's files any more.
    log_open: watch::Receiver<()>,
    /// The error that has stopped Raft, if any.
    failed: watch::Receiver<Option<String>>,
    space: watch::Receiver<Space>,
    members: Arc<Members>,
    quarantine: Quarantine,
    /// See [`Store::detected_log_losses`].
    losses: Arc<AtomicU64>,
}

impl Store {
    pub(crate) fn membership(&self) -> &Members {
        &self.inner.members
    }

    pub(crate) fn tasks(&self) -> &TaskTracker {
        &self.inner.tasks
    }

    pub(crate) fn shutdown_token(&self) -> CancellationToken {
        self.inner.shutdown.clone()
    }

    pub(crate) fn downgrade(&self) -> WeakStore {
        Arc::downgrade(&self.inner)
    }

    /// Proposes a command on this node's own behalf, and waits until the leader has committed and applied it.
    /// Use [`Store::on_behalf_of`] for a user's commands.
    ///
    /// # Errors
    /// After [`ProposeError::Unknown`], the command may have been committed. After any other error, it was
    /// not.
    pub async fn propose(&self, command: Command) -> Result<Committed, ProposeError> {
        self.propose_as(None, command).await
    }

    /// Proposes a command with a user's token, or on this node's own behalf if `bearer` is None.
    pub(crate) async fn propose_as(
        &self,
        bearer: Option<Bearer>,
        command: Command,
    ) -> Result<Committed, ProposeError> {
        // Check here as well, because the leader may run an older release that cannot decode the command.
        state_machine::check_release(&self.state(), &command)
            .map_err(|(needed, release)| ProposeError::NotYet { needed, release })?;

        self.inner.proposals.propose(bearer, command).await
    }

    /// Returns this node's current state, without copying it. It may lag slightly behind the leader's.
    #[must_use]
    pub fn state(&self) -> Arc<ClusterState> {
        Arc::clone(&self.inner.view.current().state)
    }

    /// Returns the clock that tells the cluster's time on this node.
    #[must_use]
    pub fn clock(&self) -> Arc<ClusterClock> {
        Arc::clone(&self.inner.members.clock)
    }

    /// Returns a handle for reading the state together with its log index.
    #[must_use]
    pub fn view(&self) -> &View {
        &self.inner.view
    }

    /// Watches the index of the last applied entry.
    #[must_use]
    pub fn applied(&self) -> watch::Receiver<LogIndex> {
        self.inner.view.index()
    }

    /// Subscribes to the effects of future entries. Effects are hints, and only the leader acts on them.
    #[must_use]
    pub fn effects(&self) -> broadcast::Receiver<(LogIndex, Effect)> {
        self.inner.view.effects()
    }

    /// Returns up to `limit` changes after `id`. Wait on [`Self::applied`] for more. If this node has not
    /// reached `id` yet, the result is empty and reports no gap.
    #[must_use]
    pub fn changes_after(&self, id: ChangeId, limit: usize) -> Changes {
        self.inner.view.changes().after(id, limit)
    }

    /// Returns the id to pass to `changes_after` to get only future changes.
    #[must_use]
    pub fn last_change(&self) -> ChangeId {
        self.inner.view.changes().last()
    }

    /// Watches who leads, as far as this node knows.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.inner.leadership.clone()
    }

    /// Waits until this node has applied everything that was committed before this call.
    ///
    /// # Errors
    /// [`ProposeError::Unavailable`] when no leader answers in time.
    pub async fn linearizable(&self) -> Result<LogIndex, ProposeError> {
        self.linearizable_within(self.inner.timings.propose).await
    }

    /// Like [`Self::linearizable`], for a caller that goes on with the state that this node has if no leader
    /// answers. Waits only briefly. Returns whether this node has caught up.
    pub async fn catch_up(&self) -> bool {
        let has_leader = self.live_leader().is_some();
        if !has_leader && self.inner.has_missed_leader.load(Ordering::Relaxed) {
            return false;
        }

        let limit = if has_leader { CATCH_UP_TIMEOUT } else { LEADERLESS_CATCH_UP_TIMEOUT };
        let limit = limit + self.inner.members.links.longest_round_trip() * CATCH_UP_ROUND_TRIPS;
        let has_caught_up = self.linearizable_within(limit).await.is_ok();
        let has_missed_leader = !has_caught_up && self.live_leader().is_none();
        self.inner.has_missed_leader.store(has_missed_leader, Ordering::Relaxed);
        has_caught_up
    }

    async fn linearizable_within(&self, limit: Duration) -> Result<LogIndex, ProposeError> {
        let read = async {
            let began = tokio::time::Instant::now();
            let index = self.inner.reads.wait().await;
            let mut applied = self.applied();
            applied.wait_for(|now| *now >= index).await.map_err(|_| ProposeError::Stopped)?;

            self.inner.members.tasks.record_proof(Task::ApplyProof, began.elapsed());
            Ok(index)
        };

        tokio::select! {
            biased;
            () = self.inner.shutdown.cancelled() => Err(ProposeError::Stopped),
            read = tokio::time::timeout(limit, read) => read.unwrap_or(Err(ProposeError::Unavailable)),
        }
    }

    /// Returns a message for operators while this node's log may lack acknowledged entries, otherwise None.
    #[must_use]
    pub fn quarantine(&self) -> Option<String> {
        self.inner.quarantine.explain(self.has_moved())
    }

    /// Returns how often this node, as leader, found that a member had lost acknowledged entries.
    #[must_use]
    pub fn detected_log_losses(&self) -> u64 {
        self.inner.losses.load(Ordering::Relaxed)
    }

    /// Returns whether this node's disk has enough free space, is low on space, or is full.
    #[must_use]
    pub fn space(&self) -> Space {
        *self.inner.space.borrow()
    }

    #[must_use]
    pub fn status(&self) -> Status {
        Status::from_metrics(&self.inner.raft.metrics().borrow_watched(), self.inner.connector.from)
    }

    /// Waits until Raft stops permanently, for example after a disk error, and returns the reason. The
    /// process must then exit, so that it is not mistaken for a working member.
    pub async fn failed(&self) -> String {
        let mut failed = self.inner.failed.clone();
        let why = failed.wait_for(Option::is_some).await.map(|why| why.clone().unwrap_or_default());
        match why {
            Ok(why) => why,
            // The store was shut down, so no failure will be reported.
            Err(_) => std::future::pending().await,
        }
    }

    /// Stops Raft and all tasks of the store, and waits for them. The data directory may be opened again
    /// afterwards.
    pub async fn shutdown(&self) {
        self.inner.shutdown.cancel();
        if let Err(error) = self.inner.raft.shutdown().await {
            tracing::warn!(%error, "failed to shut down raft cleanly");
        }

        self.inner.tasks.close();
        self.inner.tasks.wait().await;

        // `changed` fails once the last user of the log has dropped its sender.
        let mut open = self.inner.log_open.clone();
        let closed = async { while open.changed().await.is_ok() {} };
        if tokio::time::timeout(LOG_CLOSE_TIMEOUT, closed).await.is_err() {
            tracing::warn!(
                "the log is still in use {} after the store was stopped",
                common::duration::format(LOG_CLOSE_TIMEOUT.as_millis() as u64)
            );
        }
    }
}

/// A handle that does not keep the store alive. The store's own tasks use it.
pub(crate) type WeakStore = Weak<Inner>;

/// Returns the store, unless it has been dropped.
pub(crate) fn upgrade(weak: &WeakStore) -> Option<Store> {
    weak.upgrade().map(|inner| Store { inner })
}

//! What actors need from the replicated state: read it, change it, and follow its changes. A node uses
//! [`Store`]; tests use a single copy in memory.

use std::sync::Arc;

use cluster_state::ClusterState;
use domain::{LogIndex, Reply};
use futures::future::BoxFuture;
use state_machine::{Command, Effect};
use tokio::sync::{broadcast, watch};

use crate::Store;
pub use crate::{Leadership, NodeAddress, ProposeError};
use clock::MAX_READING_TIME;

/// One copy of the replicated state.
pub trait Replica: Send + Sync + 'static {
    /// Proposes a command and waits until the leader has applied it or the proposal has failed. This node's
    /// own state may not include the command yet.
    fn propose(&self, command: Command) -> BoxFuture<'_, Result<Reply, ProposeError>>;

    /// Returns this node's current state, without copying it.
    fn state(&self) -> Arc<ClusterState>;

    /// Watches the index of the last entry that this node has applied.
    fn applied(&self) -> watch::Receiver<LogIndex>;

    /// Subscribes to the effects of applied entries. Only the leader acts on them, and they may be lost.
    fn effects(&self) -> broadcast::Receiver<(LogIndex, Effect)>;

    /// Confirms that this node leads: succeeds only if a quorum acknowledges it as the leader after the call
    /// starts. `Store` also waits until this node has compared its clock with the other voters', and fails if
    /// that takes too long.
    fn confirm(&self) -> BoxFuture<'_, Result<(), ProposeError>>;

    /// Catches up with the leader: waits until this node has applied everything that was committed before the
    /// call. `state` then returns a state that is at least that new.
    fn current(&self) -> BoxFuture<'_, Result<(), ProposeError>>;

    /// Watches who leads.
    fn leadership(&self) -> watch::Receiver<Leadership>;
}

pub type SharedReplica = Arc<dyn Replica>;

/// Waits until the cluster has agreed on a release in which this build works. The agreed release never falls.
/// If the replica is shut down before that, this never returns.
pub async fn until_release_is_supported(replica: &dyn Replica) {
    let mut applied = replica.applied();
    while !replica.state().release.is_supported() {
        if applied.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

impl Replica for Store {
    fn propose(&self, command: Command) -> BoxFuture<'_, Result<Reply, ProposeError>> {
        Box::pin(async move { Ok(Store::propose(self, command).await?.reply) })
    }

    fn state(&self) -> Arc<ClusterState> {
        Store::state(self)
    }

    fn applied(&self) -> watch::Receiver<LogIndex> {
        Store::applied(self)
    }

    fn effects(&self) -> broadcast::Receiver<(LogIndex, Effect)> {
        Store::effects(self)
    }

    /// Uses a linearizable read, for which the leader must hear from a quorum. But such a read also succeeds
    /// on a follower. So it proves this node's leadership only if the node led in the same term before and
    /// after the read.
    fn confirm(&self) -> BoxFuture<'_, Result<(), ProposeError>> {
        Box::pin(async move {
            let term_if_leading = || {
                let leadership = Store::leadership(self);
                let now = leadership.borrow();
                now.is_me.then_some(now.term)
            };

            let term_before = term_if_leading().ok_or(ProposeError::Unavailable)?;
            self.linearizable().await?;

            // A new leader starts its timers once this call succeeds. They need the cluster's time, which is
            // known only once this node has compared its clock with the other voters'.
            let clock = self.clock();
            tokio::time::timeout(MAX_READING_TIME, clock.until_confirmed())
                .await
                .map_err(|_| ProposeError::Unavailable)?;

            if term_if_leading() == Some(term_before) { Ok(()) } else { Err(ProposeError::Unavailable) }
        })
    }

    fn current(&self) -> BoxFuture<'_, Result<(), ProposeError>> {
        Box::pin(async move { self.linearizable().await.map(drop) })
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        Store::leadership(self)
    }
}

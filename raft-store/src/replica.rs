//! What actors need from the replicated state: read it, change it, and follow its changes. A node uses
//! [`Store`]; tests use a single copy in memory.

use std::sync::Arc;

use domain::{ClusterState, Command, Effect, LogIndex, Reply};
use futures::future::BoxFuture;
use tokio::sync::{broadcast, watch};

use crate::Store;
pub use crate::{Leadership, NodeAddress, ProposeError};

pub trait Replica: Send + Sync + 'static {
    /// Proposes a command and waits until the leader has applied it, or it is known to have failed. This node
    /// may apply it later.
    fn propose(&self, command: Command) -> BoxFuture<'_, Result<Reply, ProposeError>>;
    /// This node's copy of the state. Cheap.
    fn state(&self) -> Arc<ClusterState>;
    /// Index of the last entry that this node applied.
    fn applied(&self) -> watch::Receiver<LogIndex>;
    /// Effects of the entries applied while this node leads. They are hints and may be lost.
    fn effects(&self) -> broadcast::Receiver<(LogIndex, Effect)>;
    /// Succeeds when a quorum confirms, after the call started, that this node leads.
    fn confirm(&self) -> BoxFuture<'_, Result<(), ProposeError>>;
    /// Asks the leader what was committed when the call started, and waits until this node has applied it.
    fn current(&self) -> BoxFuture<'_, Result<(), ProposeError>>;
    fn leadership(&self) -> watch::Receiver<Leadership>;
}

pub type SharedReplica = Arc<dyn Replica>;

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

    /// The leader answers a read-index request whichever node it is. The answer confirms this node only if
    /// this node led in the same term before and after.
    fn confirm(&self) -> BoxFuture<'_, Result<(), ProposeError>> {
        Box::pin(async move {
            let term = || {
                let leadership = Store::leadership(self);
                let now = leadership.borrow();
                now.is_me.then_some(now.term)
            };
            let before = term().ok_or(ProposeError::Unavailable)?;
            self.linearizable().await?;
            if term() == Some(before) { Ok(()) } else { Err(ProposeError::Unavailable) }
        })
    }

    fn current(&self) -> BoxFuture<'_, Result<(), ProposeError>> {
        Box::pin(async move { self.linearizable().await.map(drop) })
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        Store::leadership(self)
    }
}

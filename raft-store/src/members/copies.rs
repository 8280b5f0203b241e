//! Tells a second running copy of a member from a restart or a move (docs/adr/0056). The member is the process that
//! answers at its known address.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use domain::{BootId, NodeId, Refusal};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::Instant;

use super::Members;
use crate::disk::blocking;
use crate::store::Store;
use crate::wire::Hello;

/// How long a refused copy is reported.
const REPORT_TIME: Duration = Duration::from_secs(24 * 3600);
/// Keeps a checkup within the size of a message.
const MAX_REPORTED: usize = 100;

/// Tells the process that another one runs as this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyNotice {
    pub name: String,
    pub first_addr: String,
}

/// The last copy of a peer or worker that this node has refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusedCopy {
    pub node: NodeId,
    /// The address from which it has called.
    pub remote: String,
    pub age: Duration,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum Objection {
    #[error("another process runs as this node at {first_addr}")]
    Copy { first_addr: String },
    #[error(transparent)]
    Busy(#[from] Refusal),
}

/// What this node knows about its own process and those of the others.
#[derive(Debug, Default)]
pub(crate) struct Processes {
    /// None until the others have been asked.
    own: watch::Sender<Option<Result<(), CopyNotice>>>,
    /// The process of each member whose links need no further check.
    admitted: Mutex<BTreeMap<u64, BootId>>,
    refused: Mutex<BTreeMap<NodeId, (Instant, String)>>,
}

impl Processes {
    pub(super) fn is_first(&self) -> bool {
        *self.own.borrow() == Some(Ok(()))
    }

    /// Lets the node start, unless it is known to be a copy.
    pub(super) fn assume_first(&self) {
        self.own.send_if_modified(|own| own.is_none() && own.replace(Ok(())).is_none());
    }
}

impl Members {
    /// Like [`Self::check_process`], but only for the first link of a process that has not registered. The first link
    /// between two followers often carries a vote, which must not wait.
    pub(crate) async fn check_link(&self, hello: &Hello) -> Result<(), Objection> {
        let registered = self.view.current().state.nodes.get(&NodeId(hello.from)).map(|node| node.boot);
        if registered == *hello.boot || self.processes.admitted.lock().get(&hello.from) == hello.boot.as_ref()
        {
            return Ok(());
        }
        self.check_process(hello).await
    }

    /// Looks for another process of the caller's node.
    pub(super) async fn check_process(&self, hello: &Hello) -> Result<(), Objection> {
        let Some(boot) = *hello.boot else { return Ok(()) };
        let checked = match self.find_process(hello.from).await {
            Some((first_addr, running)) if running != boot => Err(Objection::Copy { first_addr }),
            // Only a leader can end the earlier lease, and electing one may need the caller's vote.
            None if self.hears_leader() => {
                self.view.current().state.check_takeover(NodeId(hello.from), boot).map_err(Objection::from)
            }
            _ => Ok(()),
        };
        let mut admitted = self.processes.admitted.lock();
        if checked.is_ok() {
            admitted.insert(hello.from, boot);
        } else if admitted.get(&hello.from) == Some(&boot) {
            admitted.remove(&hello.from);
        }
        checked
    }

    /// Returns a member's address, and the process that answers there.
    async fn find_process(&self, node: u64) -> Option<(String, BootId)> {
        if node == self.id() {
            return Some((self.me.cluster_addr.clone(), self.caller.boot?));
        }
        self.update_addresses();
        let addr = self.caller.addresses.find(node)?;
        let limit = self.caller.connect_timeout;
        // A guest's greeting is not checked in this way, so two members never wait for each other.
        let greet = async {
            let mut link = self.caller.transport.dial(&addr, None, limit).await?;
            self.caller.greet(&mut link, None).await
        };
        let welcome = tokio::time::timeout(limit, greet).await.ok()?.ok()?;
        let (found, boot) = welcome.process.filter(|_| welcome.refused.is_none())?;
        (found == node).then_some((addr, boot))
    }

    pub(crate) fn note_refused_copy(&self, node: NodeId, remote: &str) {
        let name = self.view.current().state.member_name(node).cloned();
        let Some(name) = name else { return };
        tracing::warn!(%name, remote, "refused a second running copy of a node");
        let mut refused = self.processes.refused.lock();
        refused.insert(node, (Instant::now(), remote.to_owned()));
        if refused.len() > MAX_REPORTED {
            let oldest = refused.values().map(|(at, _)| *at).min();
            refused.retain(|_, (at, _)| Some(*at) != oldest);
        }
    }

    /// The other process goes on voting under this id, so this log may start again only in quarantine.
    pub(super) async fn publish_copy(&self, first_addr: String) {
        let disk = Arc::clone(&self.caller.disk);
        let dir = self.data_dir.join("log");
        let mark = move || crate::log::mark_as_copy(&*disk, &dir);
        if let Err(error) = blocking(&*self.caller.disk, mark).await {
            tracing::error!(%error, "cannot mark this node's log as a copy; do not start it again");
        }
        self.processes.own.send_replace(Some(Err(CopyNotice { name: self.me.name.clone(), first_addr })));
    }
}

impl Store {
    /// Waits until a member has confirmed this process, or none has answered in time.
    ///
    /// # Errors
    /// Fails if another process runs as this node. This one must then end.
    pub async fn ensure_first(&self) -> Result<(), CopyNotice> {
        let mut own = self.membership().processes.own.subscribe();
        own.wait_for(Option::is_some).await.ok().and_then(|own| own.clone()).unwrap_or(Ok(()))
    }

    /// Waits until this node learns that another process has its place. This one must then end.
    pub async fn replaced(&self) -> CopyNotice {
        let mut own = self.membership().processes.own.subscribe();
        let notice = own.wait_for(|own| matches!(own, Some(Err(_)))).await.ok().and_then(|own| own.clone());
        match notice {
            Some(Err(notice)) => notice,
            _ => std::future::pending().await,
        }
    }

    /// Records that a copy of a worker has called from `remote`.
    pub fn note_refused_copy(&self, node: NodeId, remote: &str) {
        self.membership().note_refused_copy(node, remote);
    }

    #[must_use]
    pub fn refused_copies(&self) -> Vec<RefusedCopy> {
        let refused = self.membership().processes.refused.lock();
        let all = refused.iter().map(|(node, (at, remote))| RefusedCopy {
            node: *node,
            remote: remote.clone(),
            age: at.elapsed(),
        });
        all.filter(|copy| copy.age < REPORT_TIME).collect()
    }
}

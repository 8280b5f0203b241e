//! Detects that two processes run as the same member, for example after a machine was cloned (docs/adr/0056).
//!
//! Each process has a random *boot id*, which it sends in the greeting that opens a link. A new boot id can
//! mean a restart, a move or a copy. To tell them apart, the receiver calls the member's known address. If
//! another process answers there, that one is the *first process*, and the caller is a *copy*, which must
//! end.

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
/// The most copies that are reported, so that a node's health report fits into one message.
const MAX_REPORTED: usize = 100;

/// Tells the process that another one runs as this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyNotice {
    pub name: String,
    /// The address of the process that keeps running.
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

/// Why a process may not act as its node.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Objection {
    #[error("another process runs as this node at {first_addr}")]
    Copy { first_addr: String },
    /// No other process answers, but the node's earlier process still has jobs and a lease. That process may
    /// be running them behind a broken network.
    #[error(transparent)]
    Busy(#[from] Refusal),
}

/// What this node knows about its own process and those of the others.
#[derive(Debug, Default)]
pub(crate) struct Processes {
    /// Whether this process is the first of its node (`Ok`) or a copy. None until the others have been asked.
    own: watch::Sender<Option<Result<(), CopyNotice>>>,
    /// For each member, the process that has passed the check. Its further links are not checked again.
    checked_boots: Mutex<BTreeMap<u64, BootId>>,
    /// For each node, when a copy of it was last refused, and the address from which that copy called.
    refused: Mutex<BTreeMap<NodeId, (Instant, String)>>,
}

impl Processes {
    /// Whether this process was allowed to start, and has not been found to be a copy since.
    pub(super) fn counts_as_first(&self) -> bool {
        *self.own.borrow() == Some(Ok(()))
    }

    /// Counts this process as the first of its node, which ends the wait in `Store::ensure_first`. Does
    /// nothing if the process is already known to be a copy.
    pub(super) fn allow_start_unless_copy(&self) {
        self.own.send_if_modified(|own| {
            let is_undecided = own.is_none();
            if is_undecided {
                *own = Some(Ok(()));
            }
            is_undecided
        });
    }
}

impl Members {
    /// Like [`Self::check_process`], but skips a process that has registered or has passed before. The check
    /// takes time, and the first link between two followers often carries a vote, which must not wait.
    pub(crate) async fn check_link(&self, hello: &Hello) -> Result<(), Objection> {
        let boot = *hello.boot;
        let registered_boot = self.view.current().state.nodes.get(&NodeId(hello.from)).map(|node| node.boot);
        if registered_boot == boot {
            return Ok(());
        }

        let checked_boot = self.processes.checked_boots.lock().get(&hello.from).copied();
        if checked_boot == boot {
            return Ok(());
        }

        self.check_process(hello).await
    }

    /// Checks that no other process runs as the caller's node, and remembers the result.
    pub(super) async fn check_process(&self, hello: &Hello) -> Result<(), Objection> {
        let Some(boot) = *hello.boot else { return Ok(()) };

        let result = match self.find_process(hello.from).await {
            Some((first_addr, running)) if running != boot => Err(Objection::Copy { first_addr }),
            // Nobody answers at the known address, but the earlier process may still hold its lease. The
            // lease counts only while there is a leader. Only a leader can end a lease, and electing one may
            // need the caller's vote.
            None if self.hears_leader() => {
                self.view.current().state.check_takeover(NodeId(hello.from), boot).map_err(Objection::from)
            }
            _ => Ok(()),
        };

        let mut checked_boots = self.processes.checked_boots.lock();
        if result.is_ok() {
            checked_boots.insert(hello.from, boot);
        } else if checked_boots.get(&hello.from) == Some(&boot) {
            checked_boots.remove(&hello.from);
        }
        result
    }

    /// Returns a member's address, and the process that answers there.
    async fn find_process(&self, node: u64) -> Option<(String, BootId)> {
        if node == self.id() {
            return Some((self.me.cluster_addr.clone(), self.connector.boot?));
        }

        self.update_addresses();
        let addr = self.connector.addresses.find(node)?;

        let limit = self.connector.connect_timeout;
        // Greet as a guest, which means without a target id. The other side does not check a guest's process,
        // so two members that check each other never wait for each other.
        let greet = async {
            let mut link = self.connector.transport.dial(&addr, None, limit).await?;
            self.connector.greet(&mut link, None).await
        };

        let welcome = tokio::time::timeout(limit, greet).await.ok()?.ok()?;

        if welcome.refused.is_some() {
            return None;
        }
        let (answering_node, boot) = (*welcome.process)?;
        (answering_node == node).then_some((addr, boot))
    }

    /// Logs a refused copy, and keeps it for [`Store::refused_copies`].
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

    /// Marks this process's log as a copy, and then tells the process that it is a copy.
    ///
    /// The first process goes on voting and acknowledging entries under the same id, so this log will lack
    /// votes and entries. A node that starts from a marked log is in quarantine, where it catches up before
    /// it takes full part in elections.
    pub(super) async fn publish_copy(&self, first_addr: String) {
        let disk = Arc::clone(&self.connector.disk);
        let dir = self.data_dir.join("log");
        let mark = move || crate::log::mark_as_copy(&*disk, &dir);
        if let Err(error) = blocking(&*self.connector.disk, mark).await {
            tracing::error!(%error, "cannot mark this node's log as a copy; do not start it again");
        }

        self.processes.own.send_replace(Some(Err(CopyNotice { name: self.me.name.clone(), first_addr })));
    }
}

impl Store {
    /// Waits until another member has confirmed that this process is not a copy, or until all were asked and
    /// none has objected in time.
    ///
    /// # Errors
    /// Fails if another process runs as this node. This one must then end.
    pub async fn ensure_first(&self) -> Result<(), CopyNotice> {
        let mut own = self.membership().processes.own.subscribe();
        let decided = own.wait_for(Option::is_some).await.ok().and_then(|own| own.clone());
        decided.unwrap_or(Ok(()))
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

    /// Returns the copies that this node has refused within the last day.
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

//! Quarantines a node that may have lost acknowledged entries or its vote, so that it cannot break Raft's
//! guarantees. See docs/adr/0032.
//!
//! The node first asks the other voters for their last entries, and neither votes nor accepts entries
//! meanwhile. It then accepts entries, but votes only for candidates that have the latest reported entry. The
//! quarantine ends when its own log reaches that entry.

mod inquiry;
pub(crate) mod rules;

use std::sync::Arc;

use openraft::alias::LogIdOf;
use parking_lot::Mutex;

pub(crate) use inquiry::{is_status_query, run, status_query};

use crate::log::LogDoubt;
use crate::types::TypeConfig;

/// The id of a log's last entry, or None for an empty log. A greater value means a more complete log.
type LastEntry = Option<LogIdOf<TypeConfig>>;

/// Repair instructions that are appended to every error about damaged node data.
pub(crate) const REPAIR_HINT: &str = "To repair this node, run `troupe cluster reseed --config FILE` on its machine, with \
     another node's address and an admin token: it gets its data from the other nodes. If they have no leader, run \
     `troupe cluster recover --config FILE` on one of them first. If there are none, run `troupe cluster restore BACKUP --config FILE --replace` \
     (docs/operations/recovery.md, \"A node whose data is damaged\")";

/// Decides which Raft requests this node may send and accept. Clones share the same state.
#[derive(Debug, Clone, Default)]
pub struct Quarantine(Arc<Mutex<Inner>>);

#[derive(Debug, Default)]
struct Inner {
    /// Why the node is in quarantine, and how far it has come. None if it is not in quarantine.
    stage: Option<(LogDoubt, Stage)>,
    /// The latest entry that a leader has reported as committed. Every valid candidate has that entry, so it
    /// is safe to refuse a vote to one that lacks it. This also holds outside quarantine, in case this node
    /// has lost entries without noticing.
    committed: LastEntry,
}

#[derive(Debug)]
enum Stage {
    /// The node is querying the other voters. Holds the names of those that have not answered.
    Asking(Vec<String>),
    /// The node is waiting for its log to reach this entry, which covers everything it may have acknowledged.
    CatchingUp(LastEntry),
}

impl Quarantine {
    pub(crate) fn new(doubt: Option<LogDoubt>) -> Self {
        let stage = doubt.map(|doubt| (doubt, Stage::Asking(Vec::new())));
        Self(Arc::new(Mutex::new(Inner { stage, committed: None })))
    }

    pub(crate) fn is_on(&self) -> bool {
        self.0.lock().stage.is_some()
    }

    /// Whether this node may accept entries, snapshots and hand-overs from a leader. A node in quarantine
    /// must first learn the current term from the others. Until then, it could not recognise a stale leader.
    pub(crate) fn may_accept_leader(&self) -> bool {
        !matches!(self.0.lock().stage, Some((_, Stage::Asking(_))))
    }

    /// Whether this node may vote for a candidate whose log ends at `candidate`. Also applies to its own
    /// candidacy.
    pub fn may_elect(&self, candidate: LastEntry) -> bool {
        let inner = self.0.lock();
        match inner.stage {
            Some((_, Stage::Asking(_))) => false,
            Some((_, Stage::CatchingUp(needed))) => candidate >= needed.max(inner.committed),
            None => candidate >= inner.committed,
        }
    }

    /// Records the commit index of a leader's append request.
    pub fn note_committed(&self, committed: LastEntry) {
        let mut inner = self.0.lock();
        inner.committed = inner.committed.max(committed);
    }

    /// Returns a message for operators that says why this node is in quarantine and what to do. None if it is
    /// not. `has_moved` says whether this node's address has changed.
    pub(crate) fn explain(&self, has_moved: bool) -> Option<String> {
        let inner = self.0.lock();
        let (doubt, stage) = inner.stage.as_ref()?;

        let waits_for = match stage {
            Stage::Asking(unanswered) if unanswered.is_empty() => "the other voters".to_owned(),
            Stage::Asking(unanswered) => format!("an answer from {}", unanswered.join(", ")),
            Stage::CatchingUp(needed) => {
                format!("a leader to send it entry {}", needed.map_or(0, |needed| needed.index))
            }
        };

        let advice = if has_moved && matches!(stage, Stage::Asking(_)) {
            "This node has a new address; if the others have new ones too, list those in cluster.seeds"
        } else {
            "If that never comes, run `troupe cluster reseed --config FILE` here, or `troupe cluster recover --config \
             FILE` if the cluster has no leader"
        };

        Some(format!("this node is in quarantine: {doubt}. It waits for {waits_for}. {advice}"))
    }

    /// Moves on to another stage, unless the quarantine has ended.
    fn enter(&self, next: Stage) {
        if let Some((_, stage)) = &mut self.0.lock().stage {
            *stage = next;
        }
    }

    fn end(&self) {
        self.0.lock().stage = None;
    }
}

//! Lets the leader detect and report that a member has lost entries it had acknowledged. Openraft then
//! resends those entries.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use openraft::alias::{LogIdOf, VoteOf};
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;

use crate::types::{NodeAddress, TypeConfig};
use crate::wire::AppendAnswer;

/// An entry that a member has acknowledged.
#[derive(Debug, Clone, Copy)]
struct Ack {
    /// The leader's vote at the time.
    vote: VoteOf<TypeConfig>,
    entry: LogIdOf<TypeConfig>,
}

impl Ack {
    fn is_older_than(self, other: Self) -> bool {
        self.vote < other.vote || (self.vote == other.vote && self.entry < other.entry)
    }
}

/// Tracks the last entry that one member has acknowledged, across all connections to that member.
#[derive(Debug)]
pub(super) struct AcknowledgedEntry {
    member: NodeAddress,
    last: Mutex<Option<Ack>>,
    /// Counts detected losses of acknowledged entries. Shared by all members.
    losses: Arc<AtomicU64>,
}

/// What the leader knew when it sent an append. The response is judged against this record, because
/// acknowledgements that arrive in the meantime may be newer than the response.
pub(super) struct SentAppend {
    vote: VoteOf<TypeConfig>,
    /// The request's last entry, or its previous one if it has none.
    pub(super) last: Option<LogIdOf<TypeConfig>>,
    /// The member's last acknowledged entry. It is set only if it proves that the member has the request's
    /// previous entry. A conflict says that the member lacks the previous entry, and so reveals a loss.
    acknowledged: Option<LogIdOf<TypeConfig>>,
}

impl AcknowledgedEntry {
    pub(super) fn new(member: NodeAddress, losses: Arc<AtomicU64>) -> Self {
        Self { member, last: Mutex::default(), losses }
    }

    /// Records what is known about the member before `request` is sent.
    pub(super) fn on_send(&self, request: &AppendEntriesRequest<TypeConfig>) -> SentAppend {
        let known = *self.last.lock();
        let covering = known.filter(|ack| ack.vote == request.vote && request.prev_log_id <= Some(ack.entry));

        let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
        SentAppend { vote: request.vote, last, acknowledged: covering.map(|ack| ack.entry) }
    }

    /// Records a new acknowledgement, or reports a loss if the member denies an earlier one.
    pub(super) fn on_response(&self, sent: &SentAppend, response: &AppendAnswer) {
        let mut known = self.last.lock();
        match response {
            AppendAnswer::Success => {
                let Some(entry) = sent.last else { return };
                let ack = Ack { vote: sent.vote, entry };
                if known.is_none_or(|known| known.is_older_than(ack)) {
                    *known = Some(ack);
                }
            }
            AppendAnswer::Conflict => {
                let Some(entry) = sent.acknowledged else { return };
                // Clear the acknowledgement, so that concurrent requests report the same loss only once.
                if known.take().is_some() {
                    self.losses.fetch_add(1, Ordering::Relaxed);
                    tracing::error!(
                        node = %self.member,
                        acknowledged = entry.index,
                        "a member has lost entries that it had acknowledged; sending them again. Check its disk"
                    );
                }
            }
            AppendAnswer::PartialSuccess(_) | AppendAnswer::HigherVote(_) => {}
        }
    }
}

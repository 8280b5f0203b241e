//! Lets the leader detect and report that a member has lost entries it had acknowledged. Openraft then
//! resends those entries.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use openraft::alias::{LogIdOf, VoteOf};
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;

use crate::types::{NodeAddress, TypeConfig};
use crate::wire::AppendAnswer;

/// The leader's vote at the time of an acknowledgement, and the id of the acknowledged entry.
type LastAck = Option<(VoteOf<TypeConfig>, LogIdOf<TypeConfig>)>;

/// Tracks the last entry that one member has acknowledged, across all connections to that member.
#[derive(Debug)]
pub(super) struct AcknowledgedEntry {
    member: NodeAddress,
    last: Mutex<LastAck>,
    /// Counts detected losses of acknowledged entries. Shared by all members.
    losses: Arc<AtomicU64>,
}

/// What the leader knew when it sent an append. The response is judged against this record, because
/// acknowledgements that arrive in the meantime may be newer than the response.
pub(super) struct SentAppend {
    vote: VoteOf<TypeConfig>,
    /// The request's last entry, or its previous one if it has none.
    pub(super) last: Option<LogIdOf<TypeConfig>>,
    /// The member's last acknowledged entry, if that covers the request's previous entry. A conflict response
    /// then proves that the member lost data.
    promised: Option<LogIdOf<TypeConfig>>,
}

impl AcknowledgedEntry {
    pub(super) fn new(member: NodeAddress, losses: Arc<AtomicU64>) -> Self {
        Self { member, last: Mutex::default(), losses }
    }

    pub(super) fn on_send(&self, request: &AppendEntriesRequest<TypeConfig>) -> SentAppend {
        let before = self
            .last
            .lock()
            .filter(|(vote, last)| *vote == request.vote && request.prev_log_id <= Some(*last));
        let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
        SentAppend { vote: request.vote, last, promised: before.map(|(_, last)| last) }
    }

    pub(super) fn on_response(&self, sent: &SentAppend, response: &AppendAnswer) {
        let mut known = self.last.lock();
        match (response, sent.last, sent.promised) {
            (AppendAnswer::Success, Some(last), _)
                if known
                    .is_none_or(|(vote, before)| vote < sent.vote || vote == sent.vote && before < last) =>
            {
                *known = Some((sent.vote, last));
            }
            // Clear the acknowledgement, so that concurrent requests report the same loss only once.
            (AppendAnswer::Conflict, _, Some(promised)) if known.take().is_some() => {
                self.losses.fetch_add(1, Ordering::Relaxed);
                tracing::error!(
                    node = %self.member,
                    acknowledged = promised.index,
                    "a member has lost entries that it had acknowledged; sending them again. Check its disk"
                );
            }
            _ => {}
        }
    }
}

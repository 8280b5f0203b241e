//! Finds the *read index*: the log index that a read must wait for to see everything that is committed.
//!
//! A node has at most one request for it in flight. That request serves the callers that arrived before it
//! was sent. Later callers share the next request, because the leader may have answered the first one before
//! it acknowledged the change that they must see.

use std::time::Duration;

use domain::LogIndex;
use openraft::{LinearizerOption, ReadPolicy};
use tokio::sync::watch;

use crate::connection::{Connection, Connector};
use crate::options::Timings;
use crate::planted::{self, Bug};
use crate::state_machine::RaftHandle;
use crate::status::{Leadership, until_replaced};
use crate::wire::{Request, Response};

/// The pause before the next request while no leader answers.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Returns the read index. Fails unless this node leads, and a quorum confirms that after this call began.
pub(crate) async fn read_index(raft: &RaftHandle, timings: Timings) -> Result<LogIndex, String> {
    if planted::is(Bug::StaleRead) {
        return Ok(0);
    }

    // A heartbeat that is under way does not count, so the confirmation can take two round trips.
    let option = LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(timings.link_timeout());
    let (read, _) = raft.get_read_log_id(option).await.map_err(|e| e.to_string())?;
    Ok(read.log_id().index)
}

/// The callers that wait for a read index. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct ReadQueue {
    /// Counts the callers so far. The count at a caller's arrival is its ticket.
    last_ticket: watch::Sender<u64>,
    /// Each waiting caller holds a receiver.
    answer: watch::Sender<Answer>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Answer {
    /// The last ticket before the request was sent.
    ticket: u64,
    index: LogIndex,
}

impl ReadQueue {
    /// Waits without limit for a read index that was asked for after this call began.
    pub async fn wait(&self) -> LogIndex {
        let mut answers = self.answer.subscribe();
        let mut ticket = 0;
        self.last_ticket.send_modify(|last| {
            *last += 1;
            ticket = *last;
        });

        let answer = answers.wait_for(|answer| answer.ticket >= ticket).await;
        answer.expect("this queue holds the sender").index
    }

    /// Asks `source` whenever callers wait, until they have an answer or have left. Never returns.
    pub async fn serve(self, mut source: impl ReadIndexSource) {
        let mut tickets = self.last_ticket.subscribe();
        loop {
            let ticket = *tickets.borrow_and_update();
            let is_wanted = ticket > self.answer.borrow().ticket && !self.answer.is_closed();
            if !is_wanted {
                tickets.changed().await.expect("this queue holds the sender");
            } else if let Some(index) = source.ask().await {
                self.answer.send_replace(Answer { ticket, index });
            }
        }
    }
}

/// Where a [`ReadQueue`] gets its answers.
pub trait ReadIndexSource {
    /// Asks once. Returns None when it is time to ask again.
    fn ask(&mut self) -> impl Future<Output = Option<LogIndex>> + Send;
}

/// Asks whichever node leads.
pub(crate) struct CurrentLeader {
    pub raft: RaftHandle,
    pub connector: Connector,
    pub leadership: watch::Receiver<Leadership>,
    /// Timeout for the leader's answer. All callers wait for it, so a dead link must be given up soon.
    pub timeout: Duration,
    pub timings: Timings,
    /// The connection of the last answer, and the id of the node that gave it.
    pub connection: Option<(u64, Connection)>,
}

impl ReadIndexSource for CurrentLeader {
    async fn ask(&mut self) -> Option<LogIndex> {
        let known = self.leadership.borrow_and_update().clone();
        let replaced = until_replaced(self.leadership.clone(), known.term);
        let answer = tokio::select! {
            biased;
            answer = self.ask_leader(known) => answer,
            () = replaced => return None,
        };

        // The channel closes when Raft has stopped. Pause anyway, so that the caller does not spin.
        if answer.is_none()
            && let Ok(Err(_closed)) = tokio::time::timeout(RETRY_DELAY, self.leadership.changed()).await
        {
            tokio::time::sleep(RETRY_DELAY).await;
        }
        answer
    }
}

impl CurrentLeader {
    async fn ask_leader(&mut self, known: Leadership) -> Option<LogIndex> {
        let answer = if known.is_me {
            read_index(&self.raft, self.timings).await
        } else {
            let (leader, address) = known.leader?;
            let mut connection = match self.connection.take() {
                Some((id, kept)) if id == leader => kept,
                _ => Connection::new(self.connector.clone(), leader, address),
            };

            match connection.call(&Request::ReadIndex, self.timeout).await {
                Ok(Response::ReadIndex(answer)) => {
                    self.connection = Some((leader, connection));
                    answer
                }
                other => {
                    tracing::debug!(?other, "no read index from the leader");
                    return None;
                }
            }
        };

        answer.inspect_err(|why| tracing::debug!(why, "linearizable read failed")).ok()
    }
}

//! Leads requests for a shell to its attempt, and input to its session.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use domain::{AttemptId, Shell, ShellId};
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;

use super::replica::JobReplica;
use crate::shells::{InputResult, ShellEvent, ShellInput};

/// How long this node may need to apply the entry that allows a shell.
const APPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// The length of every queue. It limits the memory that a slow reader or program takes.
pub const QUEUE_LENGTH: usize = 8;

/// Asks an attempt to open a shell that this node's state allows.
pub(crate) struct ShellRequest {
    pub(crate) id: ShellId,
    pub(crate) shell: Arc<Shell>,
    pub(crate) events: mpsc::Sender<ShellEvent>,
}

struct InputQueue {
    sender: mpsc::Sender<ShellInput>,
    last_sequence: Option<u64>,
}

/// An entry is over once its receiver is dropped, and is removed when the next one is added.
#[derive(Default)]
pub struct ShellRegistry {
    attempts: Mutex<HashMap<AttemptId, mpsc::Sender<ShellRequest>>>,
    inputs: Mutex<HashMap<ShellId, InputQueue>>,
}

impl ShellRegistry {
    pub(crate) fn add_attempt(&self, attempt: AttemptId) -> mpsc::Receiver<ShellRequest> {
        let (sender, receiver) = mpsc::channel(QUEUE_LENGTH);
        let mut all = self.attempts.lock();
        all.retain(|_, sender| !sender.is_closed());
        all.insert(attempt, sender);
        receiver
    }

    pub fn add_session(&self, id: ShellId) -> mpsc::Receiver<ShellInput> {
        let (sender, receiver) = mpsc::channel(QUEUE_LENGTH);
        let mut all = self.inputs.lock();
        all.retain(|_, queue| !queue.sender.is_closed());
        all.insert(id, InputQueue { sender, last_sequence: None });
        receiver
    }

    pub(crate) fn open_count(&self) -> usize {
        self.inputs.lock().values().filter(|queue| !queue.sender.is_closed()).count()
    }

    /// Opens a shell once `replica` has its record. Dropping the stream hangs the shell up.
    pub fn open(
        &self,
        replica: JobReplica,
        attempt: AttemptId,
        id: ShellId,
    ) -> BoxStream<'static, ShellEvent> {
        let requests = self.attempts.lock().get(&attempt).cloned();
        let (events, mut received) = mpsc::channel(QUEUE_LENGTH);
        let ask = async move {
            let why = match (requests, wait_for_record(&replica, attempt, id).await) {
                (_, None) => "timed out waiting for the job's node to learn of the shell",
                (None, _) => "the job's node does not run it at the moment",
                (Some(requests), Some(shell)) => {
                    // An attempt that has ended drops the request, which ends the events.
                    let _ended = requests.send(ShellRequest { id, shell, events }).await;
                    "the job has ended, or its node is stopping"
                }
            };
            let mut has_ended = false;
            stream::poll_fn(move |context| {
                if has_ended {
                    return None.into();
                }
                received.poll_recv(context).map(|event| {
                    let event = event.unwrap_or_else(|| ShellEvent::Failed(why.to_owned()));
                    has_ended = event.is_last();
                    Some(event)
                })
            })
        };
        stream::once(ask).flatten().boxed()
    }

    pub fn write(&self, id: ShellId, input: ShellInput) -> InputResult {
        let mut all = self.inputs.lock();
        let sequence = Some(input.sequence);
        let Some(queue) = all.get_mut(&id) else { return InputResult::Ended };
        if sequence <= queue.last_sequence {
            return InputResult::Taken;
        }
        match queue.sender.try_send(input) {
            Ok(()) => {
                queue.last_sequence = sequence;
                InputResult::Taken
            }
            Err(TrySendError::Full(_)) => InputResult::Busy,
            Err(TrySendError::Closed(_)) => InputResult::Ended,
        }
    }
}

/// Waits for this node's own state, because that is what keeps the attempt from saving caches.
async fn wait_for_record(replica: &JobReplica, attempt: AttemptId, id: ShellId) -> Option<Arc<Shell>> {
    let mut applied = replica.applied();
    let find = || replica.view().shells().get(&(attempt, id)).cloned();
    let wait = async { while find().is_none() && applied.changed().await.is_ok() {} };
    let _elapsed = tokio::time::timeout(APPLY_TIMEOUT, wait).await;
    find()
}

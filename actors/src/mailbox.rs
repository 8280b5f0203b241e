//! Mailboxes whose length is known, and tasks that report to their actor with a message.
//!
//! ractor's mailboxes are unbounded and do not report how many messages wait in them. So an [`Address`] wraps
//! each message in a [`Mail`], which counts towards the actor's [`Backlog`] for as long as it exists.
//!
//! A handler must not wait for long work. It spawns that work in its [`Tasks`], and gets the result as a
//! message.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::FutureExt;
use parking_lot::Mutex;
use ractor::{ActorCell, ActorProcessingErr, ActorRef};
use tokio::task::JoinSet;

use crate::pulse::Pulse;
use crate::supervisor::Failure;

/// Number of messages waiting for an actor. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Backlog {
    count: Arc<AtomicUsize>,
    /// Counts the messages that the actor opens, and the steps of its tasks.
    pub(crate) pulse: Pulse,
}

impl Backlog {
    #[must_use]
    pub fn count(&self) -> usize {
        self.count.load(Ordering::Relaxed)
    }
}

/// A message in a mailbox. It counts towards the backlog until the actor opens it or the mailbox is dropped.
pub(crate) struct Mail<M> {
    message: M,
    waiting: BacklogGuard,
}

impl<M> Mail<M> {
    pub(crate) fn open(self) -> M {
        self.waiting.backlog.pulse.beat();
        self.message
    }
}

/// Adds one to a backlog until it is dropped.
struct BacklogGuard {
    backlog: Backlog,
}

impl BacklogGuard {
    fn new(backlog: &Backlog) -> Self {
        backlog.count.fetch_add(1, Ordering::Relaxed);
        Self { backlog: backlog.clone() }
    }
}

impl Drop for BacklogGuard {
    fn drop(&mut self) {
        self.backlog.count.fetch_sub(1, Ordering::Relaxed);
    }
}

impl<M: Send + 'static> ractor::Message for Mail<M> {}

/// Sends counted messages to one instance of an actor.
pub(crate) struct Address<M: Send + 'static> {
    actor: ActorRef<Mail<M>>,
    backlog: Backlog,
}

impl<M: Send + 'static> Clone for Address<M> {
    fn clone(&self) -> Self {
        Self { actor: self.actor.clone(), backlog: self.backlog.clone() }
    }
}

impl<M: Send + 'static> std::fmt::Debug for Address<M> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Address").field("actor", &self.actor.get_id()).finish_non_exhaustive()
    }
}

impl<M: Send + 'static> Address<M> {
    pub(crate) fn new(actor: ActorRef<Mail<M>>, backlog: Backlog) -> Self {
        Self { actor, backlog }
    }

    pub(crate) fn cell(&self) -> ActorCell {
        self.actor.get_cell()
    }

    pub(crate) fn backlog(&self) -> &Backlog {
        &self.backlog
    }

    /// Returns false when the actor no longer accepts messages.
    pub(crate) fn send(&self, message: M) -> bool {
        let mail = Mail { message, waiting: BacklogGuard::new(&self.backlog) };
        self.actor.cast(mail).is_ok()
    }
}

/// Holds the address of a supervised actor across restarts. Each new instance registers its address when it
/// starts. Clones share the slot.
pub(crate) struct AddressSlot<M: Send + 'static>(Arc<Mutex<Option<Address<M>>>>);

impl<M: Send + 'static> Clone for AddressSlot<M> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<M: Send + 'static> Default for AddressSlot<M> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<M: Send + 'static> AddressSlot<M> {
    pub(crate) fn register(&self, address: Address<M>) {
        *self.0.lock() = Some(address);
    }

    /// Returns the address of the latest instance, which may have ended. None before the first start.
    pub(crate) fn find(&self) -> Option<Address<M>> {
        self.0.lock().clone()
    }
}

/// The background tasks of an actor. Each task sends its result to the actor as a message; an error or panic
/// stops the actor. Dropping this value cancels the tasks.
pub(crate) struct Tasks<M: Send + 'static> {
    name: &'static str,
    address: Address<M>,
    running: JoinSet<()>,
}

impl<M: Send + 'static> Tasks<M> {
    /// `name` is the actor's name, used when a panic is reported.
    pub(crate) fn new(name: &'static str, address: Address<M>) -> Self {
        Self { name, address, running: JoinSet::new() }
    }

    pub(crate) fn spawn(
        &mut self,
        work: impl Future<Output = Result<M, ActorProcessingErr>> + Send + 'static,
    ) {
        // Release the memory of finished tasks.
        while self.running.try_join_next().is_some() {}

        let name = self.name;
        let address = self.address.clone();
        let work = address.backlog.pulse.clone().follow(Box::pin(work));
        self.running.spawn(async move {
            match AssertUnwindSafe(work).catch_unwind().await {
                Ok(Ok(message)) => {
                    address.send(message);
                }
                Ok(Err(error)) => address.cell().stop(Some(error.to_string())),
                Err(panic) => address.cell().stop(Some(Failure::panicked(name, &*panic).to_string())),
            }
        });
    }

    /// Cancels all tasks and waits until they have ended.
    pub(crate) async fn cancel(&mut self) {
        self.running.shutdown().await;
    }
}

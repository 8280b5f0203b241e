//! A supervisor for ractor actors. It restarts a child that ends, with backoff, and gives up when restarts
//! are too frequent.
//!
//! A [`Child`] is a name and a factory, which is called for each start. It can be an actor, a plain task, or
//! another [`Supervisor`]. The [`Policy`] sets the delays and limits.
//!
//! By default, ractor stops a parent when a child exits, and reports nothing when `pre_start` fails. Here,
//! both lead to a restart.

use std::any::Any;
use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use common::Backoff;
use futures::future::BoxFuture;
use ractor::{Actor, ActorCell, ActorId, ActorProcessingErr, ActorRef, SpawnErr, SupervisionEvent};
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use crate::health::{ChildInfo, RestartLimit, StatusBoard};
use crate::mailbox::Backlog;

#[derive(Clone)]
pub struct Policy {
    /// Delay before the first restart. It doubles with each further restart within the window.
    pub backoff_min: Duration,
    pub backoff_max: Duration,
    /// Maximum number of restarts of one child within `window`. One more failure ends the supervisor.
    pub restarts: usize,
    pub window: Duration,
    /// Returns a random factor in `0.0..=1.0`, which scales each restart delay to between half and all of the
    /// backoff. Tests pass a constant function.
    pub jitter: Arc<dyn Fn() -> f64 + Send + Sync>,
    /// Where supervisors report their children's status.
    pub board: StatusBoard,
}

impl Policy {
    /// Returns the delay before a restart, given the number of `earlier` restarts within the window.
    fn delay(&self, earlier: usize) -> Duration {
        let full = Backoff::new(self.backoff_min, self.backoff_max).delay(earlier as u32);
        let jitter = (self.jitter)().clamp(0.0, 1.0);
        full / 2 + (full / 2).mul_f64(jitter)
    }

    fn limit(&self) -> RestartLimit {
        RestartLimit { max_restarts: self.restarts, window: self.window }
    }
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            backoff_min: Duration::from_millis(100),
            backoff_max: Duration::from_secs(10),
            restarts: 10,
            window: Duration::from_secs(60),
            jitter: Arc::new(rand::random::<f64>),
            board: StatusBoard::default(),
        }
    }
}

impl fmt::Debug for Policy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Policy")
            .field("backoff", &(self.backoff_min..self.backoff_max))
            .field("restarts", &self.restarts)
            .field("window", &self.window)
            .finish_non_exhaustive()
    }
}

#[derive(Debug, thiserror::Error)]
pub enum Failure {
    #[error(
        "{child} was restarted {restarts} times within {window:?} and failed again; last failure: {last}"
    )]
    TooOften {
        child: &'static str,
        restarts: usize,
        window: Duration,
        /// Why the child last ended.
        last: String,
    },
    /// A supervisor below this one gave up on a child. Restarts were already tried there.
    #[error("{why}")]
    Escalated { why: String },
    #[error("the task of {child} panicked: {why}")]
    Panicked { child: &'static str, why: String },
}

impl Failure {
    pub(crate) fn panicked(child: &'static str, panic: &(dyn Any + Send)) -> Self {
        let why = panic_message(panic).unwrap_or_else(|| "(no message)".to_owned());
        Self::Panicked { child, why }
    }
}

/// Returns a panic's message, or None if the payload is not a string.
pub(crate) fn panic_message(panic: &(dyn Any + Send)) -> Option<String> {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned())
}

/// Starts a child's actor, linked to the supervisor that is passed in.
type ChildFactory = Box<dyn Fn(ActorCell) -> BoxFuture<'static, Result<ActorCell, SpawnErr>> + Send + Sync>;

/// A supervised actor's name and the factory that creates the actor on each start.
pub struct Child {
    info: ChildInfo,
    start: ChildFactory,
}

impl fmt::Debug for Child {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.info.fmt(f)
    }
}

impl Child {
    /// Creates a child from an actor. `make` builds the actor and its arguments on each start.
    pub fn actor<A, F>(name: &'static str, make: F) -> Self
    where
        A: Actor,
        F: Fn() -> (A, A::Arguments) + Send + Sync + 'static,
    {
        let start = move |supervisor: ActorCell| -> BoxFuture<'static, _> {
            let (actor, arguments) = make();
            Box::pin(async move {
                let (child, _) = Actor::spawn_linked(None, actor, arguments, supervisor).await?;
                Ok(child.get_cell())
            })
        };

        let info = ChildInfo { name, kind: short_type_name::<A>(), backlog: None };
        Self { info, start: Box::new(start) }
    }

    /// Like [`Child::actor`], for an actor whose waiting messages are counted.
    pub(crate) fn with_mailbox<A, F>(name: &'static str, make: F) -> Self
    where
        A: Actor,
        F: Fn(Backlog) -> (A, A::Arguments) + Send + Sync + 'static,
    {
        let backlog = Backlog::default();
        let actor_backlog = backlog.clone();

        let mut child = Self::actor(name, move || make(actor_backlog.clone()));
        child.info.backlog = Some(backlog);
        child
    }

    /// Creates a child from a long-running task. The task must end when its token is cancelled; ending
    /// earlier counts as a failure.
    pub fn task<F>(name: &'static str, make: F) -> Self
    where
        F: Fn(CancellationToken) -> BoxFuture<'static, Result<(), ActorProcessingErr>>
            + Send
            + Sync
            + 'static,
    {
        Self::actor(name, move || {
            let stop = CancellationToken::new();
            (Task { name }, (make(stop.clone()), stop))
        })
    }

    /// Creates a child that is itself a supervisor. `children` builds its children on each start.
    pub fn supervisor<F>(name: &'static str, policy: Policy, children: F) -> Self
    where
        F: Fn() -> Vec<Child> + Send + Sync + 'static,
    {
        Self::actor(name, move || (Supervisor { policy: policy.clone() }, children()))
    }
}

/// Returns a type's name without its path and type parameters.
fn short_type_name<T>() -> &'static str {
    let path = std::any::type_name::<T>().split('<').next().unwrap_or_default();
    path.rsplit("::").next().unwrap_or_default()
}

/// Wraps one task in an actor, so that it is supervised. The actor ends when the task does.
struct Task {
    name: &'static str,
}

struct TaskState {
    tracker: TaskTracker,
    stop: CancellationToken,
    // Cancels the task even when the actor is killed and `post_stop` does not run.
    _guard: DropGuard,
}

enum TaskMessage {
    Ended(Result<(), ActorProcessingErr>),
}

impl ractor::Message for TaskMessage {}

impl Actor for Task {
    type Msg = TaskMessage;
    type State = TaskState;
    type Arguments = (BoxFuture<'static, Result<(), ActorProcessingErr>>, CancellationToken);

    async fn pre_start(
        &self,
        myself: ActorRef<TaskMessage>,
        (work, stop): Self::Arguments,
    ) -> Result<TaskState, ActorProcessingErr> {
        let tracker = TaskTracker::new();
        let running = tracker.spawn(work);

        // A second task waits for the first, so that it can report a panic too.
        let name = self.name;
        tracker.spawn(async move {
            let result = running.await.unwrap_or_else(|join| {
                let failure = match join.try_into_panic() {
                    Ok(panic) => Failure::panicked(name, &*panic),
                    Err(join) => Failure::Panicked { child: name, why: join.to_string() },
                };
                Err(failure.into())
            });
            // Sending fails only if the actor is already stopping, and then the task's end is expected.
            drop(myself.cast(TaskMessage::Ended(result)));
        });
        tracker.close();

        Ok(TaskState { tracker, _guard: stop.clone().drop_guard(), stop })
    }

    async fn handle(
        &self,
        myself: ActorRef<TaskMessage>,
        TaskMessage::Ended(result): TaskMessage,
        _state: &mut TaskState,
    ) -> Result<(), ActorProcessingErr> {
        result?;
        myself.stop(Some("its task ended".to_owned()));
        Ok(())
    }

    async fn post_stop(
        &self,
        _: ActorRef<TaskMessage>,
        state: &mut TaskState,
    ) -> Result<(), ActorProcessingErr> {
        state.stop.cancel();
        state.tracker.wait().await;
        Ok(())
    }
}

/// Restarts its children when they end. When a child fails too often, the supervisor stops all its children
/// and fails. So does every supervisor above it, up to the root, because restarts have already been tried.
#[derive(Debug)]
pub struct Supervisor {
    policy: Policy,
}

impl Supervisor {
    #[must_use]
    pub fn new(policy: Policy) -> Self {
        Self { policy }
    }

    /// Starts a supervisor that has no parent.
    ///
    /// # Errors
    /// [`SpawnErr`], which ractor returns for a supervisor only when `pre_start` fails or panics.
    pub async fn start(
        policy: Policy,
        children: Vec<Child>,
    ) -> Result<(ActorRef<Message>, tokio::task::JoinHandle<()>), SpawnErr> {
        Actor::spawn(None, Self::new(policy), children).await
    }
}

/// Timer messages that a supervisor sends to itself.
#[derive(Debug)]
pub enum Message {
    /// Restarts the child at this index, whose backoff delay has passed.
    Restart(usize),
}

impl ractor::Message for Message {}

pub struct State {
    slots: Vec<Slot>,
}

/// A child, and what its supervisor knows about it.
struct Slot {
    child: Child,
    /// None while the child waits for its restart.
    running: Option<ActorCell>,
    /// The times of the recent restarts, oldest first.
    restarts: VecDeque<Instant>,
}

impl Supervisor {
    async fn start_child(
        &self,
        myself: &ActorRef<Message>,
        slot: &mut Slot,
        index: usize,
    ) -> Result<(), ActorProcessingErr> {
        match (slot.child.start)(myself.get_cell()).await {
            Ok(cell) => {
                slot.running = Some(cell);
                self.policy.board.record_started(&slot.child.info, self.policy.limit());
                Ok(())
            }
            // ractor sends no supervision event after a failed `pre_start`.
            Err(error) => self.handle_failure(myself, slot, index, error.to_string()),
        }
    }

    /// Schedules the restart of a child that has ended for the reason `last`. Fails if it has ended too
    /// often.
    fn handle_failure(
        &self,
        myself: &ActorRef<Message>,
        slot: &mut Slot,
        index: usize,
        last: String,
    ) -> Result<(), ActorProcessingErr> {
        slot.running = None;

        // Only the restarts within the window count.
        let now = Instant::now();
        while slot.restarts.front().is_some_and(|at| now.duration_since(*at) > self.policy.window) {
            slot.restarts.pop_front();
        }

        let child = slot.child.info.name;
        let restarts = slot.restarts.len();
        let window = self.policy.window;
        let board = &self.policy.board;
        if restarts >= self.policy.restarts {
            let failure = Failure::TooOften { child, restarts, window, last };
            tracing::error!(child, why = %failure, "actor failed too often; giving up");
            board.record_given_up(child, failure.to_string());
            return Err(failure.into());
        }

        let delay = self.policy.delay(restarts);
        tracing::warn!(child, why = last, ?delay, "actor ended; restarting it");
        slot.restarts.push_back(now);
        board.record_failed(&slot.child.info, self.policy.limit(), slot.restarts.clone(), last);
        myself.send_after(delay, move || Message::Restart(index));
        Ok(())
    }
}

fn find_slot(state: &mut State, id: ActorId) -> Option<(usize, &mut Slot)> {
    let runs_actor = |slot: &Slot| slot.running.as_ref().is_some_and(|cell| cell.get_id() == id);
    state.slots.iter_mut().enumerate().find(|(_, slot)| runs_actor(slot))
}

/// Returns whether a child failed because a supervisor below gave up. Such a child is not restarted.
///
/// Restarting it could go on for ever. The lower supervisor takes many restarts to give up, so it fails only
/// rarely. This supervisor would never count enough of those failures within its window to give up itself.
fn is_escalation(error: &ActorProcessingErr) -> bool {
    let failure = error.downcast_ref::<Failure>();
    matches!(failure, Some(Failure::TooOften { .. } | Failure::Escalated { .. }))
}

impl Actor for Supervisor {
    type Msg = Message;
    type State = State;
    type Arguments = Vec<Child>;

    async fn pre_start(
        &self,
        myself: ActorRef<Message>,
        children: Vec<Child>,
    ) -> Result<State, ActorProcessingErr> {
        let mut slots = Vec::with_capacity(children.len());
        for (index, child) in children.into_iter().enumerate() {
            let mut slot = Slot { child, running: None, restarts: VecDeque::new() };
            self.start_child(&myself, &mut slot, index).await?;
            slots.push(slot);
        }
        Ok(State { slots })
    }

    async fn handle(
        &self,
        myself: ActorRef<Message>,
        Message::Restart(index): Message,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        match state.slots.get_mut(index) {
            Some(slot) if slot.running.is_none() => self.start_child(&myself, slot, index).await,
            _ => Ok(()),
        }
    }

    async fn handle_supervisor_evt(
        &self,
        myself: ActorRef<Message>,
        event: SupervisionEvent,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        let (id, why) = match event {
            SupervisionEvent::ActorFailed(cell, error) => {
                if is_escalation(&error)
                    && let Some((_, slot)) = find_slot(state, cell.get_id())
                {
                    let why = error.to_string();
                    self.policy.board.record_given_up(slot.child.info.name, why.clone());
                    return Err(Failure::Escalated { why }.into());
                }
                (cell.get_id(), error.to_string())
            }
            SupervisionEvent::ActorTerminated(cell, _, reason) => {
                (cell.get_id(), reason.unwrap_or_else(|| "it stopped".to_owned()))
            }
            SupervisionEvent::ActorStarted(_)
            | SupervisionEvent::ProcessGroupChanged(_)
            | SupervisionEvent::PidLifecycleEvent(_) => return Ok(()),
        };

        match find_slot(state, id) {
            Some((index, slot)) => self.handle_failure(&myself, slot, index, why),
            None => Ok(()),
        }
    }

    /// Stops the children in reverse order of their start, and waits for each.
    async fn post_stop(
        &self,
        myself: ActorRef<Message>,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        for slot in state.slots.iter_mut().rev() {
            if let Some(cell) = slot.running.take() {
                // Unlink first, so that the end of the child is not reported as a failure.
                cell.unlink(myself.get_cell());
                // An error only means that the child had already stopped.
                drop(cell.stop_and_wait(None, None).await);
            }
            self.policy.board.record_stopped(slot.child.info.name);
        }
        Ok(())
    }
}

//! A supervisor for ractor actors. It restarts a [`Child`] that ends or stalls, with backoff, and gives up when
//! that happens too often. The [`Policy`] sets the delays and limits.
//!
//! By default, ractor stops a parent when a child exits, and reports nothing when `pre_start` fails. Here,
//! both lead to a restart.

use std::any::Any;
use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use common::Backoff;
use ractor::{Actor, ActorCell, ActorId, ActorProcessingErr, ActorRef, SpawnErr, SupervisionEvent};
use tokio::sync::oneshot;
use tokio::time::Instant;

pub use crate::child::Child;
use crate::health::{RestartLimit, StatusBoard};
use crate::pulse::{CHECK_INTERVAL, StallDetector, Verdict};

/// A supervisor gives up on a child that stalls this often in a row.
const MAX_STALLS: u32 = 4;
/// A child that has not stopped within this time is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);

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
    /// The name under which the supervisor is known on the board. None for the root.
    pub supervisor: Option<&'static str>,
}

impl Policy {
    /// Returns the policy for the supervisor with this name.
    pub(crate) fn below(&self, supervisor: &'static str) -> Self {
        Self { supervisor: Some(supervisor), ..self.clone() }
    }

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
            supervisor: None,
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
    #[error("{child} made no progress, also after {restarts} restarts")]
    Stalled { child: &'static str, restarts: u32 },
    /// A restart cannot help, for example because a supervisor below this one has already tried that.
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

/// Restarts its children when they end. When a child fails too often, the supervisor fails, which kills all
/// its children. So does every supervisor above it, up to the root, because restarts have already been tried.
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

#[derive(Debug)]
pub enum Message {
    /// Starts one more child.
    Add(Child),
    /// Answers once the messages before this one are handled.
    Confirm(oneshot::Sender<()>),
    /// Checks the progress of all children. The supervisor sends this to itself.
    Check,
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
    detector: StallDetector,
    /// Why the supervisor is ending the running child, if it is.
    stall: Option<String>,
}

impl Supervisor {
    async fn add_child(
        &self,
        myself: &ActorRef<Message>,
        state: &mut State,
        mut child: Child,
    ) -> Result<(), ActorProcessingErr> {
        child.info.supervisor = self.policy.supervisor;
        let detector = StallDetector::new(child.longest_wait);
        let mut slot = Slot { child, running: None, restarts: VecDeque::new(), detector, stall: None };

        self.start_child(myself, &mut slot, state.slots.len()).await?;
        state.slots.push(slot);
        Ok(())
    }

    /// Stops a child that has stalled, and kills it at the next check. Its end leads to a restart like any other.
    /// An actor whose handler blocks its thread does not end, so it never runs beside its successor.
    fn check_progress(&self, slot: &mut Slot) -> Result<(), ActorProcessingErr> {
        let Some(running) = &slot.running else { return Ok(()) };
        let child = slot.child.info.name;
        let board = &self.policy.board;

        if slot.stall.is_some() {
            running.kill();
        }

        let verdict = slot.detector.check(slot.child.sample());
        let stalls = slot.detector.stalls();
        board.record_check(child, verdict, stalls);
        let Verdict::Stalled(time) = verdict else { return Ok(()) };

        if stalls >= MAX_STALLS {
            return Err(self.give_up(child, Failure::Stalled { child, restarts: stalls - 1 }));
        }
        slot.stall = Some(format!("it made no progress for {} s", time.as_secs()));
        running.stop(None);
        Ok(())
    }

    fn give_up(&self, child: &'static str, failure: Failure) -> ActorProcessingErr {
        tracing::error!(child, why = %failure, "actor failed too often; giving up");
        self.policy.board.record_given_up(child, failure.to_string());
        failure.into()
    }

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
        let last = slot.stall.take().unwrap_or(last);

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
            return Err(self.give_up(child, Failure::TooOften { child, restarts, window, last }));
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
    matches!(failure, Some(Failure::TooOften { .. } | Failure::Stalled { .. } | Failure::Escalated { .. }))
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
        let mut state = State { slots: Vec::new() };
        for child in children {
            self.add_child(&myself, &mut state, child).await?;
        }

        myself.send_after(CHECK_INTERVAL, || Message::Check);
        Ok(state)
    }

    async fn handle(
        &self,
        myself: ActorRef<Message>,
        message: Message,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            Message::Add(child) => self.add_child(&myself, state, child).await,
            Message::Confirm(done) => {
                // An error only means that the caller has stopped waiting.
                let _ = done.send(());
                Ok(())
            }
            Message::Check => {
                myself.send_after(CHECK_INTERVAL, || Message::Check);
                if self.policy.supervisor.is_none() {
                    self.policy.board.record_root_check();
                }
                state.slots.iter_mut().try_for_each(|slot| self.check_progress(slot))
            }
            Message::Restart(index) => match state.slots.get_mut(index) {
                Some(slot) if slot.running.is_none() => self.start_child(&myself, slot, index).await,
                _ => Ok(()),
            },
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

    /// Stops the children in reverse order of their start, and waits for each. Kills one that takes too long.
    async fn post_stop(
        &self,
        myself: ActorRef<Message>,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        for slot in state.slots.iter_mut().rev() {
            if let Some(cell) = slot.running.take() {
                // Unlink first, so that the end of the child is not reported as a failure.
                cell.unlink(myself.get_cell());
                let limit = if slot.detector.stalls() > 0 { CHECK_INTERVAL } else { STOP_TIMEOUT };
                if cell.stop_and_wait(None, Some(limit)).await.is_err() {
                    cell.kill();
                }
            }
            self.policy.board.record_stopped(slot.child.info.name);
        }
        Ok(())
    }
}

/// The supervisor at the top of a node. The node's parts add their children as they start.
#[derive(Debug, Clone)]
pub struct Root {
    actor: ActorRef<Message>,
    policy: Policy,
}

impl Root {
    /// Needs a tokio runtime.
    #[must_use]
    pub fn start(policy: Policy) -> Self {
        let supervisor = Supervisor::new(policy.clone());
        let (actor, _) = ractor::ActorRuntime::spawn_instant(None, supervisor, Vec::new())
            .expect("only an actor with a name can fail to spawn");
        Self { actor, policy }
    }

    /// Starts a child soon. It stops before the children that were added earlier.
    pub fn add(&self, child: Child) {
        // Sending fails only if the root has ended, which `failed` reports.
        drop(self.actor.cast(Message::Add(child)));
    }

    /// Waits until the children that were added so far have started. Returns false if the root has ended.
    pub(crate) async fn has_started_all(&self) -> bool {
        let (done, confirmed) = oneshot::channel();
        self.actor.cast(Message::Confirm(done)).is_ok() && confirmed.await.is_ok()
    }

    pub(crate) fn policy(&self) -> &Policy {
        &self.policy
    }

    #[must_use]
    pub fn board(&self) -> &StatusBoard {
        &self.policy.board
    }

    /// Resolves when the root gives up, with the actor and the reason. The node must then exit.
    pub async fn failed(&self) -> String {
        self.stopped().await;
        self.board().fatal_failure().unwrap_or_else(|| "the root supervisor ended".to_owned())
    }

    /// Tells the root to stop all its children.
    pub fn stop(&self) {
        self.actor.stop(None);
    }

    pub(crate) async fn stopped(&self) {
        // Without a timeout, the wait cannot fail.
        drop(self.actor.wait(None).await);
    }
}

//! What a supervisor supervises: a name and a factory, which is called for each start. A [`Child`] can be an
//! actor, a plain task, or another [`Supervisor`].

use std::fmt;
use std::time::Duration;

use faults::Point;
use futures::future::BoxFuture;
use ractor::{Actor, ActorCell, ActorProcessingErr, ActorRef, SpawnErr};
use tokio::task::AbortHandle;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use crate::health::ChildInfo;
use crate::mailbox::Backlog;
use crate::pulse::{Pulse, Sample};
use crate::supervisor::{Failure, Policy, Supervisor};

/// Starts a child's actor, linked to the supervisor that is passed in.
pub(crate) type ChildFactory =
    Box<dyn Fn(ActorCell) -> BoxFuture<'static, Result<ActorCell, SpawnErr>> + Send + Sync>;

/// A supervised actor's name and the factory that creates the actor on each start.
pub struct Child {
    pub(crate) info: ChildInfo,
    pub(crate) start: ChildFactory,
    pulse: Pulse,
    /// See [`Child::with_timer`].
    pub(crate) longest_wait: Option<Duration>,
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

        let info = ChildInfo { name, kind: short_type_name::<A>(), supervisor: None, backlog: None };
        Self { info, start: Box::new(start), pulse: Pulse::default(), longest_wait: None }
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
        child.pulse = backlog.pulse.clone();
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
        let pulse = Pulse::default();
        let task_pulse = pulse.clone();

        let child = Self::actor(name, move || {
            let stop = CancellationToken::new();
            let work: BoxFuture<'static, _> = Box::pin(task_pulse.clone().follow(make(stop.clone())));
            (Task { name }, (work, stop))
        });
        Self { pulse, ..child }
    }

    /// Declares that the child wakes by a timer, and waits for nothing longer than `longest_wait`. Its supervisor
    /// then also notices a wait that never ends.
    #[must_use]
    pub fn with_timer(self, longest_wait: Duration) -> Self {
        Self { longest_wait: Some(longest_wait), ..self }
    }

    pub(crate) fn sample(&self) -> Sample {
        let has_mail = self.info.backlog.as_ref().is_some_and(|backlog| backlog.count() > 0);
        Sample { steps: self.pulse.steps(), is_busy: has_mail || self.pulse.is_inside_poll() }
    }

    /// Creates a child that is itself a supervisor. `children` builds its children on each start.
    pub fn supervisor<F>(name: &'static str, policy: Policy, children: F) -> Self
    where
        F: Fn() -> Vec<Child> + Send + Sync + 'static,
    {
        Self::actor(name, move || (Supervisor::new(policy.below(name)), children()))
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
    running: AbortHandle,
    _guard: DropGuard,
}

/// Ends the task even when the actor is killed and `post_stop` does not run.
impl Drop for TaskState {
    fn drop(&mut self) {
        self.running.abort();
    }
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
        let running = tracker.spawn(async {
            tokio::select! {
                biased;
                ended = work => ended,
                never = faults::poll_faults_at(Point::Tasks) => match never {},
            }
        });
        let abort = running.abort_handle();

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

        Ok(TaskState { tracker, running: abort, _guard: stop.clone().drop_guard(), stop })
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

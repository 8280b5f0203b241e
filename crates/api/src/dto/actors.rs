//! Actors of a node as the API shows them.

use actors::health::{Actor, ActorStatus};
use actors::runner::RunnerStatus;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An actor of the answering node, or a task that an actor supervises.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ActorView {
    /// Name of the actor. A runner's name ends with its job ID and attempt number.
    pub name: String,
    /// Type of the actor, such as `Scheduler`; `Task` for a loop that an actor supervises.
    pub kind: String,
    /// Current state of the actor.
    pub state: ActorState,
    /// Time when the actor started or stopped.
    pub since: u64,
    /// Number of restarts since the node started.
    pub restarts: u64,
    /// Number of messages in the actor's mailbox; null for tasks and for actors that do not count them.
    pub waiting: Option<usize>,
    /// Why the actor last stopped; null if it never did.
    pub last_error: Option<String>,
}

/// State of an actor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ActorState {
    Running,
    /// The actor failed, and restarts after a delay.
    Restarting,
    /// The actor failed too often, so the node stops.
    GivenUp,
}

impl From<Actor> for ActorView {
    fn from(actor: Actor) -> Self {
        let (state, last) = match actor.status {
            ActorStatus::Running { last, .. } => (ActorState::Running, last),
            ActorStatus::Restarting { last, .. } => (ActorState::Restarting, last),
            ActorStatus::GivenUp { last } => (ActorState::GivenUp, last),
        };
        Self {
            name: actor.name.to_owned(),
            kind: actor.kind.to_owned(),
            state,
            since: actor.since.0,
            restarts: actor.restarts,
            waiting: actor.waiting,
            last_error: Some(last).filter(|last| !last.is_empty()),
        }
    }
}

impl From<RunnerStatus> for ActorView {
    fn from(runner: RunnerStatus) -> Self {
        Self {
            name: format!("runner {}/{}", runner.attempt.job, runner.attempt.number),
            kind: "Runner".to_owned(),
            state: ActorState::Running,
            since: runner.since.0,
            restarts: 0,
            waiting: Some(runner.waiting),
            last_error: None,
        }
    }
}

//! Actors of a node as the API shows them.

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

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
    /// Name of the actor that supervises this one; null if the root of the node does.
    pub supervisor: Option<String>,
    /// Current state of the actor.
    pub state: ActorState,
    /// Time when the actor started or stopped.
    pub since: u64,
    /// Time when the actor last made progress; null for supervisors and runners, and in its first second.
    pub progress_at: Option<u64>,
    /// Number of restarts since the node started.
    pub restarts: u64,
    /// Number of messages in the actor's mailbox; null for tasks and for actors that do not count them.
    pub waiting: Option<usize>,
    /// Why the actor last stopped; null if it never did.
    pub last_error: Option<String>,
}

impl ActorView {
    /// Orders actors as a tree, in which each follows its supervisor. Returns each with its depth, from 0.
    #[must_use]
    pub fn tree<'a>(actors: &'a [Self]) -> Vec<(usize, &'a Self)> {
        let find = |name: &String| actors.iter().find(|actor| actor.name == *name);
        let path_to = |actor: &'a Self| {
            let ancestors = std::iter::successors(Some(actor), |actor| find(actor.supervisor.as_ref()?));
            let mut path = Vec::from_iter(ancestors.take(actors.len()).map(|actor| actor.name.as_str()));
            path.reverse();
            path
        };

        let mut paths = Vec::from_iter(actors.iter().map(|actor| (path_to(actor), actor)));
        paths.sort_by(|(a, _), (b, _)| a.cmp(b));
        paths.into_iter().map(|(path, actor)| (path.len() - 1, actor)).collect()
    }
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

//! What applying a command asks the leader to do.

use crate::{AttemptId, DeliveryId, Fence, JobId, NodeId, Outcome};

/// A request to the leader. Effects are only hints: the leader can derive the same work from the state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Tell the node to start the attempt.
    StartAttempt {
        node: NodeId,
        attempt: AttemptId,
        fence: Fence,
    },
    /// Tell the node to end the attempt.
    CancelAttempt {
        node: NodeId,
        attempt: AttemptId,
        fence: Fence,
    },
    /// The attempt's node will pause or resume it. Only for metrics, because nodes act on the state by
    /// themselves.
    PauseAttempt {
        attempt: AttemptId,
        /// False to resume.
        pause: bool,
    },
    /// The attempt was paused or resumed. Only for metrics.
    AttemptPaused {
        attempt: AttemptId,
        paused: bool,
    },
    /// A delivery waits to be given to a node.
    WakeExpansion,
    /// Tell the node to expand the delivery.
    StartExpansion {
        node: NodeId,
        delivery: DeliveryId,
        fence: Fence,
    },
    /// There are commit statuses to send.
    WakeOutbox,
    /// There are notifications to send, or a rule has changed.
    WakeNotifier,
    /// A rule had too many pending messages. Only for metrics.
    NotificationDropped {
        rule: std::sync::Arc<str>,
    },
    /// There are jobs to decide.
    WakeDecider,
    /// A schedule has changed, or a job waits for its next try.
    WakeClock,
    /// An attempt was lost on this node, which may be in trouble.
    AttemptLost {
        node: NodeId,
    },
    JobFinished {
        job: JobId,
        outcome: Outcome,
    },
}

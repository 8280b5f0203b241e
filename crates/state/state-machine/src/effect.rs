//! What applying a command asks the leader to do.

use domain::{AttemptId, DeliveryId, Fence, JobId, NodeId, Outcome};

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
    /// The attempt's node is about to pause or resume it. Used only for metrics: nodes watch the state and
    /// act on their own.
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
    /// A delivery is waiting to be assigned to a node.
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
    /// A rule's oldest notification was dropped because too many were pending. Used only for metrics.
    NotificationDropped {
        rule: std::sync::Arc<str>,
    },
    /// There are jobs in state `Deciding`.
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

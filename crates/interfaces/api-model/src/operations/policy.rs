//! Declares the operations for the queue's policy.

use crate::declaration::operation;
use crate::dto::{PutPolicyReply, QueuePolicy};

operation! {
    /// Get the queue's policy
    GetQueuePolicy: GET "/v1/queue/policy",
    access: Read,
    tag: "queue",
    answer: QueuePolicy { 200 => "The policy, in the form that PUT takes." },
}

operation! {
    /// Replace the queue's policy
    ///
    /// Lowering a limit does not stop running jobs. New jobs wait until enough jobs have ended.
    PutQueuePolicy: PUT "/v1/queue/policy",
    access: Admin,
    operators: true,
    tag: "queue",
    body: QueuePolicy,
    answer: PutPolicyReply { 200 => "The policy was committed by a quorum." },
}

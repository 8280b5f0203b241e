//! Declares the operations for dispatches, trials and events from other systems.

use crate::declaration::operation;
use crate::declaration::parameters::IDEMPOTENCY_KEY;
use crate::dto;
use crate::dto::{DeliveryReceipt, RepositoryEvent};

operation! {
    /// Run a workflow by hand
    ///
    /// Waits up to five seconds until the workflow is read, so that a wrong name or input is refused. If reading takes
    /// longer, only the delivery says so.
    Dispatch: POST "/v1/repos/{repo}/dispatch" { repo: String },
    access: Dispatch,
    limited_tokens: true,
    tag: "repositories",
    headers: [IDEMPOTENCY_KEY],
    body: dto::Dispatch,
    answer: DeliveryReceipt { 202 => "The delivery was committed by a quorum. `getDelivery` shows its progress." },
    errors: [NotFound, Conflict, QueueFull],
}

operation! {
    /// Run a workflow on a working tree, without a commit on the forge
    ///
    /// The workflow runs whatever its `on` says. It reads caches and snapshots, and saves none. It sends no statuses
    /// and no notifications, and starts no other workflow. The answer waits as that of `dispatch` does.
    StartTrial: POST "/v1/repos/{repo}/trials" { repo: String },
    access: Submit,
    limited_tokens: true,
    tag: "repositories",
    body: dto::Trial,
    answer: DeliveryReceipt { 202 => "The delivery was committed by a quorum. `getDelivery` shows its progress." },
    errors: [NotFound, Conflict, QueueFull],
}

operation! {
    /// Send an event from another system to a repository's workflows
    ///
    /// Starts the workflows on the default branch whose `repository_dispatch` trigger accepts this event
    /// type. They read the type as `github.event.action` and the data as `github.event.client_payload`.
    TellRepository: POST "/v1/repos/{repo}/events" { repo: String },
    access: Dispatch,
    limited_tokens: true,
    tag: "repositories",
    headers: [IDEMPOTENCY_KEY],
    body: RepositoryEvent,
    answer: DeliveryReceipt { 202 => "The delivery was committed by a quorum. `getDelivery` shows its progress." },
    errors: [NotFound, Conflict, QueueFull],
}

//! Declares the operations for the webhook of a GitHub App.

use crate::declaration::parameters::text;
use crate::declaration::{Media, Raw, any_object, operation};
use crate::dto::DeliveryReceipt;

operation! {
    /// Receive a webhook of a GitHub App
    ///
    /// Works like `receiveWebhook`, for every repository that is enabled through the connection. The signature is
    /// keyed with the App's webhook secret. A request to run a check again reruns its run or job.
    ReceiveAppWebhook: POST "/v1/connections/{connection}/webhook" { connection: String },
    access: Signature,
    tag: "connections",
    headers: [text("Type of the event.", "^[ -~]+$", "push").named("X-GitHub-Event")],
    body: Raw as [Media::Json(any_object)],
    answer: DeliveryReceipt {
        202 => "The delivery was committed by a quorum.",
        200 if |webhook| webhook.delivery.is_none() => "No delivery follows; `reason` says why.",
    },
    errors: [Unauthorized, QueueFull, Conflict],
}

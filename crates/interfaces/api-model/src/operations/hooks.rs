//! Declares the operations for webhooks.

use crate::declaration::parameters::{Parameter, text};
use crate::declaration::{Media, Raw, any_object, operation};
use crate::dto::DeliveryReceipt;

const DELIVERY_ID: &str = "ID that the forge gave the webhook. Webhooks with the same id are accepted once.";
const fn forge_header(name: &'static str, description: &'static str, example: &'static str) -> Parameter {
    text(description, "^[ -~]+$", example).named(name)
}

operation! {
    /// Receive a webhook from a forge
    ///
    /// Accepts webhooks from GitHub, GitLab, Gitea, Forgejo, Gogs and Bitbucket, and from any sender that
    /// follows Standard Webhooks. The signature is an HMAC with SHA-256 over the raw bytes of the body, keyed
    /// with the repository's webhook secret; GitLab may send the secret itself instead. A body that was
    /// already accepted within the last 24 hours is answered with the earlier delivery, even if its id is
    /// different. There are two exceptions: a push that starts at the commit where the previous push to its
    /// ref ended counts as new, and Standard Webhooks are recognized by their signed id. A push to several
    /// refs becomes one delivery for each ref. The body of one of a ref's last 16 moves is recognized without
    /// a time limit, and a push with the same two commits as the last push to its ref is also answered with
    /// the earlier delivery.
    ReceiveWebhook: POST "/v1/hooks/{repo}" { repo: String },
    access: Signature,
    tag: "repositories",
    headers: [
        forge_header("X-GitHub-Event", "Type of the event in GitHub's terms.", "push"),
        forge_header("X-GitHub-Delivery", DELIVERY_ID, "72d3162e-cc78-11e3-81ab-4c9367dc0958"),
        forge_header("X-Gitea-Event", "Type of the event in Gitea's terms.", "push"),
        forge_header("X-Gitea-Delivery", DELIVERY_ID, "72d3162e-cc78-11e3-81ab-4c9367dc0958"),
        forge_header("X-Forgejo-Event", "Type of the event in Forgejo's terms.", "push"),
        forge_header("X-Forgejo-Delivery", DELIVERY_ID, "72d3162e-cc78-11e3-81ab-4c9367dc0958"),
        forge_header("X-Gogs-Event", "Type of the event in Gogs' terms.", "push"),
        forge_header("X-Gogs-Delivery", DELIVERY_ID, "72d3162e-cc78-11e3-81ab-4c9367dc0958"),
        forge_header("X-Gitlab-Event", "Type of the event in GitLab's terms.", "Push Hook"),
        forge_header("Idempotency-Key", DELIVERY_ID, "72d3162e-cc78-11e3-81ab-4c9367dc0958"),
        forge_header("X-Event-Key", "Type of the event in Bitbucket's terms.", "repo:push"),
        forge_header("X-Request-UUID", DELIVERY_ID, "72d3162e-cc78-11e3-81ab-4c9367dc0958"),
        forge_header("X-Request-Id", DELIVERY_ID, "72d3162e-cc78-11e3-81ab-4c9367dc0958"),
        forge_header(
            "webhook-id",
            "ID of the message, as defined by Standard Webhooks.",
            "msg_2Lu1mVXeVqmqmGD4",
        ),
        forge_header(
            "webhook-timestamp",
            "Time of the signature in seconds since 1970, as defined by Standard Webhooks.",
            "1767225600",
        ),
    ],
    body: Raw as [Media::Json(any_object), Media::Form],
    answer: DeliveryReceipt {
        202 => "The delivery was committed by a quorum. `getDelivery` shows its progress.",
        200 if |webhook| webhook.delivery.is_none() => "No run follows; `reason` says why.",
    },
    errors: [Unauthorized, Forbidden, QueueFull],
}

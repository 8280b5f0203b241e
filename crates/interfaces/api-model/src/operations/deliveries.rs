//! Declares the operations for deliveries.

use crate::declaration::operation;
use crate::declaration::parameters::{LIMIT, RUN_CURSOR, flag, text};
use crate::dto::names::REPO_NAME;
use crate::dto::{DeliveryCancelled, DeliveryView};
use crate::page::Page;

operation! {
    /// List deliveries, newest first
    ListDeliveries: GET "/v1/deliveries",
    access: Read,
    limited_tokens: true,
    tag: "repositories",
    query: {
        repo: String = text("Only deliveries of this repository.", REPO_NAME, "team/app"),
        waiting: bool = flag("True for only the deliveries that are not expanded yet."),
        limit: usize = LIMIT,
        cursor: String = RUN_CURSOR,
    },
    answer: Page<DeliveryView> { 200 => "One page of deliveries." },
}

operation! {
    /// Get the state of a delivery and the runs it led to
    GetDelivery: GET "/v1/deliveries/{delivery}" { delivery: String },
    access: Read,
    limited_tokens: true,
    tag: "repositories",
    answer: DeliveryView { 200 => "The delivery." },
    errors: [NotFound],
}

operation! {
    /// Cancel a delivery that is not expanded yet
    ///
    /// The delivery becomes `expanded` without runs, and its `reason` says who cancelled it. A delivery that
    /// has already ended without runs is unchanged. If the delivery has runs, the answer is a conflict:
    /// cancel the runs instead.
    CancelDelivery: POST "/v1/deliveries/{delivery}/cancel" { delivery: String },
    access: Submit,
    limited_tokens: true,
    tag: "repositories",
    answer: DeliveryCancelled { 200 => "The delivery starts no runs." },
    errors: [NotFound, Conflict],
}

//! Declares the operations for editions.

use crate::declaration::operation;
use crate::dto::{self, EditionSwitchView, EditionsView};

operation! {
    /// Get the cluster's edition, and the repositories that have an older one
    GetEditions: GET "/v1/edition",
    access: Read,
    tag: "cluster",
    answer: EditionsView { 200 => "The editions." },
}

operation! {
    /// Switch the cluster or some repositories to another edition
    ///
    /// A repository gets the defaults of all editions after its own. Going back keeps its stored settings.
    SwitchEdition: POST "/v1/edition",
    access: Admin,
    tag: "cluster",
    body: dto::SwitchEdition,
    answer: EditionSwitchView { 200 => "What has changed, or would change." },
    errors: [NotFound, Conflict],
}

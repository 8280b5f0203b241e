//! Declares the operations for pools.

use crate::declaration::operation;
use crate::declaration::parameters::flag;
use crate::dto::{PoolReply, PoolSettingsView, PoolView};
use crate::page::Page;

operation! {
    /// List the pools and their demand
    ListPools: GET "/v1/pools",
    access: Read,
    tag: "cluster",
    answer: Page<PoolView> { 200 => "All pools; `next` is null." },
}

operation! {
    /// Get a pool and its demand
    GetPool: GET "/v1/pools/{pool}" { pool: String },
    access: Read,
    tag: "cluster",
    answer: PoolView { 200 => "The pool." },
    errors: [NotFound],
}

operation! {
    /// Set how a pool follows the demand
    ///
    /// Replaces all its settings. Machines that offer something else are replaced once their jobs have ended.
    PutPool: PUT "/v1/pools/{pool}" { pool: String },
    access: Admin,
    tag: "cluster",
    body: PoolSettingsView,
    answer: PoolReply { 200 => "The pool has these settings." },
}

operation! {
    /// Remove a pool's settings
    ///
    /// Refused while the pool has machines. Set `min` and `max` to 0 first.
    RemovePool: DELETE "/v1/pools/{pool}" { pool: String },
    access: Admin,
    tag: "cluster",
    query: { force: bool = flag("True to give up on the machines that the provider has yet to delete.") },
    answer: PoolReply { 200 => "The pool no longer follows the demand." },
    errors: [NotFound],
}

//! Declares the operations for the copies of logs, artifacts and caches.

use crate::declaration::operation;
use crate::dto::{LostOutputView, NodeStorageView, StorageView};

operation! {
    /// Count the stored blobs, and those that lack copies
    GetStorage: GET "/v1/storage",
    access: Read,
    tag: "cluster",
    about_health: true,
    answer: StorageView { 200 => "The counts." },
}

operation! {
    /// Count the logs, artifacts and caches that would be lost with a node
    GetNodeStorage: GET "/v1/storage/nodes/{node}" { node: String },
    access: Read,
    tag: "cluster",
    answer: NodeStorageView { 200 => "The counts." },
    errors: [NotFound],
}

operation! {
    /// List the logs, artifacts and caches of which no member has a copy
    GetLostOutput: GET "/v1/storage/lost",
    access: Read,
    tag: "cluster",
    answer: LostOutputView { 200 => "What is lost." },
    errors: [Unavailable],
}

operation! {
    /// Forget the logs, artifacts and caches of which no member has a copy
    ///
    /// Their runs are kept, unless no member has those either. Data on a lost node is not forgotten until that node is removed.
    ForgetLostOutput: DELETE "/v1/storage/lost",
    access: Admin,
    tag: "cluster",
    answer: LostOutputView { 200 => "What was lost just before it was forgotten." },
}

//! The table of all API operations. The router finds handlers with it, and it is served as OpenAPI 3.1.
//!
//! Must not depend on what handlers do.

mod artifacts;
mod cluster;
mod document;
mod events;
mod find;
mod jobs;
mod logs;
mod notifications;
mod operation;
mod parameters;
mod queue;
mod repos;
mod runs;
mod schemas;
mod settings;

use std::sync::LazyLock;

use bytes::Bytes;

pub(super) use find::{Captured, FindError, find};
pub(super) use operation::{Access, Open, Operation};

const OPERATIONS: [&[Operation]; 10] = [
    cluster::OPERATIONS,
    repos::OPERATIONS,
    settings::OPERATIONS,
    runs::OPERATIONS,
    jobs::OPERATIONS,
    queue::OPERATIONS,
    logs::OPERATIONS,
    artifacts::OPERATIONS,
    events::OPERATIONS,
    notifications::OPERATIONS,
];

static DOCUMENT: LazyLock<Bytes> = LazyLock::new(|| document::write().to_string().into());

/// The API description as JSON.
pub(super) fn document() -> Bytes {
    DOCUMENT.clone()
}

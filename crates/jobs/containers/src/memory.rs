//! The memory of an attempt's containers, taken together (docs/adr/0071).

use domain::{AttemptId, Resources};
use futures::future::BoxFuture;
use futures::stream::BoxStream;

use super::Error;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MemoryReading {
    /// What the attempt uses, without cached files.
    pub bytes: u64,
    /// The kernel has killed one of its processes since the last reading, although it has never reached its own limit.
    /// So the machine, or a control group above the attempt, has run out of memory. False if the node cannot see that.
    pub was_killed_below_limit: bool,
}

pub trait MemoryEngine: Send + Sync {
    /// Makes the containers that the attempt starts from now on draw on one limit. The CPUs of `size` are their
    /// common weight.
    ///
    /// # Errors
    /// Returns [`Error::Refused`] or [`Error::Machine`] if the engine cannot change its machine's control groups.
    /// Each container then has only its own limit.
    fn create_group(&self, attempt: AttemptId, size: Resources) -> BoxFuture<'_, Result<(), Error>>;

    /// If the attempt has a group, stops its containers and removes the group.
    fn remove_group(&self, attempt: AttemptId) -> BoxFuture<'_, Result<(), Error>>;

    /// Reports again and again what the attempt uses. The stream never ends.
    fn measure(&self, attempt: AttemptId, may_have_sidecars: bool) -> BoxStream<'_, MemoryReading>;
}

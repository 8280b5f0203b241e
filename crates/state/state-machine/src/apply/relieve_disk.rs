//! The steps by which a peer makes its copies fit on its disk (docs/adr/0076).

use domain::limits::DAY_MILLIS;
use domain::{CacheId, NodeId, Reply, not_found, wrong_state};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult, ExpireHistory};
use crate::Authority;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RelieveDisk {
    pub node: NodeId,
    pub step: ReliefStep,
}

/// The variant order is part of the stored format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReliefStep {
    Warn,
    EvictCaches(Vec<CacheId>),
    /// Only earlier releases propose this. Refused unless the warning has stood for a day.
    ShortenHistory(ExpireHistory),
    End,
    /// See [`domain::DiskPressure::days_left`].
    Forecast(Option<u16>),
}

impl ApplyCommand for RelieveDisk {
    fn authority(&self) -> Authority {
        Authority::Node(self.node)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        if !context.state.is_peer(self.node) {
            return Err(not_found("peer", self.node));
        }
        let now = context.state.now;
        let mut pressure = context.state.disk_pressure.get(&self.node).copied().unwrap_or_default();
        match &self.step {
            ReliefStep::Warn => pressure.since = pressure.since.or(Some(now)),
            ReliefStep::EvictCaches(caches) => caches.iter().for_each(|id| context.remove_cache(id)),
            ReliefStep::ShortenHistory(removal) => {
                let deadline = pressure.since.map(|since| since.plus_millis(DAY_MILLIS));
                if !deadline.is_some_and(|deadline| context.state.has_passed(deadline, now)) {
                    let node = format!("node {}", self.node);
                    return Err(wrong_state(node, "not under lasting pressure", "shortening history"));
                }
                removal.apply(context)?;
                pressure.shortened_at = Some(now);
            }
            ReliefStep::End => pressure.since = None,
            ReliefStep::Forecast(days) => *pressure.days_left = *days,
        }
        context.state.disk_pressure.insert(self.node, pressure);
        Ok(Reply::Done)
    }
}

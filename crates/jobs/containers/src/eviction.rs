//! Decides which of the images and volumes that a node created are removed next.

use std::collections::BTreeSet;

pub use safe_fs::space::{Budget, DiskSpace, Reason};

/// Returns what one side's `own` bytes count for in a budget of `limit`, beside the `other` side's. Mirrors are one side,
/// and images and volumes the other. Neither can push the other below half of the budget.
#[must_use]
pub fn shared_usage(own: u64, other: u64, limit: u64) -> u64 {
    own.saturating_add(other.min(limit / 2))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Image,
    /// Tool caches are volumes, too.
    Volume,
}

impl Kind {
    pub const ALL: [Self; 2] = [Self::Image, Self::Volume];

    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Image => "image",
            Self::Volume => "volume",
        }
    }
}

/// An image or volume that was removed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Eviction {
    pub kind: Kind,
    /// The volume's or image's name. An image without a name is identified by its id.
    pub name: String,
    pub bytes: u64,
    pub reason: Reason,
}

/// What one pass of eviction must keep, and where it reports.
#[derive(Clone, Copy)]
pub struct EvictionPass<'a> {
    pub needed_images: &'a [String],
    /// These named volumes of workflows stay, and do not count towards the budget.
    pub keeps_volumes: &'a (dyn Fn(domain::RepoId, domain::VolumeSet) -> bool + Sync),
    /// These count towards the same budget.
    pub mirror_bytes: u64,
    pub removed: &'a (dyn Fn(Eviction) + Sync),
    /// Gets the failures after which the pass goes on.
    pub tasks: &'a common::tasks::TaskBoard,
}

/// The disk usage of a node's images and volumes, and their budget, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Usage {
    pub bytes: u64,
    pub budget: u64,
}

/// An image or volume that this node created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Item {
    pub(crate) kind: Kind,
    /// The id of an image, or the name of a volume.
    pub(crate) id: String,
    pub(crate) bytes: u64,
    /// The last use, in microseconds since 1970.
    pub(crate) used: u64,
}

/// Returns the items last used before `time`, least recently used first. Those with `spent` ids precede all others.
pub(crate) fn candidates(mut items: Vec<Item>, time: u64, spent: &BTreeSet<String>) -> Vec<Item> {
    items.retain(|item| item.used < time);
    items.sort_by_key(|item| (!spent.contains(&item.id), item.used));
    items
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn side_with_more_than_half_of_the_budget_gives_way() {
        let gives_way = |own, other| shared_usage(own, other, 100) > 100;
        assert!(!gives_way(90, 10) && !gives_way(50, 500));
        assert!(gives_way(91, 10) && gives_way(51, 500));
    }

    #[test]
    fn spent_and_least_recently_used_go_first_and_recently_used_stays() {
        let item = |kind, used: u64| Item { kind, id: used.to_string(), bytes: 1, used };
        let all =
            vec![item(Kind::Image, 3), item(Kind::Image, 5), item(Kind::Volume, 1), item(Kind::Image, 2)];
        let spent = BTreeSet::from(["3".to_owned(), "5".to_owned()]);
        let order: Vec<_> = candidates(all, 5, &spent).into_iter().map(|item| item.used).collect();
        assert_eq!(order, [3, 1, 2]);
    }
}

//! Decides when a peer's disk is too small for its copies, and what gives way (docs/adr/0076).

use std::collections::VecDeque;

use domain::limits::DAY_MILLIS;
use domain::{CacheId, CopyLocation, NodeId, Timestamp};

use crate::ClusterState;

/// What jobs use for less time than this is no pressure.
const BRIEF_MILLIS: u64 = 10 * 60 * 1000;
/// The most space within this time is what a disk has without the files of running jobs.
const WINDOW_MILLIS: u64 = DAY_MILLIS / 2;
/// A week has as many idle days as any other.
const WATCHED_MILLIS: u64 = 7 * DAY_MILLIS;
/// A week's average would notice faster growth too late.
const LATELY_MILLIS: u64 = 2 * DAY_MILLIS;
/// Health warns this many days before a disk is full.
const WARNING_DAYS: u64 = 10;
/// Bounds the size of one command.
const MAX_EVICTIONS: usize = 64;

/// A peer's samples of a number of bytes on its disk, oldest first.
#[derive(Debug, Default)]
pub struct DiskSamples(VecDeque<(Timestamp, u64)>);

impl DiskSamples {
    pub fn add(&mut self, now: Timestamp, bytes: u64) {
        self.0.retain(|(at, _)| *at < now && now.millis_since(*at) <= WATCHED_MILLIS);
        self.0.push_back((now, bytes));
    }

    /// Returns the most bytes of the last minutes. None if the samples do not reach that far back.
    #[must_use]
    pub fn recent(&self) -> Option<u64> {
        let (now, _) = self.0.back()?;
        let first = self.0.iter().rposition(|(at, _)| now.millis_since(*at) >= BRIEF_MILLIS)?;
        self.0.range(first..).map(|(_, bytes)| *bytes).max()
    }

    /// Returns in how many days the bytes run out, if that is soon. Needs the samples of a day.
    #[must_use]
    pub fn days_left(&self) -> Option<u16> {
        [WATCHED_MILLIS, LATELY_MILLIS]
            .into_iter()
            .filter_map(|millis| self.days_left_at_pace_of(millis))
            .min()
    }

    fn days_left_at_pace_of(&self, last_millis: u64) -> Option<u16> {
        let (now, _) = self.0.back()?;
        let (start, _) = self.0.iter().find(|(at, _)| now.millis_since(*at) <= last_millis)?;
        let between =
            now.millis_since(*start).checked_sub(WINDOW_MILLIS).filter(|time| *time >= WINDOW_MILLIS)?;
        let first = self.0.iter().filter(|(at, _)| at >= start && at.millis_since(*start) <= WINDOW_MILLIS);
        let last = self.0.iter().filter(|(at, _)| now.millis_since(*at) <= WINDOW_MILLIS);
        let before = first.map(|(_, bytes)| *bytes).max()?;
        let left = last.map(|(_, bytes)| *bytes).max()?;

        let used_per_day =
            u128::from(before.saturating_sub(left)) * u128::from(DAY_MILLIS) / u128::from(between);
        let days = u128::from(left).checked_div(used_per_day)?;
        (days <= WARNING_DAYS.into()).then_some(days as u16)
    }
}

impl ClusterState {
    #[must_use]
    pub fn is_under_pressure(&self, node: NodeId) -> bool {
        self.disk_pressure.get(&node).is_some_and(|pressure| pressure.since.is_some())
    }

    /// Returns the least recently used caches that take `bytes` on a node, or some of them.
    #[must_use]
    pub fn caches_to_evict(&self, node: NodeId, mut bytes: u64) -> Vec<CacheId> {
        let mut caches = Vec::from_iter(self.caches.iter());
        caches.retain(|(_, cache)| self.copy_locations(&cache.digest).contains(&CopyLocation::Node(node)));
        caches.sort_by_key(|(_, cache)| cache.used_at);

        let mut chosen = Vec::new();
        for (id, cache) in caches.into_iter().filter(|(_, cache)| cache.size > 0).take(MAX_EVICTIONS) {
            if bytes == 0 {
                break;
            }
            bytes = bytes.saturating_sub(cache.size);
            chosen.push(id.clone());
        }
        chosen
    }
}

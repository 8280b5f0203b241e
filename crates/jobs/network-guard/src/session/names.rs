//! Remembers which names have resolved to which addresses.
//!
//! An answer does not expire, because programs keep addresses for longer than they should.

use std::net::IpAddr;
use std::num::NonZeroUsize;
use std::time::{Duration, Instant};

use lru::LruCache;

const MAX_ADDRESSES: NonZeroUsize = NonZeroUsize::new(2048).unwrap();
const MAX_NAMES_OF_ADDRESS: usize = 32;
/// How soon a connection must follow an answer that may have been for somebody else.
const RECENT: Duration = Duration::from_secs(2);

/// Has the names of each address with the time of their last answer, the latest first.
pub(crate) struct Names(LruCache<IpAddr, Vec<(String, Instant)>>);

impl Default for Names {
    fn default() -> Self {
        Self(LruCache::new(MAX_ADDRESSES))
    }
}

impl Names {
    pub(crate) fn add(&mut self, name: &str, address: IpAddr, now: Instant) {
        let names = self.0.get_or_insert_mut(address, Vec::new);
        names.retain(|(known, _)| known != name);
        names.insert(0, (name.to_owned(), now));
        names.truncate(MAX_NAMES_OF_ADDRESS);
    }

    pub(super) fn get(&self, address: IpAddr) -> impl Iterator<Item = &str> {
        self.0.peek(&address).into_iter().flatten().map(|(name, _)| name.as_str())
    }

    /// Lists the names that have just resolved to the address, the latest first.
    pub(super) fn recent(&self, address: IpAddr, now: Instant) -> impl Iterator<Item = &str> {
        let all = self.0.peek(&address).into_iter().flatten();
        all.filter(move |(_, at)| now.duration_since(*at) < RECENT).map(|(name, _)| name.as_str())
    }

    /// Lists all answers, the oldest first.
    pub(super) fn all(&self) -> Vec<(String, IpAddr)> {
        let by_address = self.0.iter().rev();
        by_address
            .flat_map(|(address, names)| names.iter().rev().map(|(name, _)| (name.clone(), *address)))
            .collect()
    }
}

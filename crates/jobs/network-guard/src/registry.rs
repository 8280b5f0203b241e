//! The attempts that the guard watches, by their bridges.

use std::collections::HashMap;
use std::net::IpAddr;
use std::num::NonZeroUsize;
use std::sync::Arc;

use domain::{AttemptId, RecordGap};
use lru::LruCache;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use crate::session::Session;
use crate::wire::dns::Resolver;

/// How many lookups and connections to the proxy one job may have open. Each takes up to two of the node's files.
pub(crate) const MAX_INTERCEPTED: usize = 512;
const MAX_PROXIED_NAMES: NonZeroUsize = NonZeroUsize::new(256).unwrap();

pub(crate) struct Watched {
    pub(crate) attempt: AttemptId,
    pub(crate) session: Mutex<Session>,
    pub(crate) intercepted: Arc<Semaphore>,
    /// The private address of each name that the job has lately asked the proxy for, if it has one.
    pub(crate) private_addresses: Mutex<LruCache<String, Option<IpAddr>>>,
    pub(crate) ended: CancellationToken,
}

impl Watched {
    pub(crate) fn new(attempt: AttemptId, session: Session) -> Self {
        Self {
            attempt,
            session: Mutex::new(session),
            intercepted: Arc::new(Semaphore::new(MAX_INTERCEPTED)),
            private_addresses: Mutex::new(LruCache::new(MAX_PROXIED_NAMES)),
            ended: CancellationToken::new(),
        }
    }
}

#[derive(Default)]
pub(crate) struct Registry {
    /// By the bridge's name.
    pub(crate) attempts: HashMap<String, Arc<Watched>>,
    pub(crate) resolver: Arc<Resolver>,
    /// How often this process has found the firewall without the rules that close restricted bridges.
    pub(crate) rule_losses: u64,
    /// That count when the latest attempt on each bridge began. One that began before this process has no entry.
    pub(crate) known_losses: HashMap<String, u64>,
}

pub(crate) type SharedRegistry = Arc<Mutex<Registry>>;

impl Registry {
    pub(crate) fn find(&self, attempt: AttemptId) -> Option<Arc<Watched>> {
        self.attempts.values().find(|one| one.attempt == attempt).cloned()
    }

    pub(crate) fn has_restricted(&self) -> bool {
        self.attempts.values().any(|one| one.session.lock().is_restricted())
    }

    pub(crate) fn add_gap(&self, gap: RecordGap) {
        self.attempts.values().for_each(|one| one.session.lock().add_gap(gap));
    }

    pub(crate) fn set_resolver(&mut self, resolver: Resolver) {
        self.resolver = Arc::new(resolver);
        self.attempts.values().for_each(|one| one.session.lock().resolver = Arc::clone(&self.resolver));
    }
}

//! The limits on connections, in total and for each address.
//!
//! Anyone can open a connection and send slowly. So at a limit, the connections that have long been waiting for their
//! clients make room.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::config;

/// How long a client may take for a request while others find no room.
pub const PATIENCE: Duration = Duration::from_secs(1);
/// A search for slow clients looks at every connection, so a flood of new ones must not start one each.
pub const SEARCH_INTERVAL: Duration = Duration::from_millis(20);

pub struct ConnectionCounts {
    max_total: usize,
    max_per_address: usize,
    open: Mutex<OpenConnections>,
}

#[derive(Default)]
struct OpenConnections {
    total: usize,
    by_address: HashMap<IpAddr, usize>,
    /// The connections that may still be ended, by their number.
    clients: HashMap<u64, Arc<Client>>,
    next_number: u64,
    next_search: Option<Instant>,
}

/// What the limits know of one connection.
pub struct Client {
    address: IpAddr,
    progress: Mutex<Progress>,
    pub evicted: CancellationToken,
}

struct Progress {
    /// The requests that have arrived whole, and whose answers have not ended.
    answering: usize,
    /// When the connection was opened, or its last answer ended.
    waits_since: Instant,
}

/// A guard that counts towards the connection limits until it is dropped.
pub struct ConnectionSlot {
    counts: Arc<ConnectionCounts>,
    pub client: Arc<Client>,
    /// None for a further request on a connection.
    number: Option<u64>,
}

/// A guard that keeps its connection from being ended to make room.
pub struct Answering(Arc<Client>);

impl ConnectionCounts {
    pub fn new(limits: &config::Http) -> Self {
        Self {
            max_total: limits.max_connections,
            max_per_address: limits.max_connections_per_address,
            open: Mutex::default(),
        }
    }

    pub fn try_reserve(self: &Arc<Self>, address: IpAddr) -> Option<ConnectionSlot> {
        let mut open = self.open.lock();
        let now = Instant::now();
        // An evicted connection frees its slot a moment later, so the new one exceeds the limit until then.
        let has_room = if open.count_of(address) >= self.max_per_address {
            open.evict_slow(now, |client| client.address == address)
        } else {
            open.total < self.max_total || open.evict_slow(now, |_| true)
        };
        if !has_room {
            return None;
        }
        let progress = Mutex::new(Progress { answering: 0, waits_since: now });
        let client = Arc::new(Client { address, progress, evicted: CancellationToken::new() });
        let number = open.next_number;
        open.next_number += 1;
        open.clients.insert(number, Arc::clone(&client));
        open.add(address);
        Some(ConnectionSlot { counts: self.clone(), client, number: Some(number) })
    }
}

impl OpenConnections {
    fn count_of(&self, address: IpAddr) -> usize {
        self.by_address.get(&address).copied().unwrap_or_default()
    }

    fn add(&mut self, address: IpAddr) {
        self.total += 1;
        *self.by_address.entry(address).or_default() += 1;
    }

    /// Ends the matching connections that have waited too long for their clients. Returns whether there was one.
    fn evict_slow(&mut self, now: Instant, matches: impl Fn(&Client) -> bool) -> bool {
        if self.next_search.is_some_and(|next| now < next) {
            return false;
        }
        self.next_search = Some(now + SEARCH_INTERVAL);
        let slow = self.clients.extract_if(|_, client| matches(client) && client.is_slow(now));
        let count = slow.map(|(_, client)| client.evicted.cancel()).count();
        metrics::counter!(crate::telemetry::HTTP_REFUSED).increment(count as u64);
        count > 0
    }
}

impl Client {
    pub fn begin_answer(self: &Arc<Self>) -> Answering {
        self.progress.lock().answering += 1;
        Answering(Arc::clone(self))
    }

    fn is_slow(&self, now: Instant) -> bool {
        let progress = self.progress.lock();
        progress.answering == 0 && now.saturating_duration_since(progress.waits_since) >= PATIENCE
    }
}

impl Drop for Answering {
    fn drop(&mut self) {
        let mut progress = self.0.progress.lock();
        progress.answering -= 1;
        progress.waits_since = Instant::now();
    }
}

impl ConnectionSlot {
    /// Reserves one more slot for the same address.
    pub(super) fn try_reserve_another(&self) -> Option<Self> {
        let mut open = self.counts.open.lock();
        let address = self.client.address;
        if open.total >= self.counts.max_total || open.count_of(address) >= self.counts.max_per_address {
            return None;
        }
        open.add(address);
        Some(Self { counts: Arc::clone(&self.counts), client: Arc::clone(&self.client), number: None })
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut open = self.counts.open.lock();
        let address = self.client.address;
        open.total -= 1;
        if let Some(number) = self.number {
            open.clients.remove(&number);
        }
        if let Some(count) = open.by_address.get_mut(&address) {
            *count -= 1;
            if *count == 0 {
                open.by_address.remove(&address);
            }
        }
    }
}

//! Collects the first bytes of a TCP connection, until they say which server the client wants.

use std::net::SocketAddr;
use std::num::NonZeroUsize;

use etherparse::TcpSlice;
use lru::LruCache;

use crate::wire::greeting::{Greeting, MAX_GREETING_BYTES};

const MAX_OPENINGS: NonZeroUsize = NonZeroUsize::new(1024).unwrap();

/// The connections of one job that have not sent their greeting yet, by client and server.
pub(super) type Openings<T> = LruCache<(SocketAddr, SocketAddr), T>;

pub(super) fn openings<T>() -> Openings<T> {
    LruCache::new(MAX_OPENINGS)
}

pub(super) struct Opening {
    /// The sequence number of the client's first byte.
    start: u32,
    /// What the client has acknowledged at the end of the handshake.
    first_acknowledgment: Option<u32>,
    bytes: Vec<u8>,
}

impl Opening {
    pub(super) fn new(syn: &TcpSlice<'_>) -> Self {
        Self { start: syn.sequence_number().wrapping_add(1), first_acknowledgment: None, bytes: Vec::new() }
    }

    pub(super) fn began_with(&self, syn: &TcpSlice<'_>) -> bool {
        self.start == syn.sequence_number().wrapping_add(1)
    }

    /// Returns None for data that comes before its turn, which the client will have to send again.
    pub(super) fn add(&mut self, tcp: &TcpSlice<'_>) -> Option<Greeting> {
        if !tcp.payload().is_empty() {
            let offset = tcp.sequence_number().wrapping_add(tcp.syn().into()).wrapping_sub(self.start);
            let known = self.bytes.len().checked_sub(offset as usize)?;
            let room = MAX_GREETING_BYTES - self.bytes.len();
            self.bytes.extend(tcp.payload().iter().skip(known).take(room));
        }
        let acknowledged = tcp.acknowledgment_number();
        // Servers of TLS and HTTP wait for the whole greeting.
        let has_server_spoken =
            tcp.ack() && *self.first_acknowledgment.get_or_insert(acknowledged) != acknowledged;
        Some(match Greeting::parse(&self.bytes) {
            Greeting::Incomplete if has_server_spoken || tcp.rst() => Greeting::Unnamed,
            greeting => greeting,
        })
    }
}

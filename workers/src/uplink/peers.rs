//! Chooses among the peers, and opens links to them.

use std::collections::BTreeMap;
use std::future::ready;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::io;
use std::path::Path;
use std::time::Duration;

use common::tasks::Task;
use futures::stream::{FuturesUnordered, StreamExt as _};
use raft_store::Standing;
use raft_store::disk::{LocalDisk, atomic_file};
use raft_store::replica::Replica as _;
use transport::{Link, Protocol};

use super::Uplink;
use super::patience::DEFAULT_PATIENCE;
use crate::protocol::{LinkRefusal, Opening, Purpose, receive, send};

impl From<io::Error> for LinkRefusal {
    fn from(error: io::Error) -> Self {
        let is_closed = error.kind() == io::ErrorKind::UnexpectedEof;
        Self::Unavailable(if is_closed {
            "the peer has closed the link".to_owned()
        } else {
            error.to_string()
        })
    }
}

/// Blocking.
pub(super) fn read_addresses(path: &Path) -> Vec<String> {
    std::fs::read_to_string(path).unwrap_or_default().lines().map(str::to_owned).collect()
}

impl Uplink {
    /// Returns the addresses of all peers, best first. Each worker has its own order, so they spread evenly, and only
    /// the workers of a failed peer move.
    #[must_use]
    pub fn ranked_peers(&self) -> Vec<String> {
        let state = self.state();
        let known = state.peers().map(|(_, peer)| (&peer.cluster_addr, (false, peer.lost, peer.drains())));
        let saved = self.saved_peers.lock().clone();
        let others = saved.iter().chain(&self.seeds).map(|addr| (addr, (true, false, false)));
        let all = BTreeMap::from_iter(others.chain(known));
        let mut ranked = Vec::from_iter(all);
        ranked.sort_by_key(|(addr, flaws)| {
            (*flaws, BuildHasherDefault::<DefaultHasher>::new().hash_one((self.id, addr)))
        });
        ranked.into_iter().map(|(addr, _)| addr.clone()).collect()
    }

    /// Lets a restarted worker find the cluster even if the peers of its token are gone.
    pub(super) async fn save_peers(&self) {
        let path = self.peers_file.clone();
        let text =
            String::from_iter(self.state().peers().map(|(_, peer)| format!("{}\n", peer.cluster_addr)));
        let saved = traced::blocking(move || match std::fs::read_to_string(&path) {
            Ok(old) if old == text || text.is_empty() => Ok(()),
            _ => atomic_file::write(&LocalDisk, &path, text.as_bytes()),
        });
        let saved = saved.await;
        // A worker that is still starting has no board yet. It saves the addresses again a minute later.
        if let Some(local) = self.local.get() {
            local.tasks.record(Task::PeerAddresses, &saved);
        }
    }

    /// `troupe join` adds the addresses of a new token to the file, also while this worker runs.
    pub(super) async fn reload_peers(&self) {
        let path = self.peers_file.clone();
        if let Ok(addresses) = traced::blocking(move || io::Result::Ok(read_addresses(&path))).await {
            *self.saved_peers.lock() = addresses;
        }
    }

    pub(super) async fn open_at(
        &self,
        addr: &str,
        purpose: &Purpose,
        timeout: Duration,
    ) -> Result<Link, LinkRefusal> {
        let opening = Box::pin(async {
            let mut link =
                self.dialer.dial(addr, Protocol::Worker, None, timeout).await.map_err(io::Error::other)?;
            send(&mut link.stream, &Opening { purpose: purpose.clone(), boot: self.boot.into() }).await?;
            let answer: Result<(), LinkRefusal> = receive(&mut link.stream, codec::MAX_BYTES).await?;
            if matches!(answer, Err(LinkRefusal::Copy { .. })) {
                // The answer stands, even if the peer cannot show this copy in its health.
                drop(send(&mut link.stream, &()).await);
            }
            answer.map(|()| link)
        });
        tokio::time::timeout(timeout, opening).await.map_err(io::Error::from)?
    }

    /// Asks these peers about this worker's identity. Disturbs no session.
    pub async fn standing(&self, peers: &[String]) -> Standing {
        let answers = peers.iter().map(|addr| self.open_at(addr, &Purpose::Blobs, DEFAULT_PATIENCE));
        let mut answers = FuturesUnordered::from_iter(answers)
            .filter(|answer| ready(!matches!(answer, Err(LinkRefusal::Unavailable(_)))));
        match answers.next().await {
            Some(Ok(_)) => Standing::Member,
            Some(Err(LinkRefusal::Removed)) => Standing::Removed,
            Some(Err(LinkRefusal::Copy { .. })) => Standing::Copy,
            Some(Err(_)) | None => Standing::NoAnswer,
        }
    }

    /// Opens a link to this worker's own peer, or else to any other.
    pub async fn open(&self, purpose: &Purpose) -> io::Result<Link> {
        let state = self.state();
        let mut peers = self.ranked_peers();
        let mut failures = Vec::new();
        let own = state.peer_of(self.id).and_then(|peer| state.nodes.get(&peer));
        peers.sort_by_key(|addr| own.is_none_or(|own| own.cluster_addr != *addr));
        for addr in peers {
            match self.open_at(&addr, purpose, DEFAULT_PATIENCE).await {
                Ok(link) => return Ok(link),
                Err(LinkRefusal::Unavailable(why)) => failures.push(format!("{addr}: {why}")),
                Err(why) => return Err(io::Error::new(io::ErrorKind::PermissionDenied, why)),
            }
        }
        Err(io::Error::other(failures.join("; ")))
    }
}

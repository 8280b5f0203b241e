//! Chooses among the peers, and opens links to them.

use std::collections::BTreeMap;
use std::future::ready;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::io;
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt as _};
use raft_store::disk::{LocalDisk, atomic_file};
use raft_store::replica::Replica as _;
use transport::{Link, Protocol};

use super::Uplink;
use super::patience::DEFAULT_PATIENCE;
use crate::protocol::{LinkRefusal, Purpose, receive, send};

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

impl Uplink {
    /// Returns the addresses of all peers, best first. Each worker has its own order, so they spread evenly, and only
    /// the workers of a failed peer move.
    pub(super) fn ranked_peers(&self) -> Vec<String> {
        let state = self.state();
        let known = state.peers().map(|(_, peer)| (&peer.cluster_addr, (false, peer.lost, peer.drains())));
        let all =
            BTreeMap::from_iter(self.seeds.iter().map(|addr| (addr, (true, false, false))).chain(known));
        let mut ranked = Vec::from_iter(all);
        ranked.sort_by_key(|(addr, flaws)| {
            (*flaws, BuildHasherDefault::<DefaultHasher>::new().hash_one((self.id, addr)))
        });
        ranked.into_iter().map(|(addr, _)| addr.clone()).collect()
    }

    /// Lets a restarted worker find the cluster even if the peers of its token are gone.
    pub(super) async fn save_peers(&self) {
        let (path, text) = (
            self.peers_file.clone(),
            String::from_iter(self.state().peers().map(|(_, peer)| format!("{}\n", peer.cluster_addr))),
        );
        let saved = storage::traced::blocking(move || match std::fs::read_to_string(&path) {
            Ok(old) if old == text || text.is_empty() => Ok(()),
            _ => atomic_file::write(&LocalDisk, &path, text.as_bytes()),
        });
        if let Err(error) = saved.await {
            tracing::warn!(%error, "cannot save the addresses of the peers");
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
            send(&mut link.stream, purpose).await?;
            receive::<Result<(), _>>(&mut link.stream, codec::MAX_BYTES).await?.map(|()| link)
        });
        tokio::time::timeout(timeout, opening).await.map_err(io::Error::from)?
    }

    /// Returns whether a peer says that this worker was removed. Disturbs no session.
    pub async fn is_removed(&self) -> bool {
        let peers = self.ranked_peers();
        let answers = peers.iter().map(|addr| self.open_at(addr, &Purpose::Blobs, DEFAULT_PATIENCE));
        let mut answers = FuturesUnordered::from_iter(answers)
            .filter(|answer| ready(!matches!(answer, Err(LinkRefusal::Unavailable(_)))));
        answers.next().await.is_some_and(|answer| answer.is_err())
    }

    /// Opens a link to this worker's own peer, or else to any other.
    pub async fn open(&self, purpose: &Purpose) -> io::Result<Link> {
        let (state, mut peers, mut failures) = (self.state(), self.ranked_peers(), Vec::new());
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

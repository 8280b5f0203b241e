//! Forms a new cluster. When exactly the expected number of new nodes see each other, the one with the lowest
//! id initialises Raft with all of them. The leader then commits the id of the cluster and its first token.
//!
//! Nothing happens when there are too few or too many nodes, or when one of them already belongs to a
//! cluster.
//!
//! A node is *new* until its Raft is initialised. It finds the others by sending a *probe*, a question about
//! who they are and whom they see, to its *seeds*: the addresses in its configuration. The nodes that form
//! the cluster are its *founders*.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use domain::{CaMark, ClusterId, Reply, TokenId};
use openraft::errors::{InitializeError, RaftError};
use rand::Rng;
use sha2::{Digest, Sha256};
use state_machine::Command;
use tokio::sync::watch;

use crate::connection::Connector;
use crate::disk::{self, Disk, SharedDisk, atomic_file};
use crate::markers;
use crate::planted::{self, Bug};
use crate::random::Random;
use crate::state_machine::RaftHandle;
use crate::store::{Store, WeakStore, upgrade};
use crate::types::{NodeAddress, TypeConfig};
use crate::wire::{self, Probe, Request, Response};
use clock::SharedClock;

const PROBE_INTERVAL: Duration = Duration::from_millis(200);

/// The name of the file in the first leader's data directory that receives the initial admin token.
pub const TOKEN_FILE: &str = "admin-token";

/// What a node needs to form a cluster with its seeds.
pub(crate) struct Bootstrap {
    pub store: WeakStore,
    pub raft: RaftHandle,
    pub connector: Connector,
    /// What this node says about itself when it is probed.
    pub me: Probe,
    pub clock: SharedClock,
    pub disk: SharedDisk,
    /// The ids of the new nodes that this node can reach. The server includes them in its probe replies.
    pub visible_nodes: watch::Sender<Vec<u64>>,
    /// The last complete set of founding nodes that this node has seen. It is saved to disk before it is
    /// reported, because the other nodes may form the cluster as soon as they learn of it.
    pub founders: watch::Sender<Vec<u64>>,
    pub seeds: Vec<String>,
    pub data_dir: PathBuf,
}

/// Forms a cluster with the seeds if this node is new. Returns once the cluster has an id.
pub(crate) async fn run(bootstrap: Bootstrap) {
    // A node that joined with a token must not form a cluster. It waits for the leader to contact it.
    let has_joined_with_token = bootstrap.connector.joined.0.is_some();

    let mut errors = LastError::default();

    // An error means that Raft has stopped, which also ends the loop.
    while !bootstrap.raft.is_initialized().await.unwrap_or(true) {
        if has_joined_with_token {
            tokio::time::sleep(PROBE_INTERVAL).await;
            continue;
        }

        match bootstrap.find_founding_members(&mut errors).await {
            Some(members) => {
                let has_lowest_id = members.keys().next() == Some(&bootstrap.me.node);
                if has_lowest_id && let Err(error) = bootstrap.initialize(members).await {
                    tracing::error!(%error, "failed to initialise the cluster");
                }
            }
            None => {
                tracing::debug!(expect = bootstrap.me.expect, "waiting for the other nodes of a new cluster")
            }
        }
        tokio::time::sleep(PROBE_INTERVAL).await;
    }

    bootstrap.mark_data_dir_as_member().await;
    if !has_joined_with_token {
        bootstrap.commit_cluster_id().await;
    }
}

impl Bootstrap {
    /// Probes the seeds. Returns the new cluster's members if exactly the expected number answer, all are
    /// new, and all see the same set of nodes.
    async fn find_founding_members(&self, errors: &mut LastError) -> Option<BTreeMap<u64, NodeAddress>> {
        let NewNodes { found, views } = self.probe_seeds(errors).await?;
        let ids: Vec<u64> = found.keys().copied().collect();
        let is_complete = ids.len() as u64 == self.me.expect;

        if is_complete && *self.founders.borrow() != ids {
            if let Err(error) = self.save_founders(ids.clone()).await {
                errors.log_once(format!("cannot write in {}: {error}", self.data_dir.display()));
                return None;
            }
            self.founders.send_replace(ids.clone());
        }
        self.visible_nodes.send_replace(ids.clone());

        if ids.len() as u64 > self.me.expect {
            errors.log_once(format!(
                "found {} new nodes, but cluster.bootstrap_expect is {}: no cluster is formed until the \
                 numbers match",
                ids.len(),
                self.me.expect
            ));
        } else {
            // This round had no error. If the last error comes back, it is logged again.
            *errors = LastError::default();
        }

        let all_agree = is_complete && views.iter().all(|view| *view == ids);
        (planted::is(Bug::BeginWithFewer) || all_agree).then_some(found)
    }

    /// Probes each seed once, and skips those that do not answer. Returns None if an answer shows that this
    /// node must not form a cluster now.
    async fn probe_seeds(&self, errors: &mut LastError) -> Option<NewNodes> {
        let mut found = BTreeMap::from([(self.me.node, address(&self.me))]);
        let mut views = Vec::new();

        for seed in self.seeds.iter().filter(|seed| **seed != self.me.cluster_addr) {
            let probe = match self.probe(seed).await {
                Ok(probe) => probe,
                // The seed refused this node's identity. Do not form a cluster until an operator fixes that.
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                    errors.log_once(format!("cannot form a cluster: {error}"));
                    return None;
                }
                Err(error) => {
                    tracing::debug!(seed, %error, "cannot reach seed");
                    continue;
                }
            };

            // The seed is this node itself, under a different address.
            if (probe.node, &probe.name) == (self.me.node, &self.me.name) {
                continue;
            }

            if probe.initialized && self.founders.borrow().contains(&probe.node) {
                // The seed has already formed a cluster that includes this node, and will contact it soon.
                return None;
            }
            if probe.initialized {
                errors.log_once(format!(
                    "{seed} already belongs to a cluster, and this node is new\n\
                     hint: if it was a member before, run `troupe cluster remove {name}`\n\
                     hint: create a join token with `troupe token create {name} --right join`\n\
                     hint: move this node's certificate and key away, then run `troupe node --join TOKEN` here",
                    name = self.me.name
                ));
                return None;
            }

            if probe.expect != self.me.expect {
                errors.log_once(format!(
                    "{} at {seed} expects {} nodes for a new cluster, this node expects {}: \
                     cluster.bootstrap_expect must be the same on all",
                    probe.name, probe.expect, self.me.expect
                ));
                return None;
            }

            let same_id = found.insert(probe.node, address(&probe));
            if let Some(duplicate) = same_id.filter(|other| other.name != probe.name) {
                errors.log_once(format!(
                    "{duplicate} and {} at {seed} have the same node id: a data directory was copied; empty one \
                     of the two",
                    probe.name
                ));
                return None;
            }
            views.push(probe.visible_nodes);
        }

        Some(NewNodes { found, views })
    }

    async fn save_founders(&self, ids: Vec<u64>) -> io::Result<()> {
        let disk = Arc::clone(&self.disk);
        let data_dir = self.data_dir.clone();
        disk::blocking(&*self.disk, move || markers::save_founders(&*disk, &data_dir, &ids)).await
    }

    /// Marks the data directory as a member's, because other nodes now rely on this node's votes and entries.
    async fn mark_data_dir_as_member(&self) {
        let disk = Arc::clone(&self.disk);
        let data_dir = self.data_dir.clone();
        let mark = move || markers::mark_as_member(&*disk, &data_dir);
        if let Err(error) = disk::blocking(&*self.disk, mark).await {
            tracing::error!(%error, "cannot record membership in {}", self.data_dir.display());
        }
    }

    async fn probe(&self, seed: &str) -> io::Result<Probe> {
        let mut link = self.connector.open(seed, None).await?;
        let ask = async {
            wire::send(&mut link.stream, &Request::Probe).await?;
            wire::receive(&mut link.stream).await
        };

        match tokio::time::timeout(self.connector.connect_timeout, ask).await {
            Ok(Ok(Response::Probe(probe))) => Ok(probe),
            Ok(Ok(other)) => Err(io::Error::other(format!("unexpected response: {other:?}"))),
            Ok(Err(error)) => Err(error),
            Err(_) => Err(io::ErrorKind::TimedOut.into()),
        }
    }

    async fn initialize(
        &self,
        members: BTreeMap<u64, NodeAddress>,
    ) -> Result<(), RaftError<TypeConfig, InitializeError<TypeConfig>>> {
        tracing::info!(members = members.len(), "initialising a new cluster");
        match self.raft.initialize(members).await {
            // Another node has initialised this one in the meantime.
            Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            other => other,
        }
    }

    /// Waits until the cluster has an id, and proposes one whenever this node leads. The admin token is saved
    /// to disk before it is proposed, so that a crash cannot lose a valid token.
    async fn commit_cluster_id(&self) {
        loop {
            let Some(store) = upgrade(&self.store) else { return };
            if store.state().cluster.is_some() {
                return;
            }

            let leads = store.leadership().borrow().is_me;
            if leads {
                match self.try_commit(&store).await {
                    Ok(()) => return,
                    Err(error) => tracing::warn!(%error, "failed to commit the cluster id; retrying"),
                }
            }

            drop(store);
            tokio::time::sleep(PROBE_INTERVAL).await;
        }
    }

    /// Proposes the cluster's id and its first token.
    async fn try_commit(&self, store: &Store) -> io::Result<()> {
        let path = self.data_dir.join(TOKEN_FILE);
        let disk = Arc::clone(&self.disk);
        let task_path = path.clone();
        let mark = self.connector.transport.ca_mark();
        let secret =
            disk::blocking(&*self.disk, move || load_or_create_secret(&*disk, &task_path, mark)).await?;

        let token_hash: [u8; 32] = Sha256::digest(&secret).into();
        let at = self.clock.now();
        let command = Command::from(state_machine::InitCluster {
            cluster: ClusterId::from_parts(at, random_u128()),
            token: TokenId::from_parts(at, random_u128()),
            token_hash,
            old_defaults: None.into(),
        });
        let committed = store.propose(command).await.map_err(io::Error::other)?;

        match committed.reply {
            // Another leader's token was committed first, so the secret in this node's file is useless.
            Reply::Refused(_) if store.state().find_token(&token_hash).is_none() => self.disk.remove(&path),
            _ => {
                tracing::info!(path = %path.display(), "formed a cluster; its admin token is in this file");
                Ok(())
            }
        }
    }
}

/// The result of one round of probes.
struct NewNodes {
    /// The new nodes that have answered, and this node.
    found: BTreeMap<u64, NodeAddress>,
    /// For each answer, the ids of the new nodes that its sender can reach.
    views: Vec<Vec<u64>>,
}

/// Remembers the last logged error, so that every probe round does not repeat it.
#[derive(Debug, Default)]
struct LastError(String);

impl LastError {
    fn log_once(&mut self, why: String) {
        if self.0 != why {
            tracing::error!("{why}");
            self.0 = why;
        }
    }
}

fn address(probe: &Probe) -> NodeAddress {
    NodeAddress { name: probe.name.clone(), cluster_addr: probe.cluster_addr.clone() }
}

fn random_u128() -> u128 {
    u128::from(Random.next_u64()) << 64 | u128::from(Random.next_u64())
}

/// Returns the admin token's secret from the file, or creates the file. An existing secret is reused, because
/// an earlier proposal with it may have been committed.
fn load_or_create_secret(disk: &dyn Disk, path: &std::path::Path, mark: CaMark) -> io::Result<String> {
    match atomic_file::read(disk, path) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).trim().to_owned()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let secret = mark.token_secret(random_u128());
            atomic_file::write(disk, path, format!("{secret}\n").as_bytes())?;
            Ok(secret)
        }
        Err(error) => Err(error),
    }
}

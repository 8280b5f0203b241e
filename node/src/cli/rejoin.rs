//! Decides what a join token means on a machine that has joined before: a repeated command, a new certificate, or a
//! new node.
//!
//! A container runs its command at every start, so a node that may still be a member keeps its identity.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::Arc;

use domain::{BootId, NodeId, NodeName};
use raft_store::disk::LocalDisk;
use raft_store::{JoinError, JoinTicket, JoiningNode, Standing};
use transport::{Dialer, Identity, ca};
use workers::Uplink;

use super::join::{self, Error, file_error, write_atomically};
use super::{output, reseed};
use crate::config::{Config, Role};
use crate::server::{self, Worker};

/// Holds the hash of the token with which the node has joined.
const TOKEN_FILE: &str = "join-token-hash";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Settings {
    /// The configured name and addresses are this machine's.
    Own,
    /// They belong to the machine that this one is a copy of.
    Copied,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TokenUse {
    Repeated,
    New,
    /// The node has joined with a release that kept no record.
    Unknown,
}

pub(super) fn remember_token(data_dir: &Path, ticket: &JoinTicket) -> Result<(), Error> {
    write_atomically(&data_dir.join(TOKEN_FILE), &hex::encode(ticket.hash()), 0o600)
}

/// Repairs or drops an identity that the token's cluster does not accept. `name` is the one that the command asks for.
pub(super) async fn prepare(
    config: &Config,
    ticket: &JoinTicket,
    name: Option<&NodeName>,
) -> Result<Settings, Error> {
    let data = &config.node.data_dir;
    let has_log = data.join("log").exists();
    let has_identity = has_log || join::has_joined(data)? || config.cluster.cert.exists();
    if !has_identity || join::is_pending(data) {
        return Ok(Settings::Own);
    }
    let token = match fs::read_to_string(data.join(TOKEN_FILE)) {
        Ok(hash) if hash == hex::encode(ticket.hash()) => TokenUse::Repeated,
        Err(_) if join::is_admitted(data)? => TokenUse::Unknown,
        _ => TokenUse::New,
    };
    let lock = match server::lock_data_dir(data) {
        Err(server::Error::Locked { .. }) => None,
        locked => Some(locked?),
    };
    let identity = Identity::load(server::certificate_files(config)).ok();
    let is_worker = identity.as_ref().map_or(config.node.role == Role::Worker, Identity::is_worker);
    let is_renamed = token == TokenUse::New && name.is_some_and(|name| name.as_str() != config.node.name);
    let rejoin = Rejoin { config, ticket, token, is_renamed, identity, lock };
    match (has_log, is_worker) {
        (true, _) => Box::pin(rejoin.prepare_peer()).await,
        (false, true) => Box::pin(rejoin.prepare_worker()).await,
        (false, false) => Ok(Settings::Own),
    }
}

struct Rejoin<'a> {
    config: &'a Config,
    ticket: &'a JoinTicket,
    token: TokenUse,
    is_renamed: bool,
    /// None if the certificate cannot be used, for example because it has expired.
    identity: Option<Identity>,
    /// None while the node runs on this machine.
    lock: Option<File>,
}

impl Rejoin<'_> {
    /// A node that runs here must not be taken for a copy of itself.
    fn boot(&self) -> Option<BootId> {
        self.lock.as_ref().map(server::new_boot_id)
    }

    fn node(&self) -> Result<NodeId, server::Error> {
        Ok(raft_store::identity::load_or_create(&LocalDisk, &self.config.node.data_dir)?)
    }

    fn ensure_stopped(&self) -> Result<(), server::Error> {
        let locked = || server::Error::Locked { path: self.config.node.data_dir.clone() };
        self.lock.as_ref().map(drop).ok_or_else(locked)
    }

    /// A peer's data is set aside only if its cluster has no use for it. It may be the last copy of another cluster's.
    async fn prepare_peer(&self) -> Result<Settings, Error> {
        let Self { config, ticket, .. } = *self;
        if self.token == TokenUse::Repeated {
            return Ok(Settings::Own);
        }
        let standing = match &self.identity {
            Some(identity) => {
                ticket.standing_of(self.node()?, self.boot(), Arc::new(Dialer::new(identity.clone()))).await
            }
            None => Standing::NoAnswer,
        };
        let has_other_ca = match &self.identity {
            Some(identity) => identity.ca_fingerprint() != ticket.fingerprint,
            None => !ca::bundle_has(&config.cluster.ca, ticket.fingerprint),
        };
        let why = match standing {
            Standing::Removed => {
                return self.set_peer_aside("was removed from its cluster").map(|()| Settings::Own);
            }
            Standing::Copy => {
                return self.set_peer_aside("runs on another machine").map(|()| Settings::Copied);
            }
            Standing::Stranger => {
                "the token's cluster does not know it, as after a restore. `troupe cluster reseed --config FILE` makes it a \
                 new node that keeps its logs and artifacts"
            }
            Standing::NoAnswer if has_other_ca && ticket.is_answered().await => {
                "the token's cluster has another CA. If it is still a member, give it that CA's file and a certificate \
                 from `troupe ca issue`"
            }
            _ if self.is_renamed => "a node cannot change its name",
            _ => return Ok(Settings::Own),
        };
        let Config { node, cluster, secrets, .. } = config;
        let mut paths = vec![&node.data_dir, &cluster.cert, &cluster.key];
        if has_other_ca {
            paths.extend([&cluster.ca, &cluster.ca_key, &secrets.key_file]);
        }
        let paths = Vec::from_iter(
            paths.into_iter().filter(|path| path.exists()).map(|path| path.display().to_string()),
        );
        Err(Error::OtherPeer { name: node.name.clone(), why, paths: paths.join(" ") })
    }

    fn set_peer_aside(&self, why: &str) -> Result<(), Error> {
        self.ensure_stopped()?;
        let Config { node, cluster, .. } = self.config;
        let aside = reseed::set_aside(&node.data_dir, &[&cluster.cert, &cluster.key])?;
        output::notice(&format!(
            "the node {} {why}, so this machine joins as a new node; its old data is in {} and can be removed",
            node.name,
            aside.display()
        ));
        Ok(())
    }

    async fn prepare_worker(&self) -> Result<Settings, Error> {
        let is_locked_out = match &self.identity {
            // The token of an earlier start may be older than the certificate.
            Some(identity) => {
                self.token != TokenUse::Repeated && identity.ca_fingerprint() != self.ticket.fingerprint
            }
            None => true,
        };
        match self.worker_standing().await? {
            Standing::Copy => self.forget_worker("runs on another machine").map(|()| Settings::Copied),
            _ if self.is_renamed => self.forget_worker("is not the one asked for").map(|()| Settings::Copied),
            Standing::Removed => self.forget_worker("was removed from its cluster").map(|()| Settings::Own),
            Standing::NoAnswer if is_locked_out => self.renew_worker().await.map(|()| Settings::Own),
            _ => self.add_peers().map(|()| Settings::Own),
        }
    }

    async fn worker_standing(&self) -> Result<Standing, server::Error> {
        let Some(identity) = self.identity.clone() else { return Ok(Standing::NoAnswer) };
        let Config { node, cluster, .. } = self.config;
        let id = identity.name().as_str().parse()?;
        let uplink = Uplink::new(id, self.boot(), identity, &node.data_dir, &cluster.seeds);
        let mut peers = BTreeSet::from_iter(self.ticket.addrs.iter().cloned());
        // A new token may be of another cluster than the peers that this worker remembers.
        if self.token != TokenUse::New {
            peers.extend(uplink.ranked_peers());
        }
        Ok(uplink.standing(&Vec::from_iter(peers)).await)
    }

    /// Repeats the worker's join, which gives it a certificate of the present CA under its old id and name.
    async fn renew_worker(&self) -> Result<(), Error> {
        const LOCKED_OUT: &str = "cannot get a new certificate";
        let Self { config, ticket, .. } = *self;
        let request = fs::read_to_string(Worker::request_file(config)).ok();
        let Some(csr_pem) = request.filter(|_| ticket.is_for_workers && config.cluster.key.exists()) else {
            return self.forget_worker(LOCKED_OUT);
        };
        let name = config.node.name.parse().map_err(server::Error::from)?;
        let worker =
            JoiningNode { node: self.node()?, name, cluster_addr: String::new(), csr_pem, wants_keys: false };
        let papers = match ticket.join(&worker).await {
            Ok(papers) => papers,
            Err(JoinError::Refused(_)) if self.token != TokenUse::Repeated => {
                return self.forget_worker(LOCKED_OUT);
            }
            // The token may be from before a new CA, and the peers may only be away.
            Err(JoinError::Unavailable(_)) if self.token == TokenUse::Unknown && self.identity.is_some() => {
                return Ok(());
            }
            Err(error) => return Err(error.into()),
        };
        let data = &config.node.data_dir;
        raft_store::mark_joined(data, papers.cluster)
            .map_err(file_error("write the joined mark in", data))?;
        self.add_peers()?;
        write_atomically(&config.cluster.ca, &papers.ca, 0o644)?;
        write_atomically(&config.cluster.cert, &papers.certificate, 0o644)?;
        output::notice(&format!("the worker {} has a new certificate", config.node.name));
        remember_token(data, ticket)
    }

    /// All peers may have moved while this worker was off.
    fn add_peers(&self) -> Result<(), Error> {
        if self.token == TokenUse::Repeated {
            return Ok(());
        }
        let path = Uplink::peers_file(&self.config.node.data_dir);
        let known = fs::read_to_string(&path).unwrap_or_default();
        let all = BTreeSet::from_iter(known.lines().chain(self.ticket.addrs.iter().map(String::as_str)));
        write_atomically(&path, &Vec::from_iter(all).join("\n"), 0o644)
    }

    /// A worker has nothing that the cluster could miss.
    fn forget_worker(&self, why: &str) -> Result<(), Error> {
        self.ensure_stopped()?;
        let Config { node, cluster, .. } = self.config;
        let remove = |path: &Path| match fs::remove_file(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.map_err(file_error("remove", path)),
        };
        // Without the key, a try that is interrupted ends here again.
        remove(&cluster.key)?;
        remove(&cluster.ca)?;
        remove(&Worker::request_file(self.config))?;
        raft_store::forget_join(&node.data_dir)
            .map_err(file_error("remove the old id in", &node.data_dir))?;
        remove(&cluster.cert)?;
        output::notice(&format!("the worker {} {why}, so this machine joins as a new node", node.name));
        Ok(())
    }
}

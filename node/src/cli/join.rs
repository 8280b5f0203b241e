//! `troupe node --join TOKEN`: gets a certificate for a new machine and makes it a member of the cluster.
//!
//! An interrupted join can simply be run again. The private key and certificate request stay in the data
//! directory until the join is complete, and the cluster gives the same reply to a repeated request.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use common::Backoff;
use raft_store::disk::LocalDisk;
use raft_store::{
    ClusterKeys, JoinCredentials, JoinError, JoinTicket, JoiningNode, joined_cluster, mark_joined,
};
use workers::Uplink;

use super::{output, rejoin};
use crate::config::{Config, Role};
use crate::server::{self, Worker};

/// About two minutes in all.
const WORKER_RETRIES: u32 = 16;
const WORKER_BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(10));

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Request(#[from] JoinError),
    #[error(
        "{} already exists: this machine is or was a node. To make it a new one, stop it and move its data directory, \
         certificate and key away. For another cluster, also move the CA's files and the key for secrets",
        path.display()
    )]
    AlreadyNode { path: PathBuf },
    #[error(
        "this machine is or was a node, the peer {name}, and {why}\n\
         hint: to make it a new node, stop it, move these away, and run the same command again: {paths}"
    )]
    OtherPeer { name: String, why: &'static str, paths: String },
    #[error("{} does not match the cluster's CA certificate; move it away (see cluster.ca)", path.display())]
    OtherCa { path: PathBuf },
    #[error(
        "other nodes cannot reach this one at {listen} (cluster.listen): set cluster.advertise to HOST:PORT"
    )]
    Address { listen: String },
    #[error(transparent)]
    Name(#[from] transport::InvalidPeerName),
    #[error(transparent)]
    Links(#[from] transport::Error),
    #[error(transparent)]
    DataDir(#[from] server::Error),
    #[error("this token is for a {0}; set node.role = \"{0}\", or use `troupe join`")]
    WrongRole(&'static str),
    #[error("cannot {action} {}: {source}", path.display())]
    File { action: &'static str, path: PathBuf, source: io::Error },
}

type StoreKeys<'a> = &'a (dyn Fn(&ClusterKeys) -> Result<(), Error> + Sync);

/// Joins the cluster, unless this machine has already joined. Resumes an interrupted join. With `store_keys`, also
/// asks for the cluster's keys.
pub async fn join(
    config: &Config,
    ticket: &JoinTicket,
    store_keys: Option<StoreKeys<'_>>,
) -> Result<(), Error> {
    let data = &config.node.data_dir;
    let _lock = server::lock_data_dir(data)?;
    let pending = PendingJoin::in_data_dir(data);
    if has_joined(data)? {
        tracing::info!("this machine has already joined; the token is not used");
        return Ok(());
    }
    if !is_admitted(data)? {
        ensure_not_a_node(config)?;
    }
    let name: transport::PeerName = config.node.name.parse()?;
    if ticket.is_for_workers != (config.node.role == Role::Worker) {
        return Err(Error::WrongRole(if ticket.is_for_workers { "worker" } else { "peer" }));
    }
    let cluster_addr = if ticket.is_for_workers { String::new() } else { advertised_address(config)? };
    let csr_pem = pending.request(&name)?;
    let node = raft_store::identity::load_or_create(&LocalDisk, data).map_err(server::Error::from)?;
    let name = config.node.name.parse().map_err(server::Error::from)?;
    let wants_keys = store_keys.is_some() && !ticket.is_for_workers;
    let newcomer = JoiningNode { node, name, cluster_addr, csr_pem, wants_keys };
    let papers = ask(ticket, &newcomer).await?;
    // Write the joined marker first. It stops this machine from bootstrapping its own cluster, even if the
    // remaining steps are interrupted.
    mark_joined(data, papers.cluster).map_err(file_error("write the joined mark in", data))?;
    if let Some((store, keys)) = store_keys.zip(papers.keys.as_ref()) {
        store(keys)?;
    }
    if ticket.is_for_workers {
        write_atomically(&Uplink::peers_file(data), &ticket.addrs.join("\n"), 0o644)?;
        write_atomically(&Worker::request_file(config), &newcomer.csr_pem, 0o644)?;
    }
    rejoin::remember_token(data, ticket)?;
    pending.install(config, &papers)?;
    tracing::info!(cluster = %papers.cluster, %node, "joined");
    Ok(())
}

/// Workers often come many at a time, and with nobody there to try again.
async fn ask(ticket: &JoinTicket, newcomer: &JoiningNode) -> Result<JoinCredentials, JoinError> {
    let mut retries = 0..if ticket.is_for_workers { WORKER_RETRIES } else { 0 };
    loop {
        match (ticket.join(newcomer).await, retries.next()) {
            (Err(JoinError::Unavailable(why)), Some(retry)) => {
                output::notice(&format!("no peer admits this worker now; trying again: {why}"));
                tokio::time::sleep(WORKER_BACKOFF.delay(retry).mul_f64(0.5 + rand::random::<f64>())).await;
            }
            (answer, _) => return answer,
        }
    }
}

/// Returns whether a cluster has accepted this machine, which may not have its files yet.
pub(super) fn is_admitted(data_dir: &Path) -> Result<bool, Error> {
    Ok(joined_cluster(data_dir).map_err(file_error("read the joined mark in", data_dir))?.is_some())
}

pub(super) fn has_joined(data_dir: &Path) -> Result<bool, Error> {
    Ok(is_admitted(data_dir)? && !is_pending(data_dir))
}

pub(super) fn is_pending(data_dir: &Path) -> bool {
    PendingJoin::in_data_dir(data_dir).has_started()
}

/// Returns `cluster.advertise`, or else `cluster.listen` if that names a specific address and port.
pub(super) fn advertised_address(config: &Config) -> Result<String, Error> {
    if !config.cluster.advertise.is_empty() {
        return Ok(config.cluster.advertise.clone());
    }
    let listen = &config.cluster.listen;
    let reachable = listen
        .parse::<std::net::SocketAddr>()
        .is_ok_and(|addr| addr.port() != 0 && !addr.ip().is_unspecified());
    if reachable { Ok(listen.clone()) } else { Err(Error::Address { listen: listen.clone() }) }
}

/// Fails if a certificate, key or Raft log exists, which means that this machine is or was a node.
pub(super) fn ensure_not_a_node(config: &Config) -> Result<(), Error> {
    let log = config.node.data_dir.join("log");
    for path in [&config.cluster.cert, &config.cluster.key, &log] {
        if fs::symlink_metadata(path).is_ok() {
            return Err(Error::AlreadyNode { path: path.clone() });
        }
    }
    Ok(())
}

/// The key and certificate request of an unfinished join, kept in the data directory under `join/`.
struct PendingJoin {
    dir: PathBuf,
}

impl PendingJoin {
    fn in_data_dir(data_dir: &Path) -> Self {
        Self { dir: data_dir.join("join") }
    }

    fn has_started(&self) -> bool {
        self.csr_path().exists()
    }

    fn csr_path(&self) -> PathBuf {
        self.dir.join("request.pem")
    }

    fn key_path(&self) -> PathBuf {
        self.dir.join("key.pem")
    }

    /// Returns the certificate request, creating it and its key on the first call. The key is written first,
    /// so a stored request always has its key.
    fn request(&self, name: &transport::PeerName) -> Result<String, Error> {
        if self.has_started() {
            return fs::read_to_string(self.csr_path()).map_err(file_error("read", &self.csr_path()));
        }
        let request = transport::ca::request(name)?;
        fs::create_dir_all(&self.dir).map_err(file_error("create", &self.dir))?;
        write_atomically(&self.key_path(), &request.key_pem, 0o600)?;
        write_atomically(&self.csr_path(), &request.csr_pem, 0o644)?;
        Ok(request.csr_pem)
    }

    /// Writes the certificates and the key to their configured paths, and removes the request.
    fn install(&self, config: &Config, papers: &JoinCredentials) -> Result<(), Error> {
        let key = fs::read_to_string(self.key_path()).map_err(file_error("read", &self.key_path()))?;
        let ca = &config.cluster.ca;
        match fs::read_to_string(ca) {
            Ok(existing) if existing.trim() == papers.ca.trim() => {}
            Ok(_) => return Err(Error::OtherCa { path: ca.clone() }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => write_atomically(ca, &papers.ca, 0o644)?,
            Err(error) => return Err(file_error("read", ca)(error)),
        }
        write_atomically(&config.cluster.key, &key, 0o600)?;
        write_atomically(&config.cluster.cert, &papers.certificate, 0o644)?;
        for path in [self.csr_path(), self.key_path()] {
            fs::remove_file(&path).map_err(file_error("remove", &path))?;
        }
        fs::remove_dir(&self.dir).map_err(file_error("remove", &self.dir))
    }
}

pub(super) fn file_error(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Error {
    let path = path.to_owned();
    move |source| Error::File { action, path, source }
}

pub(super) fn write_atomically(path: &Path, text: &str, mode: u32) -> Result<(), Error> {
    crate::managed_keys::replace_file(path, text, mode).map_err(file_error("write", path))
}

/// Parses a join token for clap. `-` stands for the first line of the standard input.
pub(super) fn parse_ticket(text: &str) -> Result<JoinTicket, Box<dyn std::error::Error + Send + Sync>> {
    let mut line = text.to_owned();
    if text == "-" {
        line.clear();
        std::io::stdin().read_line(&mut line)?;
    }
    Ok(common::text::trim_secret(&line).parse()?)
}

//! Runs a temporary single-node cluster in this process for a local run.
//!
//! Stopping the node also removes its containers, networks, volumes and directory.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use containers::DockerEngine;
use domain::{NodeId, Release};
use raft_store::Store;

use super::abandoned;
use super::leftovers::Leftovers;
use super::node_error::Error;
use crate::cli::interrupts::Interrupts;
use crate::cli::{Client, Failure, NodeFailure, output};
use crate::config::{self, Config};
use crate::server::RunningNode as _;
use crate::server::Server;

const NODE_NAME: &str = "local";
/// Timeout for the node to elect itself and become ready for jobs.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(30);
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// Raft log segment size in MiB. Small, because the node lives for only one run.
const LOG_SEGMENT_MIB: u64 = 4;
/// Minimum memory for a job that requests no resources. The number of slots is reduced to provide it.
const MIN_JOB_MEMORY_MIB: u32 = 4096;

pub struct LocalNode {
    handle: NodeHandle,
    server: Server,
    leftovers: Leftovers,
    /// Holds the lock on the run's directory, so that other processes do not clean it up as abandoned.
    _alive: File,
}

/// Cloneable access to the local node's API client and store.
#[derive(Clone)]
pub struct NodeHandle {
    pub client: Client,
    pub store: Store,
    /// Where to commit the working tree. The path does not exist yet, and is removed with the node.
    pub sources: PathBuf,
}

/// Fails if Docker is unavailable. Also sets `runner.user` to the current user, unless it is already set, the
/// current user is root, or Docker is rootless.
pub async fn check_engine(config: &mut Config) -> Result<(), Error> {
    if config.runner.executor == config::Executor::Fake {
        return Ok(());
    }
    let unusable = |source| Error::Engine { source };
    let engine = DockerEngine::connect(NodeId(rand::random()), PathBuf::new()).map_err(unusable)?;
    let rootless = engine.is_rootless().await.map_err(unusable)?;
    engine.check_installation().await.map_err(Error::Installation)?;
    let user = rustix::process::geteuid();
    let group = rustix::process::getegid();
    if config.runner.user.is_empty() && !user.is_root() && !rootless {
        config.runner.user = format!("{}:{}", user.as_raw(), group.as_raw());
        let user = &config.runner.user;
        output::notice(&format!(
            "jobs run as {user}, the user of this process; started by root, they run as their images' users"
        ));
    }
    Ok(())
}

impl LocalNode {
    /// Starts the node with the job settings from `config`. `images` lists extra labels for the node, each
    /// with an optional default image. Its directory is made in `temporary`.
    pub async fn start(
        mut config: Config,
        images: &[(String, Option<String>)],
        temporary: &Path,
    ) -> Result<Self, Failure> {
        let created = abandoned::create_run_dir(temporary);
        let (dir, alive) =
            created.map_err(|source| Error::Directory { path: temporary.to_owned(), source })?;
        configure_single_node(&mut config, dir.path())?;
        if config.runner.reachable.is_empty() {
            // Let jobs reach every address: this is the user's own machine, and jobs may need its services.
            config.runner.reachable.push("*".to_owned());
        }
        let known = config.runner.images.keys().cloned().collect::<Vec<_>>();
        let more = images;
        config.node.labels.extend(crate::config::labels::local_run_labels().chain(known));
        for (label, image) in more {
            config.node.labels.push(label.clone());
            if let Some(image) = image {
                config.runner.images.insert(label.clone(), image.clone());
            }
        }
        let server = Server::start(&config).await?;
        let store = server.store.clone();
        let mut applied = store.applied();
        // Jobs need both the cluster's agreed release and the node's properties, which it announces later.
        let is_ready =
            |_: &_| store.state().release >= Release::current() && !store.state().traits.is_empty();
        let ready = tokio::time::timeout(STARTUP_TIMEOUT, applied.wait_for(is_ready)).await;
        let path = dir.path().to_owned();
        let Ok(Ok(_)) = ready else {
            return Err(Error::NotReady { seconds: STARTUP_TIMEOUT.as_secs(), path }.into());
        };
        let token = std::fs::read_to_string(config.node.data_dir.join(raft_store::TOKEN_FILE))?;
        let client = Client::new(&[format!("http://{}", server.http_addr)], &token)?;
        let leftovers = Leftovers::new(server.node, path, &config.runner.executor)?;
        let handle = NodeHandle { client, store, sources: dir.path().join("sources") };
        // From here on, `Leftovers` removes the directory.
        drop(dir.keep());
        Ok(Self { handle, server, leftovers, _alive: alive })
    }

    #[must_use]
    pub fn handle(&self) -> NodeHandle {
        self.handle.clone()
    }

    /// Returns Docker under this node's id, so that `stop` removes what is made with it. None with the fake executor.
    pub fn engine(&self) -> Option<&DockerEngine> {
        self.leftovers.engine()
    }

    /// Resolves when the node fails.
    pub async fn failed(&mut self) -> Failure {
        self.server.failed().await.into()
    }

    /// Stops the node, even if jobs still run, and removes what it left behind.
    pub async fn stop(self, interrupts: &Interrupts) -> Result<(), Error> {
        // Whatever still runs after the time limit is removed below.
        let _in_time = tokio::time::timeout(STOP_TIMEOUT, Box::pin(self.server.stop())).await;
        self.leftovers.remove(interrupts).await
    }
}

/// Rewrites the configuration for a single-node cluster in `dir`, and creates its certificates and keys.
fn configure_single_node(config: &mut Config, dir: &Path) -> Result<(), Failure> {
    let name = NODE_NAME
        .parse::<transport::PeerName>()
        .map_err(transport::Error::from)
        .map_err(NodeFailure::from)?;
    transport::ca::init(dir).map_err(NodeFailure::from)?;
    let files = transport::ca::issue(dir, dir, &name, 1).map_err(NodeFailure::from)?;
    let key = dir.join("secrets.key");
    std::fs::write(&key, hex::encode(rand::random::<[u8; 32]>()))?;
    config.node.name = NODE_NAME.to_owned();
    config.node.data_dir = dir.join(abandoned::DATA_DIR);
    config.http.listen = "127.0.0.1:0".to_owned();
    config.http.advertise = String::new();
    config.http.cert = PathBuf::new();
    config.http.key = PathBuf::new();
    config.mail = config::Mail::default();
    config.traces = config::Traces::default();
    config.cluster = config::Cluster {
        listen: "127.0.0.1:0".to_owned(),
        ca: files.ca,
        cert: files.cert,
        key: files.key,
        ..config::Cluster::default()
    };
    config.secrets.key_file = key;
    config.storage = config::Storage::default();
    config.backup = config::Backup { interval_seconds: 0, ..config::Backup::default() };
    config.github_app = config::GithubApp::default();
    config.image.is_for_local_run = true;
    config.raft.log_segment_mib = LOG_SEGMENT_MIB;
    // The containers of a run that was killed must end soon, because no node comes back for them.
    config.leases.safe_job_ms = 0;
    // This node ends with its run, so there is nothing to prepare for.
    config.runner.spares_mib = 0;
    config.runner.warm_containers = 0;
    // Reduce the number of slots if memory is short, so that builds are not killed for lack of memory.
    let with_enough_memory = crate::wiring::capacity(&config.node).resources.memory_mib / MIN_JOB_MEMORY_MIB;
    config.node.slots = config.node.slots.min(u16::try_from(with_enough_memory).unwrap_or(u16::MAX).max(1));
    // Use fast heartbeats to speed up startup, which waits for a release check that runs on every second
    // heartbeat.
    config.raft.heartbeat_ms = 10;
    Ok(())
}

//! Runs a cluster of one normal node in this process, with a temporary directory.
//!
//! Removes its containers, networks and volumes at the end. Must not depend on workflows.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use containers::DockerExecutor;
use domain::{NodeId, Release};
use raft_store::Store;
use raft_store::disk::LocalDisk;
use tokio::time::Instant;
use trees::remove_tree;

use super::super::{Client, Failure, table};
use super::abandoned;
use crate::config::{self, Config};
use crate::server::Server;

const NAME: &str = "local";
/// Time limit for the node to become its own leader.
const PATIENCE: Duration = Duration::from_secs(30);
/// Labels that the node always has: the usual ones for Linux in workflows.
const LABELS: [&str; 7] =
    ["self-hosted", "linux", "ubuntu-latest", "ubuntu-26.04", "ubuntu-24.04", "ubuntu-22.04", "ubuntu-slim"];
/// It has these, too, on an Arm machine.
const ARM_LABELS: [&str; 3] = ["ubuntu-26.04-arm", "ubuntu-24.04-arm", "ubuntu-22.04-arm"];
/// Time limit for the node to stop.
const ENDING: Duration = Duration::from_secs(5);
/// Time limit for removing what is left at the engine, and for further tries.
const LAST: Duration = Duration::from_secs(10);
/// Wait between two tries to remove it.
const BETWEEN: Duration = Duration::from_millis(100);
/// Number of checks in a row that must find nothing at the engine. What the node requested before it stopped
/// may appear after the first.
const LOOKS: u32 = 2;
/// Size of a log segment in MiB. Such a short-lived node needs no more.
const LOG_MIB: u64 = 4;
/// The least memory of a job that names no resources, if the machine has that much.
const JOB_MIB: u32 = 4096;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(
        "cannot use the Docker engine, which jobs need: {why}; start it or set DOCKER_HOST, and check that \
         `docker ps` works as this user"
    )]
    Engine { why: String },
    #[error("cannot create a directory for this run in {}: {source} (see TMPDIR)", path.display())]
    Directory { path: PathBuf, source: std::io::Error },
    #[error(
        "timed out after {} s waiting for the node in this process to be ready; is the disk of {} very busy?",
        PATIENCE.as_secs(),
        path.display()
    )]
    NotReady { path: PathBuf },
    #[error(
        "cannot remove all that this run created: {why}; what is left is {}, and what `docker ps -a`, \
         `docker network ls` and `docker volume ls` list, each with `--filter label=troupe.node={node}`",
        dir.display()
    )]
    Left { node: NodeId, dir: PathBuf, why: String },
}

pub struct Machine {
    access: Access,
    server: Server,
    leftovers: Leftovers,
    /// The lock that marks the run as alive.
    _alive: File,
}

/// What a run needs from the machine.
#[derive(Clone)]
pub struct Access {
    pub client: Client,
    pub store: Store,
    /// A path for sources, removed with the machine. It does not exist yet.
    pub sources: PathBuf,
}

/// What a node leaves behind: its directory, and what it has at the engine.
pub struct Leftovers {
    node: NodeId,
    engine: Option<DockerExecutor>,
    dir: PathBuf,
}

/// Fails if there is no engine. Makes containers run as this process's user, unless this is root, the engine
/// is rootless or a user is configured.
pub async fn look_at_engine(config: &mut Config) -> Result<(), Error> {
    if config.runner.executor == config::Executor::Fake {
        return Ok(());
    }
    let unusable = |error: containers::Error| Error::Engine { why: error.to_string() };
    let engine = DockerExecutor::connect(NodeId(rand::random()), PathBuf::new()).map_err(unusable)?;
    let rootless = engine.is_rootless().await.map_err(unusable)?;
    let (user, group) = (rustix::process::geteuid(), rustix::process::getegid());
    if config.runner.user.is_empty() && !user.is_root() && !rootless {
        config.runner.user = format!("{}:{}", user.as_raw(), group.as_raw());
        let user = &config.runner.user;
        table::say(&format!(
            "jobs run as {user}, the user of this process; started by root, they run as their images' users"
        ));
    }
    Ok(())
}

impl Machine {
    /// Starts the node. Uses the job settings of the configuration, and adds the labels in `images`.
    pub async fn start(mut config: Config, images: &[(String, Option<String>)]) -> Result<Self, Failure> {
        let temporary = std::env::temp_dir();
        let made = abandoned::make(&temporary);
        let (dir, alive) = made.map_err(|source| Error::Directory { path: temporary, source })?;
        configure_single_node(&mut config, dir.path())?;
        if config.runner.reachable.is_empty() {
            // It is the user's own machine, and jobs may need the services on it.
            config.runner.reachable.push("*".to_owned());
        }
        let (known, more) = (config.runner.images.keys().cloned().collect::<Vec<_>>(), images);
        let of_arm = ARM_LABELS.into_iter().filter(|_| cfg!(target_arch = "aarch64"));
        config.node.labels.extend(LABELS.into_iter().chain(of_arm).map(str::to_owned).chain(known));
        for (label, image) in more {
            config.node.labels.push(label.clone());
            if let Some(image) = image {
                config.runner.images.insert(label.clone(), image.clone());
            }
        }
        let server = Server::start(&config).await?;
        let store = server.store.clone();
        let mut applied = store.applied();
        // The node announces its traits once the cluster has agreed on the release. Jobs depend on both.
        let is_ready =
            |_: &_| store.state().release >= Release::present() && !store.state().traits.is_empty();
        let led = tokio::time::timeout(PATIENCE, applied.wait_for(is_ready)).await;
        let path = dir.path().to_owned();
        let Ok(Ok(_)) = led else { return Err(Error::NotReady { path }.into()) };
        let token = std::fs::read_to_string(config.node.data_dir.join(raft_store::TOKEN_FILE))?;
        let client = Client::new(&[format!("http://{}", server.http_addr)], &token)?;
        let engine = engine(server.node, &config.runner.executor)?;
        let access = Access { client, store, sources: dir.path().join("sources") };
        // From here on, `Leftovers` removes the directory.
        let leftovers = Leftovers { node: server.node, engine, dir: dir.keep() };
        Ok(Self { access, server, leftovers, _alive: alive })
    }

    #[must_use]
    pub fn access(&self) -> Access {
        self.access.clone()
    }

    /// Resolves when the node fails.
    pub async fn failed(&mut self) -> Failure {
        self.server.failed().await.into()
    }

    /// Stops the node, even if jobs still run, and removes what it left behind.
    pub async fn stop(self) -> Result<(), Error> {
        // Whatever still runs after the time limit is removed below.
        let _in_time = tokio::time::timeout(ENDING, self.server.stop()).await;
        self.leftovers.remove().await
    }
}

impl Leftovers {
    /// Finds the leftovers of a dead run by its directory.
    pub fn found(dir: PathBuf, executor: &config::Executor) -> Result<Self, Failure> {
        let node = raft_store::identity::load_or_create(&LocalDisk, &dir.join(abandoned::DATA));
        let node = node.map_err(crate::server::Error::from)?;
        Ok(Self { node, engine: engine(node, executor)?, dir })
    }

    /// Removes containers, networks, volumes and the directory. Retries for some seconds, since another
    /// process may be removing them or still writing.
    pub async fn remove(&self) -> Result<(), Error> {
        let end = Instant::now() + LAST;
        let mut looks = 0;
        loop {
            let tried = match tokio::time::timeout_at(end, self.clear_engine(&mut looks)).await {
                // The directory goes last, because a later run finds the rest by it. A large build takes long to delete.
                Ok(Ok(())) => self.remove_directory().await,
                Ok(failed) => failed,
                Err(_) => Err(format!("timed out after {} s", LAST.as_secs())),
            };
            let Err(why) = tried else { return Ok(()) };
            if Instant::now() + BETWEEN >= end {
                return Err(Error::Left { node: self.node, dir: self.dir.clone(), why });
            }
            tokio::time::sleep(BETWEEN).await;
        }
    }

    /// `looks` counts the checks in a row that found nothing.
    async fn clear_engine(&self, looks: &mut u32) -> Result<(), String> {
        while let (Some(engine), true) = (&self.engine, *looks < LOOKS) {
            if *looks > 0 {
                tokio::time::sleep(BETWEEN).await;
            }
            let had = engine.remove_all().await.map_err(|error| error.to_string())?;
            if !had.is_empty() {
                *looks = 0;
                return Err(format!("the engine still had {}", had.join(", ")));
            }
            *looks += 1;
        }
        Ok(())
    }

    async fn remove_directory(&self) -> Result<(), String> {
        let dir = self.dir.clone();
        // Jobs can leave directories that are very deep or without permissions, which std cannot remove.
        let removed = tokio::task::spawn_blocking(move || remove_tree(&dir));
        let removed = removed.await.unwrap_or_else(|join| Err(std::io::Error::other(join)));
        removed.map_err(|error| error.to_string())
    }
}

/// Connects to the engine that has the node's containers, if there is one.
fn engine(node: NodeId, executor: &config::Executor) -> Result<Option<DockerExecutor>, Error> {
    match executor {
        config::Executor::Fake => Ok(None),
        config::Executor::Docker => {
            let engine = DockerExecutor::connect(node, PathBuf::new());
            engine.map(Some).map_err(|error| Error::Engine { why: error.to_string() })
        }
    }
}

/// Changes the configuration to that of a cluster of one in this directory.
fn configure_single_node(config: &mut Config, dir: &Path) -> Result<(), Failure> {
    let name = NAME.parse::<links::PeerName>().map_err(links::Error::from)?;
    links::ca::init(dir)?;
    let files = links::ca::issue(dir, dir, &name, 1)?;
    let key = dir.join("secrets.key");
    std::fs::write(&key, hex::encode(rand::random::<[u8; 32]>()))?;
    config.node.name = NAME.to_owned();
    config.node.data_dir = dir.join(abandoned::DATA);
    config.http.listen = "127.0.0.1:0".to_owned();
    config.http.advertise = String::new();
    (config.http.cert, config.http.key) = (PathBuf::new(), PathBuf::new());
    config.mail = config::Mail::default();
    config.cluster = config::Cluster {
        listen: "127.0.0.1:0".to_owned(),
        ca: files.ca,
        cert: files.cert,
        key: files.key,
        ..config::Cluster::default()
    };
    config.secrets.key_file = key;
    config.storage = config::Storage::default();
    config.github_app = config::GithubApp::default();
    config.raft.log_segment_mib = LOG_MIB;
    // Fewer jobs at once are better than a build that is killed.
    let with_enough_memory = crate::tree::capacity(&config.node).resources.memory_mib / JOB_MIB;
    config.node.slots = config.node.slots.min(u16::try_from(with_enough_memory).unwrap_or(u16::MAX).max(1));
    // The start waits for the cluster to agree on this release, which is checked every second heartbeat.
    config.raft.heartbeat_ms = 10;
    Ok(())
}

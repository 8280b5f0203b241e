//! Creates the actors of a node from its configuration: executor, sources, logs, queue and runners.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use actors::fitness::Fitness;
use actors::providers::Providers;
use actors::replica::SharedReplica;
use actors::root::{self, ActorDependencies, Handle};
use actors::runner::{WorkflowSources, reaper};
use actors::shells::ShellsAndStorage;
use actors::{bulk, gateway, queue, runner};
use attempt::{self, LocalPeer, PeerServices};
use common::live::Live;
use common::tasks::TaskBoard;
use containers::eviction::DiskSpace;
use containers::kernel::{KernelObstacle, OBSTACLE_ATTRIBUTE};
use containers::{ContainerEngine, DockerEngine, FakeEngine};
use domain::{
    ALL_JOBS_ATTRIBUTE, BootId, Capacity, DRIVER_ATTRIBUTE, FRESH_MACHINES, NodeId, NodeName, NodeProperties,
    REUSED_MACHINES, Resources,
};
use executors::{Backend, ContainerWork, DriverOptions};
use expansion::isolation::Isolation;
use forge_api::ForgeClient;
use forge_api::github::App;
use git::Mirrors;
use raft_store::Store;
use replication::ClusterStorage;
use replication::buckets::Bucket;
use replication::bulk::{Client, Peers, WorkerLinks};
use runner_image::{ImageServices, RunnerImages};
use secrets::{SigningKey, Vault};
use state_machine::NodeRegistration;
use storage::blobs::Blobs;
use storage::logs::LogStore;
use tokio::sync::mpsc;
use transport::{Dialer, Identity, Link};
use workers::{LocalServices, Uplink};

use crate::attempt_options::{attempt_options, published_actions};
use crate::config::{self, Config};
use crate::disk_fitness::{self, InitInstaller};
use crate::driver;
use crate::engine_options::docker_options;
use crate::live_config::LiveConfig;
use crate::proofs;
use crate::server::Services;
use api::health::obstacles::FirewallKeeper;

/// Timeout for one git command. Long enough to fetch a large repository.
pub(crate) const GIT_TIMEOUT: Duration = Duration::from_secs(600);
/// Time limit for another node to answer a request for a blob or log.
const PEER_TIMEOUT: Duration = Duration::from_secs(10);

/// An error that prevents a node's actors from starting.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot install the init for containers below {}: {source} (see node.data_dir)", path.display())]
    Init { path: std::path::PathBuf, source: std::io::Error },
    #[error("cannot read the size of the disk that holds {}: {source} (set node.disk_mib)", path.display())]
    Disk { path: std::path::PathBuf, source: std::io::Error },
    #[error("{0} (see runner.executor)")]
    Executor(#[from] containers::Error),
    #[error("{0} (see driver.command)")]
    Driver(#[from] driver::Error),
    #[error("{0} (see github_app.key_file)")]
    AppKey(#[from] secrets::SigningKeyError),
    #[error("cannot set up the client for the GitHub App: {0}")]
    App(#[from] reqwest::Error),
    #[error("cannot use storage.bucket with storage.bucket_options: {0}")]
    Bucket(#[from] replication::buckets::InvalidBucket),
    #[error(transparent)]
    Start(#[from] root::StartError),
}

/// What the actors need to start.
pub(crate) struct NodeContext {
    pub(crate) node: NodeId,
    pub(crate) boot: BootId,
    pub(crate) name: NodeName,
    pub(crate) http_addr: String,
    pub(crate) fitness: Fitness,
    pub(crate) access: ClusterAccess,
    pub(crate) tasks: TaskBoard,
    pub(crate) services: Services,
    pub(crate) live: Arc<LiveConfig>,
}

pub(crate) enum ClusterAccess {
    Peer(Box<PeerAccess>),
    Worker(Arc<Uplink>),
}

pub(crate) struct PeerAccess {
    pub(crate) store: Store,
    pub(crate) cluster_addr: String,
    pub(crate) identity: Identity,
    pub(crate) actors: mpsc::Receiver<Link>,
    pub(crate) bulk: mpsc::Receiver<Link>,
    /// Also has the keys for secrets.
    pub(crate) notify: notify::Settings,
}

/// The running actors, and what the rest of the node shares with them.
pub(crate) struct RunningActors {
    pub(crate) actors: Handle,
    pub(crate) storage: ClusterStorage,
    pub(crate) fitness: Fitness,
    pub(crate) mirrors: Mirrors,
    pub(crate) sources: WorkflowSources,
    pub(crate) work: ContainerWork,
    pub(crate) outputs: WorkerLinks,
}

pub(crate) async fn start(
    config: &Config,
    context: NodeContext,
    program: &Path,
) -> Result<RunningActors, Error> {
    let NodeContext { node, boot, name, http_addr, fitness, access, tasks, services, live } = context;
    // Docker mounts directories only by absolute path.
    let data = std::path::absolute(&config.node.data_dir)
        .map_err(|source| Error::Init { path: config.node.data_dir.clone(), source })?;
    let attempts = data.join("attempts");
    let mirrors = Mirrors::new(data.join("mirrors"), GIT_TIMEOUT);
    let outputs = WorkerLinks::default();
    let (replica, peers, mirrors): (SharedReplica, Arc<dyn Peers>, _) = match &access {
        ClusterAccess::Peer(peer) => {
            let replica = Arc::new(peer.store.clone());
            let client = Client::new(Dialer::new(peer.identity.clone()), replica.clone(), PEER_TIMEOUT);
            (
                replica,
                Arc::new(client.with_workers(outputs.clone())),
                mirrors.with_vault(peer.notify.vault.clone()),
            )
        }
        ClusterAccess::Worker(uplink) => (uplink.clone(), uplink.clone(), mirrors.with_relay(uplink.clone())),
    };
    let bucket = live.part(|now| now.bucket.clone());
    let storage = cluster_storage(config, node, &replica, peers, bucket, &data, tasks.clone());
    // A local run's cluster ends with the run.
    let copies = (!config.image.is_for_local_run).then(|| attempt::DownloadCopies(storage.clone()));
    let mirrors = match &copies {
        Some(copies) => mirrors.with_action_copies(Arc::new(copies.clone())),
        None => mirrors,
    };
    let init = InitInstaller::try_now(&data).map_err(|source| Error::Init { path: data.clone(), source })?;
    let driver = config.driver.is_set().then(|| driver::install(&config.driver, &data)).transpose()?;
    let driver = driver.map(|driver| driver.with_min_free_mib(config.raft.min_free_mib));
    let backend = match (driver.clone(), &config.runner.executor) {
        (Some(driver), _) => {
            Backend::Driver(DriverOptions { driver, reuses_machines: config.driver.reuses_machines })
        }
        (None, config::Executor::Docker) => {
            let options =
                containers::DockerOptions { tasks: tasks.clone(), ..docker_options(config, &live, &data) };
            let engine = DockerEngine::connect_with(node, init.path(), options)?;
            Backend::Engine(Arc::new(engine))
        }
        (None, config::Executor::Fake) => Backend::Engine(Arc::new(FakeEngine::new(init.path()))),
    };
    let fitness = match backend.engine().filter(|_| config.node.slots > 0) {
        Some(engine) => watch_engine(fitness, Arc::clone(engine), init.clone(), tasks.clone(), &services),
        None => fitness,
    };
    let fitness =
        driver.into_iter().fold(fitness, |fitness, driver| driver::watch(fitness, driver, &services));
    let traits = node_traits(config, &attempts)?;
    let images = backend.engine().and_then(|engine| runner_images(config, &live, &traits, engine, &storage));
    let peer: Arc<dyn PeerServices> = match &access {
        ClusterAccess::Peer(peer) => Arc::new(local_peer(config, &storage, &peer.notify)?),
        ClusterAccess::Worker(uplink) => uplink.clone(),
    };
    let work = ContainerWork::new(
        attempt_options(config, &live, node, name.clone(), attempts.clone()),
        storage.clone(),
        backend,
        mirrors.clone(),
        peer,
    );
    let work = images.into_iter().fold(work, ContainerWork::with_runner_images);
    let published = published_actions(&config.actions, &live, &data, program, copies);
    let work = work.with_published_actions(published.clone());
    let fitness = disk_fitness::add(fitness, init.clone(), (config.node.slots > 0).then(|| work.clone()));
    services.add("init installer", move || init.clone().finish());
    let output = Arc::new(ShellsAndStorage {
        work: Arc::new(work.clone()),
        storage: storage.clone(),
        workers: outputs.clone(),
    });
    let lease = Duration::from_millis(config.leases.leader_ms);
    let safe_job_time = Duration::from_millis(config.leases.safe_job_ms);
    let facts = NodeRegistration {
        node,
        name: name.clone(),
        boot,
        cluster_addr: String::new(),
        http_addr,
        labels: config.node.labels.iter().cloned().collect(),
        capacity: capacity(&config.node),
        version: env!("CARGO_PKG_VERSION").to_owned(),
    };
    let impatient = mirrors.clone().impatient();
    let sources = WorkflowSources::new(impatient.clone(), published.rules, Isolation::in_children(program));
    let mut parts = ActorDependencies {
        replica,
        work: Arc::new(work.clone()),
        sources: sources.clone(),
        wire: None,
        bulk: None,
        gateway: gateway::Options::new(node, name, boot),
        queue: queue::Options {
            lease,
            safe_job_time,
            propose_timeout: Duration::from_millis(config.raft.propose_timeout_ms),
            retention: config.queue.retention(),
            memory: Duration::from_secs(config.queue.memory_seconds),
            statement_retention: Duration::from_secs(config.artifacts.provenance_days * 24 * 3600),
            // Use a separate set of child processes, so that job decisions do not queue behind workflow
            // expansions.
            isolation: Isolation::in_children(program),
            github_app: github_app(&config.github_app)?,
            mirrors: Some(impatient),
            ..queue::Options::default()
        },
        runner: runner::Options {
            facts,
            traits: Arc::new(traits),
            fitness: fitness.clone(),
            vault: Vault::default(),
            attempts,
            heartbeat: heartbeat_interval(config),
            first_lease: lease,
            safe_job_time,
            margin: lease - Duration::from_millis(config.leases.node_ms),
            storage: storage.clone(),
            reaper: reaper::Options::default(),
        },
        root: services.root.clone(),
    };
    let actors = match access {
        ClusterAccess::Peer(peer) => {
            parts.runner.facts.cluster_addr = peer.cluster_addr;
            parts.wire = Some(gateway::PeerLinks {
                dialer: Dialer::new(peer.identity.clone()),
                incoming: peer.actors,
            });
            parts.bulk = Some(bulk::child(output, peer.bulk, bulk::Options::default()));
            parts.runner.vault = peer.notify.vault.clone();
            parts.queue.outbox = peer.notify;
            parts.queue.providers = Providers { identity: Some(peer.identity), ..config.pools.parsed() };
            root::start(parts).await?
        }
        ClusterAccess::Worker(uplink) => {
            uplink.answer_with(LocalServices {
                output,
                tasks,
                work: Arc::clone(&parts.work),
                fitness: fitness.clone(),
            });
            root::start_worker(
                parts,
                Arc::new(move |request| Box::pin(Arc::clone(&uplink).heartbeat(request))),
            )
            .await?
        }
    };
    Ok(RunningActors { actors, storage, fitness, mirrors, sources, work, outputs })
}

/// Adds the firewall to a node's `other` obstacles. Starts the tasks that keep its rules and ping the engine.
fn watch_engine(
    other: Fitness,
    engine: Arc<dyn ContainerEngine>,
    init: InitInstaller,
    tasks: TaskBoard,
    services: &Services,
) -> Fitness {
    let firewall = FirewallKeeper::new(Arc::clone(&engine), tasks.clone());
    let fitness = firewall.add_to(other);

    services.add("engine proof", move || proofs::prove_engine(tasks.clone(), Arc::clone(&engine)));
    // The firewall is set up by the init.
    services.add("firewall", move || {
        let init = init.clone();
        let firewall = firewall.clone();
        async move {
            init.until_installed().await;
            firewall.run().await;
        }
    });
    fitness
}

/// Returns `None` if jobs run as plain processes.
fn runner_images(
    config: &Config,
    live: &Arc<LiveConfig>,
    traits: &NodeProperties,
    executor: &Arc<dyn ContainerEngine>,
    storage: &ClusterStorage,
) -> Option<RunnerImages> {
    executor.image_builder()?;
    let user = &config.runner.user;
    Some(RunnerImages::new(ImageServices {
        settings: live.part(|now| now.config.image_settings()),
        arch: traits.attributes.get("arch").map_or("", String::as_str).into(),
        owner: (!user.is_empty() && !user.starts_with("0:")).then(|| user.clone()),
        is_shared: !config.image.is_for_local_run,
        executor: Arc::clone(executor),
        storage: storage.clone(),
    }))
}

pub(crate) fn local_peer(
    config: &Config,
    storage: &ClusterStorage,
    notify: &notify::Settings,
) -> Result<LocalPeer, Error> {
    let replica = Arc::clone(&storage.parts().replica);
    Ok(LocalPeer {
        storage: storage.clone(),
        secrets: secret_selector(notify.vault.clone()),
        issuer: issuer(config, notify.vault.clone()),
        connector: Some(forge_sync::Connector::new(
            replica,
            notify.clone(),
            github_app(&config.github_app)?,
            storage.parts().tasks.clone(),
        )),
    })
}

fn cluster_storage(
    config: &Config,
    node: NodeId,
    replica: &SharedReplica,
    peers: Arc<dyn Peers>,
    bucket: Live<Option<Bucket>>,
    data: &Path,
    tasks: TaskBoard,
) -> ClusterStorage {
    let config::Storage { replicas, copy_timeout_ms, .. } = &config.storage;
    ClusterStorage::new(replication::StorageParts {
        node,
        replica: Arc::clone(replica),
        blobs: Blobs::new(data.join("blobs")).with_reserve(config.raft.min_free_mib << 20),
        logs: LogStore::new(data.join("attempts"), config.runner.max_log_bytes),
        log_copies: LogStore::new(data.join("log-copies"), config.runner.max_log_bytes),
        indexes: data.join("index"),
        peers,
        bucket,
        replicas: *replicas,
        copy_timeout: Duration::from_millis(*copy_timeout_ms),
        tasks,
    })
}

/// Returns the callback that selects and decrypts the secrets for a job.
fn secret_selector(vault: Vault) -> attempt::SecretSource {
    Arc::new(move |state, repo, job, event| {
        job_context::job_secrets::open_for_job(&vault, state, repo, job, event)
    })
}

pub(crate) fn issuer(config: &Config, vault: Vault) -> job_context::identity::Issuer {
    let [issuer, public_url] =
        [&config.identity.issuer, &config.http.public_url].map(|url| url.trim_end_matches('/').to_owned());
    job_context::identity::Issuer { issuer, public_url, vault }
}

/// Creates the client for the GitHub App that issues job tokens. Returns `None` if no app is configured.
pub(crate) fn github_app(config: &config::GithubApp) -> Result<Option<App>, Error> {
    if config.id.is_empty() {
        return Ok(None);
    }
    let key = SigningKey::read(&config.key_file)?;
    let client = ForgeClient::new(notify::Settings::default().timeout)?;
    Ok(Some(App::new(client, config.api_url.clone(), config.id.clone(), key)))
}

/// Returns the runner's heartbeat interval: a tenth of the lease, within 50 ms to 2 s. Several heartbeats can
/// then be lost before the lease expires.
fn heartbeat_interval(config: &Config) -> Duration {
    Duration::from_millis((config.leases.node_ms / 10).clamp(50, 2000))
}

fn node_traits(Config { node, driver, .. }: &Config, attempts: &Path) -> Result<NodeProperties, Error> {
    let mut traits = node.traits();
    if traits.disk_mib == 0 {
        // The attempts directory may be on a separate disk. If it does not exist yet, use the data directory.
        let disk = DiskSpace::measure(attempts).or_else(|_| DiskSpace::measure(&node.data_dir));
        let total_mib = disk.map_err(|source| Error::Disk { path: attempts.to_owned(), source })?.total >> 20;
        traits.disk_mib = u32::try_from(total_mib / 4 * 3).unwrap_or(u32::MAX);
    }
    if driver.is_set() {
        let machines = if driver.reuses_machines { REUSED_MACHINES } else { FRESH_MACHINES };
        traits.attributes.insert(DRIVER_ATTRIBUTE.to_owned(), machines.to_owned());
        if driver.takes_all_jobs {
            traits.attributes.insert(ALL_JOBS_ATTRIBUTE.to_owned(), true.to_string());
        }
        // Jobs do not run on this node's kernel.
        traits.attributes.retain(|name, _| name != "kernel" || node.attributes.contains_key(name));
        return Ok(traits);
    }
    let obstacle = KernelObstacle::detect().map(|obstacle| obstacle.as_attribute().to_owned());
    traits.attributes.extend(obstacle.map(|value| (OBSTACLE_ATTRIBUTE.to_owned(), value)));
    Ok(traits)
}

/// Returns the CPU, memory and slots that the node offers to jobs. A setting of 0 means all CPUs, or three
/// quarters of the memory.
pub(crate) fn capacity(node: &config::Node) -> Capacity {
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    let info = rustix::system::sysinfo();
    let total_mib = (info.totalram as u64).saturating_mul(u64::from(info.mem_unit)) >> 20;
    let memory_mib = match node.memory_mib {
        0 => u32::try_from(total_mib / 4 * 3).unwrap_or(u32::MAX),
        configured => configured,
    };
    let cpu_millis = match node.cpu_millis {
        0 => u32::try_from(cpus * 1000).unwrap_or(u32::MAX),
        configured => configured,
    };
    Capacity { resources: Resources { cpu_millis, memory_mib }, slots: node.slots }
}

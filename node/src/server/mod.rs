//! Starts a peer (cluster port, store, actors, HTTP) and stops it in order.

pub(crate) mod boot;
mod error;
mod process;
mod services;
pub(crate) mod slots;
mod worker;
mod worker_certificate;

use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use actors::gateway::{Answer, Handler, Rejection, Request};
use clock::SystemClock;
use domain::NodeName;
use futures::future::BoxFuture;
use raft_store::disk::LocalDisk;
use raft_store::{Compaction, LogSizes, Options, Store, Timings, Voting};
use secrets::Vault;
use tokio::sync::{Notify, mpsc};
use tokio_util::task::TaskTracker;
use workers::{Hub, HubParts};

use crate::admin_socket::AdminSocket;
use crate::backups::Keeper;
use crate::config::Config;
use crate::http::{Destination, RequestHook, Routes};
use crate::live_config::{Effective, LiveConfig};
use crate::managed_keys::{self, CertificateRenewal};
use crate::trace_export::{TraceDestination, TraceExporter};
use crate::wiring::{self, ClusterAccess, PeerAccess, RunningActors};
use api::Api;
use api::health::{LocalNode, Monitor, obstacles};
pub(crate) use boot::new_boot_id;
pub use error::Error;
pub use process::RunningNode;
use process::{FILE_CHECK_INTERVAL, Process};
pub(crate) use process::{bind, certificate_files, lock_data_dir};
pub(crate) use services::Services;
pub use worker::Worker;

/// Still refers to the running binary after an upgrade has replaced the file on disk.
pub(crate) const OWN_PROGRAM: &str = "/proc/self/exe";

/// More than the pause between two rounds of health checks, which grows with the members.
const HEALTH_PAUSE: Duration = Duration::from_secs(60);

/// A running peer.
pub struct Server {
    /// The address that the API listens on.
    pub http_addr: std::net::SocketAddr,
    pub node: domain::NodeId,
    pub store: Store,
    pub storage: replication::ClusterStorage,
    /// Lets a test that runs the node in its own process act between requests.
    pub request_hook: Arc<std::sync::OnceLock<RequestHook>>,
    actors: actors::root::Handle,
    links: Arc<dyn Fn() -> transport::Counters + Send + Sync>,
    streams: TaskTracker,
    process: Process,
}

impl Server {
    /// Starts a node.
    ///
    /// # Errors
    /// Fails if a configured file, the data directory or a port cannot be used, or if the store or the actors
    /// do not start.
    pub async fn start(config: &Config) -> Result<Self, Error> {
        Self::start_with(config, Path::new(OWN_PROGRAM)).await
    }

    /// Starts a node inside another program, such as a test. `program` is the path of this build's `troupe`
    /// binary, which the node runs as a child process to parse workflow files.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Server::start`].
    pub async fn start_with(config: &Config, program: &Path) -> Result<Self, Error> {
        let name: NodeName = config.node.name.parse()?;
        let keys = [&config.cluster.ca_key, &config.secrets.key_file];
        if config.cluster.manages_keys && keys.iter().any(|path| path.as_os_str().is_empty()) {
            return Err(Error::ManagedKeysMissing);
        }
        let board = crate::task_host::new_board();
        let renewal = config.cluster.manages_keys.then(|| CertificateRenewal {
            files: certificate_files(config),
            ca_key: config.cluster.ca_key.clone(),
            https_file: managed_keys::https_file(config),
            hosts: config.http.hosts(),
            tasks: board.clone(),
        });
        // The certificate may have expired while the machine was off.
        if let Some(renewal) = &renewal {
            renewal.renew_if_due().await;
        }
        let vault = load_vault(config)?;
        let from_file = Effective::from_file(config)?;
        let trace_destination = TraceDestination::from_config(config)?;
        // Set up fault injection for tests. This must happen before the store applies any entry.
        actors::plant_faults();
        let (mut process, http) = Process::open(config, board.clone()).await?;
        let mut with_slots = Box::new(config.clone());
        slots::choose(&mut with_slots);
        let config = &*with_slots;
        let Process { node, boot, http_addr, .. } = process;
        let identity = process.identity.clone();
        let https = process.https.clone();
        let port = transport::Port::bind(
            &config.cluster.listen,
            identity.clone(),
            crate::open_files::cluster_port_limits(config),
        )
        .await?;
        let local = port.local_addr()?.to_string();
        let cluster_addr =
            if config.cluster.advertise.is_empty() { local } else { config.cluster.advertise.clone() };
        let incoming = port.incoming(transport::Protocol::Raft)?;
        let actor_links = port.incoming(transport::Protocol::Actors)?;
        let bulk_links = port.incoming(transport::Protocol::Bulk)?;
        let worker_links = port.incoming(transport::Protocol::Worker)?;
        let strangers = port.join_connections()?;
        let signer = load_signer(config)?;
        let dialer = transport::Dialer::new(identity.clone());
        let services = process.services.clone();
        let shutdown = services.shutdown.clone();
        let streams = TaskTracker::new();
        let links = Arc::new(port.counters());
        services.add_listener("cluster port", port.run(shutdown.child_token(), board.clone()));
        let store = Box::pin(Store::open(Options {
            data_dir: config.node.data_dir.clone(),
            node,
            boot,
            name: name.clone(),
            cluster_addr: cluster_addr.clone(),
            seeds: config.cluster.seeds.clone(),
            bootstrap_expect: config.cluster.bootstrap_expect,
            tasks: board.clone(),
            transport: Arc::new(dialer),
            incoming: Box::new(incoming),
            disk: Arc::new(LocalDisk),
            clock: Arc::new(SystemClock),
            timings: raft_timings(config),
            log_sizes: LogSizes { segment: config.raft.log_segment_mib << 20, ..LogSizes::default() },
            min_free: config.raft.min_free_mib << 20,
            voting: voting_options(config),
            compaction: Compaction::default(),
        }))
        .await?;
        // Before the actors start, because a copy must not touch the first process's containers or queue.
        if let Err(notice) = store.ensure_first().await {
            shutdown.cancel();
            store.shutdown().await;
            return Err(Error::Copy { notice, right: "join" });
        }
        clock::follow(store.clock());
        let is_drill = store.state().is_drill();
        if is_drill {
            egress::begin_drill();
        }
        let live = LiveConfig::new(from_file, Arc::new(store.clone()), vault.clone(), board.clone());
        let mailer = if is_drill { None.into() } else { live.part(|now| now.mailer.clone()) };
        let trace_destination = trace_destination.filter(|_| !is_drill);
        store.accept_joins(strangers, signer, managed_keys::source(config));
        if let Some(renewal) = renewal {
            let reloads = identity.reloads();
            let live = Arc::clone(&live);
            services.add("renewal", move || renewal.clone().repeat(reloads.clone(), Arc::clone(&live)));
        }
        let actor_links = store.members_only(actor_links);
        let bulk_links = store.members_only(bulk_links);
        process.reloads.extend(watch_secret_keys(config, &vault, &store, &process));
        let advertised = process.advertised_http_addr(config);
        let base_url = config.http.base_url(&advertised);
        let exporter = trace_destination
            .map(|to| TraceExporter::new(to, store.clone(), base_url.clone(), board.clone()));
        let http_port = config.http.proxies.is_empty().then_some(http_addr.port());
        let notify = notify::Settings {
            base_url,
            own_url: config.http.own_url(&advertised),
            http_port,
            vault: vault.clone(),
            mailer,
            ..Default::default()
        };
        let access = PeerAccess {
            store: store.clone(),
            cluster_addr,
            identity: identity.clone(),
            actors: actor_links,
            bulk: bulk_links,
            notify: notify.clone(),
        };
        let access = ClusterAccess::Peer(access.into());
        let shared_faults = obstacles::SharedFaults::default();
        let fitness = obstacles::of_peer(node, store.clone(), vault.clone());
        let fitness = obstacles::add_proofs(fitness, board.clone(), shared_faults.clone());
        let context = wiring::NodeContext {
            node,
            boot,
            name,
            http_addr: advertised,
            fitness,
            access,
            tasks: board.clone(),
            services: services.clone(),
            live: Arc::clone(&live),
        };
        let RunningActors { actors, storage, fitness, mirrors, sources, work, outputs } =
            Box::pin(wiring::start(config, context, program)).await?;
        let examined = LocalNode {
            node,
            tasks: board,
            shared_faults,
            store: store.clone(),
            fitness,
            actors: actors.board().clone(),
            identity: identity.clone(),
            https: https.clone(),
            traces: exporter.as_ref().map(TraceExporter::status),
        };
        let health = Monitor::new(examined.clone(), actors.gateway().clone(), storage.clone());
        let monitor = health.clone();
        let hub_health = health.clone();
        let longest_wait = HEALTH_PAUSE + raft_timings(config).hand_over_timeout();
        services.root.add(services.child("health", move || monitor.clone().run()).with_timer(longest_wait));
        let peer = wiring::local_peer(config, &storage, &notify)?;
        let api = Api {
            store: store.clone().into(),
            http: config.http.clone(),
            config: live.clone(),
            hook_memory: api::HookMemory::default(),
            added_workflows: api::test_results::AddedWorkflows::default(),
            hook_readers: api::hook_parser_permits(),
            body_memory: api::request::body_memory_budget(),
            queue: config.queue.clone(),
            storage: storage.clone(),
            providers: config.pools.parsed(),
            actors: actors.board().clone(),
            health,
            gateway: actors.gateway().clone(),
            runners: actors.runners().clone(),
            identity: identity.clone(),
            issuer: wiring::issuer(config, vault.clone()),
            vault,
            connector: forge_sync::Connector::new(
                Arc::new(store.clone()),
                notify.clone(),
                wiring::github_app(&config.github_app)?,
                process.board.clone(),
            ),
            mirrors: mirrors.clone(),
            sources,
            notify,
            tasks: streams.clone(),
            shutdown: shutdown.clone(),
        };
        let routes = Routes::new(api, &config.log);
        let request_hook = Arc::clone(&routes.hook);
        let serve_http =
            crate::http::serve_links(&config.http, process.shown.clone(), routes.clone(), shutdown.clone());
        let gateway = actors.gateway().clone();
        let settings = config.settings_for_workers();
        let hub = Hub::new(HubParts {
            stall: Box::new(move || hub_health.stall()),
            store: store.clone(),
            gateway,
            identity,
            storage: storage.clone(),
            outputs,
            work,
            peer,
            mirrors,
            settings,
            serve_http,
        });
        actors.answer_other_requests(other_requests(examined, Arc::downgrade(&hub)));
        supervise_hub(&services, hub, worker_links);
        let backups = (store.clone(), storage.clone(), program.to_owned());
        services.add("backups", move || {
            let (store, storage, program) = backups.clone();
            Keeper::follow(Arc::clone(&live), store, storage, program)
        });
        if let Some(exporter) = exporter {
            let exporter = Arc::new(exporter);
            let gateway = actors.gateway().clone();
            services.add("traces", move || Arc::clone(&exporter).run(gateway.clone()));
        }
        serve_admin_socket(&process, store.clone());
        process.serve_http(config, http, Destination::Here(routes));
        tracing::info!(%node, %http_addr, "the node is running");
        Ok(Self { http_addr, node, store, storage, request_hook, actors, links, streams, process })
    }

    /// Stops the node. Hands over leadership first, then shuts down streams, actors, listeners and the store.
    /// Containers keep running.
    pub async fn stop(self) {
        self.store.hand_over().await;
        self.process.services.shutdown.cancel();
        self.streams.close();
        self.streams.wait().await;
        self.actors.shutdown().await;
        self.process.services.wait_for_listeners().await;
        self.store.shutdown().await;
    }
}

impl RunningNode for Server {
    fn parts(&self) -> (&Process, &actors::root::Handle) {
        (&self.process, &self.actors)
    }

    fn collector(&self) -> Arc<dyn Fn() -> transport::Counters + Send + Sync> {
        let store = self.store.clone();
        let links = Arc::clone(&self.links);
        Arc::new(move || {
            store.update_leader_gauge();
            links()
        })
    }

    async fn failed(&mut self) -> Error {
        let data_dir = self.process.data_dir.clone();
        tokio::select! {
            why = self.actors.failed() => Error::ActorsFailed { why },
            removed = self.store.removed() => Error::Removed { node: removed.node, name: removed.name },
            notice = self.store.replaced() => Error::Copy { notice, right: "join" },
            why = self.store.failed() => Error::RaftFailed { why, data_dir },
        }
    }

    fn hand_over(&self) -> BoxFuture<'static, ()> {
        let store = self.store.clone();
        Box::pin(async move { store.hand_over().await })
    }

    async fn stop(self) {
        self.stop().await;
    }
}

/// Reads the certificates and keys that a start reads, and changes nothing. Blocking.
pub(crate) fn check_files(config: &Config) -> Result<(), Error> {
    process::load_identity(config)?;
    process::load_https_certificate(config)?;
    load_vault(config)?;
    load_signer(config)?;
    Effective::from_file(config)?;
    wiring::github_app(&config.github_app)?;
    config.traces.resolve()?;
    Ok(())
}

fn supervise_hub(services: &Services, hub: Arc<Hub>, links: mpsc::Receiver<transport::Link>) {
    // Each start of the hub takes over the queue of new links.
    let links = Arc::new(tokio::sync::Mutex::new(links));
    services.add("hub", move || {
        let hub = Arc::clone(&hub);
        let links = Arc::clone(&links);
        async move { hub.run(&mut *links.lock().await).await }
    });
}

fn serve_admin_socket(process: &Process, store: Store) {
    let socket = match AdminSocket::bind(&process.data_dir) {
        Ok(socket) => Arc::new(socket),
        Err(error) => {
            return tracing::warn!(%error, "cannot open admin.sock, so `troupe login --local` will fail");
        }
    };

    let node = process.node;
    let identity = process.identity.clone();
    let board = process.board.clone();
    process.services.add("admin socket", move || {
        Arc::clone(&socket).serve(store.clone(), node, identity.clone(), board.clone())
    });
}

/// The hub is weak, because it holds the gateway that holds this handler.
fn other_requests(node: LocalNode, hub: Weak<Hub>) -> Handler {
    Arc::new(move |request| {
        let node = node.clone();
        let hub = hub.upgrade().ok_or(Rejection::Unavailable);
        Box::pin(async move {
            match request {
                Request::WriteToWorkerShell { worker, id, input } => {
                    hub?.write_to_shell(worker, id, input).await
                }
                Request::PingWorker { worker, except } => {
                    Ok(Answer::WorkerAddress(hub?.ping_worker(worker, except).await))
                }
                _ => Ok(Answer::Checkup(node.checkup(hub?.troubles()).into())),
            }
        })
    })
}

/// Loads the keys that encrypt secrets. Returns an empty vault if no key file is configured.
fn load_vault(config: &Config) -> Result<Vault, Error> {
    let file = &config.secrets.key_file;
    if file.as_os_str().is_empty() {
        tracing::warn!("secrets.key_file is not set: repositories cannot be registered through this node");
        return Ok(Vault::default());
    }
    Ok(Vault::read(file)?)
}

/// Watches the secrets key file, and keeps announcing this node's keys and shared settings to the cluster.
/// Notifying the returned handle forces a reload. There is none without a key file.
fn watch_secret_keys(
    config: &Config,
    vault: &Vault,
    store: &Store,
    process: &Process,
) -> Option<Arc<Notify>> {
    let announced = (vault.clone(), Arc::new(config.shared_settings()), store.clone(), process.board.clone());
    let node = process.node;
    let url = config.http.own_url(&process.advertised_http_addr(config));
    process.services.add("announcer", move || {
        let url = url.clone();
        let (vault, settings, store, board) = announced.clone();
        async move { actors::announce::keep_announced(&vault, settings, url, &store, node, &board).await }
    });

    let file = &config.secrets.key_file;
    if file.as_os_str().is_empty() {
        return None;
    }
    let watched = (vault.clone(), file.clone(), process.board.clone());
    Some(process.services.add_reloader("keys", move |reload, stop| {
        let (vault, file, board) = watched.clone();
        async move { vault.watch_key_file(&file, FILE_CHECK_INTERVAL, &reload, &stop, &board).await }
    }))
}

fn voting_options(config: &Config) -> Voting {
    let dead_after = Duration::from_millis(config.cluster.dead_after_ms);
    Voting { max_voters: config.cluster.max_voters, dead_after }
}

/// Loads the signer for the certificates of joining nodes. Returns `None` if `cluster.ca_key` is not set.
fn load_signer(config: &Config) -> Result<Option<transport::ca::Signer>, Error> {
    let ca = &config.cluster.ca;
    let key = &config.cluster.ca_key;
    if key.as_os_str().is_empty() {
        return Ok(None);
    }
    transport::ca::Signer::load(ca, key).map(Some).map_err(Error::CaKey)
}

fn raft_timings(config: &Config) -> Timings {
    Timings {
        heartbeat: Duration::from_millis(config.raft.heartbeat_ms),
        election: Duration::from_millis(config.raft.election_ms),
        propose: Duration::from_millis(config.raft.propose_timeout_ms),
    }
}

//! Starts a node (identity, cluster port, store, HTTP, metrics) and stops it in order.

use std::fs::File;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use domain::NodeName;
use raft_store::clock::SystemClock;
use raft_store::disk::LocalDisk;
use raft_store::{Compaction, LogSizes, Options, Store, Timings, Voting};
use secrets::Vault;
use tokio::net::TcpListener;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use transport::HttpsCertificate;

use crate::config::{Config, Mail, OnStop};
use crate::http::Routes;
use crate::managed_keys::{self, CertificateRenewal};
use crate::telemetry;
use crate::wiring::{self, RunningActors};
use api::Api;
use api::health::{LocalNode, Monitor};

/// How long in-flight requests may take to finish when the node stops.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);
/// How often to check the certificate and key files for changes.
const FILE_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// An error that prevents a node from starting or forces it to stop.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Name(#[from] domain::ParseIdError),
    #[error("cannot use the data directory {}: {source} (see node.data_dir)", path.display())]
    DataDir { path: PathBuf, source: std::io::Error },
    #[error("the data directory {} is used by another process; stop it, or choose another node.data_dir", path.display())]
    Locked { path: PathBuf },
    #[error(transparent)]
    Identity(#[from] raft_store::identity::Error),
    #[error(transparent)]
    Links(#[from] transport::Error),
    #[error(
        "cannot use the certificates of cluster.ca, cluster.cert and cluster.key: {0}; make them with `troupe ca init` and `troupe ca issue`"
    )]
    Certificates(#[source] transport::Error),
    #[error("cannot serve HTTPS with http.cert and http.key: {0}")]
    Https(#[source] transport::Error),
    #[error(
        "cannot serve HTTPS with only one of http.cert and http.key; set both, even if they are the same file"
    )]
    HttpsIncomplete,
    #[error("set cluster.ca_key and secrets.key_file, because cluster.manages_keys needs both")]
    ManagedKeysMissing,
    #[error("cannot send mail: {0}")]
    Mail(#[from] notify::Error),
    #[error(
        "the certificate is for {certificate:?}, but node.name is {name:?}; issue one with `troupe ca issue`"
    )]
    WrongCertificate {
        /// The name in the certificate.
        certificate: String,
        name: String,
    },
    #[error(transparent)]
    Store(#[from] raft_store::OpenError),
    #[error(transparent)]
    Secrets(#[from] secrets::KeyFileError),
    #[error(transparent)]
    Tree(#[from] wiring::Error),
    /// The actors were restarted too often.
    #[error("stopping this node, because its actors keep failing: {why}; see its log")]
    ActorsFailed {
        /// The failing actor's name and its last error.
        why: String,
    },
    /// Raft has stopped with a fatal error.
    #[error(
        "this node can no longer take part in its cluster: {why} (check the disk of {}, then start it again)",
        data_dir.display()
    )]
    RaftFailed { why: String, data_dir: PathBuf },
    #[error(
        "cannot use the CA's key of cluster.ca_key with cluster.ca: {0}; leave \
         cluster.ca_key empty on nodes without this key"
    )]
    CaKey(#[source] transport::Error),
    #[error(
        "this node ({name}, id {node}) was removed from its cluster, and its id is never \
         used again; to let this machine join again, run `troupe cluster reseed --config FILE` here. Or run `troupe \
         token create NAME --right join` in the cluster, then move {} and the certificate and key away here and run \
         `troupe node --join TOKEN`",
        data_dir.display()
    )]
    Removed { node: domain::NodeId, name: String, data_dir: PathBuf },
    #[error("cannot listen on {addr}: {source} (another process may use it; see {field})")]
    Bind { field: &'static str, addr: String, source: std::io::Error },
}

/// A running node.
pub struct Server {
    /// The address that the API listens on.
    pub http_addr: std::net::SocketAddr,
    pub node: domain::NodeId,
    pub store: Store,
    actors: actors::root::Handle,
    data_dir: PathBuf,
    on_stop: OnStop,
    links: Arc<dyn Fn() -> transport::Counters + Send + Sync>,
    identity: transport::Identity,
    https: Option<HttpsCertificate>,
    /// Wakes the file watchers for the cluster certificates, the secret keys and the HTTPS certificate.
    reloads: [Arc<Notify>; 3],
    shutdown: CancellationToken,
    tasks: TaskTracker,
    streams: TaskTracker,
    /// Locks the data directory until dropped.
    _lock: File,
}

impl Server {
    /// Starts a node.
    ///
    /// # Errors
    /// Fails if a configured file, the data directory or a port cannot be used, or if the store or the actors
    /// do not start.
    pub async fn start(config: &Config) -> Result<Self, Error> {
        // `/proc/self/exe` still refers to the running binary after an upgrade has replaced the file on disk.
        Self::start_with(config, Path::new("/proc/self/exe")).await
    }

    /// Starts a node inside another program, such as a test. `program` is the path of this build's `troupe`
    /// binary, which the node runs as a child process to parse workflow files.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Server::start`].
    pub async fn start_with(config: &Config, program: &Path) -> Result<Self, Error> {
        let name: NodeName = config.node.name.parse()?;
        let files = transport::Files {
            ca: config.cluster.ca.clone(),
            cert: config.cluster.cert.clone(),
            key: config.cluster.key.clone(),
        };
        let keys = [&config.cluster.ca_key, &config.secrets.key_file];
        if config.cluster.manages_keys && keys.iter().any(|path| path.as_os_str().is_empty()) {
            return Err(Error::ManagedKeysMissing);
        }
        let renewal = config
            .cluster
            .manages_keys
            .then(|| CertificateRenewal { files: files.clone(), ca_key: config.cluster.ca_key.clone() });
        // The certificate may have expired while the machine was off.
        if let Some(renewal) = &renewal {
            renewal.renew_if_due().await;
        }
        let identity = transport::Identity::load(files).map_err(Error::Certificates)?;
        if identity.name().as_str() != name.as_str() {
            let certificate = identity.name().as_str().to_owned();
            return Err(Error::WrongCertificate { certificate, name: name.to_string() });
        }
        let (vault, https, mailer) =
            (load_vault(config)?, load_https_certificate(config)?, build_mailer(config)?);
        let lock = lock_data_dir(&config.node.data_dir)?;
        // Set up fault injection for tests. This must happen before the store applies any entry.
        actors::plant_faults();
        let node = raft_store::identity::load_or_create(&LocalDisk, &config.node.data_dir)?;
        // Bind before opening the store, so that a busy port is reported before anything has started.
        let http = bind("http.listen", &config.http.listen).await?;
        let http_addr = http.local_addr().map_err(|source| Error::Bind {
            field: "http.listen",
            addr: config.http.listen.clone(),
            source,
        })?;
        let port =
            transport::Port::bind(&config.cluster.listen, identity.clone(), transport::Limits::default())
                .await?;
        let local = port.local_addr()?.to_string();
        let cluster_addr =
            if config.cluster.advertise.is_empty() { local } else { config.cluster.advertise.clone() };
        let incoming = port.incoming(transport::Protocol::Raft)?;
        let actor_links = port.incoming(transport::Protocol::Actors)?;
        let bulk_links = port.incoming(transport::Protocol::Bulk)?;
        let (strangers, signer) = (port.join_connections()?, load_signer(config)?);
        let dialer = transport::Dialer::new(identity.clone());
        let (shutdown, tasks, streams) = (CancellationToken::new(), TaskTracker::new(), TaskTracker::new());
        let links = Arc::new(port.counters());
        tasks.spawn(port.run(shutdown.child_token()));
        let reload = Arc::new(Notify::new());
        let (watched, signal, stop) = (identity.clone(), Arc::clone(&reload), shutdown.child_token());
        tasks.spawn(async move { watched.watch(FILE_CHECK_INTERVAL, &signal, &stop).await });
        let store = Box::pin(Store::open(Options {
            data_dir: config.node.data_dir.clone(),
            node,
            name: name.clone(),
            cluster_addr: cluster_addr.clone(),
            seeds: config.cluster.seeds.clone(),
            bootstrap_expect: config.cluster.bootstrap_expect,
            transport: Arc::new(dialer.clone()),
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
        store.accept_joins(strangers, signer, managed_keys::source(config));
        if let Some(renewal) = renewal {
            tasks.spawn(shutdown.child_token().run_until_cancelled_owned(renewal.repeat()));
        }
        let (actor_links, bulk_links) = (store.members_only(actor_links), store.members_only(bulk_links));
        let reload_keys = watch_secret_keys(config, &vault, node, &store, &tasks, &shutdown);
        let reloads = [reload, reload_keys, watch_https_certificate(https.clone(), &tasks, &shutdown)];
        let advertised = if config.http.advertise.is_empty() {
            http_addr.to_string()
        } else {
            config.http.advertise.clone()
        };
        let base_url = config.http.base_url(&advertised);
        let notify = notify::Settings { base_url, vault: vault.clone(), mailer, ..Default::default() };
        let context = wiring::NodeContext {
            node,
            name,
            cluster_addr,
            http_addr: advertised,
            dialer,
            actors: actor_links,
            bulk: bulk_links,
            vault: vault.clone(),
            notify: notify.clone(),
        };
        let RunningActors { actors, storage, fitness, mirrors, guard } =
            Box::pin(wiring::start(config, &store, context, program)).await?;
        let examined = LocalNode {
            node,
            store: store.clone(),
            fitness,
            actors: actors.board().clone(),
            identity: identity.clone(),
            https: https.clone(),
        };
        let health = Monitor::new(examined.clone(), actors.gateway().clone(), storage.clone());
        actors.answer_checkups(move || examined.checkup());
        tasks.spawn(shutdown.child_token().run_until_cancelled_owned(guard));
        tasks.spawn(shutdown.child_token().run_until_cancelled_owned(health.clone().run()));
        let api = Api {
            store: store.clone(),
            http: config.http.clone(),
            hook_memory: api::hook_memory_budget(),
            hook_readers: api::hook_parser_permits(),
            body_memory: api::request::body_memory_budget(),
            queue: config.queue.clone(),
            storage,
            actors: actors.board().clone(),
            health,
            gateway: actors.gateway().clone(),
            runners: actors.runners().clone(),
            identity: identity.clone(),
            issuer: wiring::issuer(config, vault.clone()),
            vault,
            connector: teams::Connector::new(Arc::new(store.clone()), notify.clone()),
            mirrors,
            notify,
            tasks: streams.clone(),
            shutdown: shutdown.clone(),
        };
        tasks.spawn(crate::http::serve(
            http,
            https.clone(),
            config.http.clone(),
            Routes::new(api, &config.log),
            shutdown.clone(),
            SHUTDOWN_GRACE,
        ));
        tracing::info!(%node, %http_addr, "the node is running");
        let data_dir = config.node.data_dir.clone();
        Ok(Self {
            http_addr,
            node,
            store,
            actors,
            data_dir,
            on_stop: config.runner.on_stop,
            links,
            identity,
            https,
            reloads,
            shutdown,
            tasks,
            streams,
            _lock: lock,
        })
    }

    /// Serves `/metrics` on a separate listener.
    ///
    /// # Errors
    /// Returns [`Error::Bind`] if the address cannot be bound.
    pub async fn serve_metrics(
        &self,
        listen: &str,
        handle: metrics_exporter_prometheus::PrometheusHandle,
    ) -> Result<(), Error> {
        let listener = bind("metrics.listen", listen).await?;
        let (links, identity, https) = (Arc::clone(&self.links), self.identity.clone(), self.https.clone());
        let store = self.store.clone();
        let collect = move || {
            store.update_leader_gauge();
            telemetry::record_links(&links(), identity.expiry());
            https.iter().for_each(crate::http::tls::record_expiry);
        };
        self.tasks.spawn(telemetry::serve(listener, handle, collect, self.shutdown.clone()));
        Ok(())
    }

    /// Reloads the node's certificates, the CA's certificates and the keys for secrets. An invalid file is
    /// logged and ignored.
    pub fn reload_files(&self) {
        self.reloads.iter().for_each(|reload| reload.notify_one());
    }

    /// Waits until the node must exit: its actors or Raft failed permanently, or it was removed from the
    /// cluster.
    pub async fn failed(&mut self) -> Error {
        tokio::select! {
            why = self.actors.failed() => Error::ActorsFailed { why },
            removed = self.store.removed() => Error::Removed {
                node: removed.node,
                name: removed.name,
                data_dir: self.data_dir.clone(),
            },
            why = self.store.failed() => Error::RaftFailed { why, data_dir: self.data_dir.clone() },
        }
    }

    /// Stops this node's attempts after its removal from the cluster. Waits at most `SHUTDOWN_GRACE`.
    pub async fn end_attempts(&self) {
        if tokio::time::timeout(SHUTDOWN_GRACE, self.actors.runners().kill_all_attempts()).await.is_err() {
            tracing::warn!("timed out ending attempts; their containers may still be running");
        }
    }

    /// Prepares a planned stop according to `runner.on_stop`, while the node keeps serving. Unless the jobs
    /// are left running, it hands over leadership and waits until they have finished or been requeued. If the
    /// future is dropped, the remaining attempts keep running and the next start adopts them.
    pub fn leave(&self) -> impl Future<Output = ()> + Send + use<> {
        let (store, on_stop) = (self.store.clone(), self.on_stop);
        let jobs_ended = self.actors.leave(on_stop == OnStop::Requeue);
        async move {
            if on_stop == OnStop::Leave {
                return;
            }
            store.hand_over().await;
            tracing::info!("this node takes no new jobs and waits for the running ones");
            match jobs_ended.await {
                Ok(()) => tracing::info!("no jobs are running on this node any more"),
                Err(error) => {
                    tracing::warn!(%error, "cannot announce that this node is stopping; its jobs keep running")
                }
            }
        }
    }

    /// Stops the node. Hands over leadership first, then shuts down streams, actors, listeners and the store.
    /// Containers keep running.
    pub async fn stop(self) {
        self.store.hand_over().await;
        self.shutdown.cancel();
        self.streams.close();
        self.streams.wait().await;
        self.actors.shutdown().await;
        self.tasks.close();
        self.tasks.wait().await;
        self.store.shutdown().await;
    }
}

fn build_mailer(config: &Config) -> Result<Option<notify::Mailer>, notify::Error> {
    let Mail { url, user, password_file, from } = config.mail.clone();
    (!url.is_empty())
        .then(|| notify::Mailer::new(&notify::MailSettings { url, user, password_file, from }))
        .transpose()
}

fn load_https_certificate(config: &Config) -> Result<Option<HttpsCertificate>, Error> {
    let http = &config.http;
    if http.is_tls() == http.key.as_os_str().is_empty() {
        return Err(Error::HttpsIncomplete);
    }
    http.is_tls().then(|| HttpsCertificate::load(&http.cert, &http.key)).transpose().map_err(Error::Https)
}

/// Watches the HTTPS certificate's files for a renewal. Notifying the returned handle forces a reload.
fn watch_https_certificate(
    https: Option<HttpsCertificate>,
    tasks: &TaskTracker,
    shutdown: &CancellationToken,
) -> Arc<Notify> {
    let reload = Arc::new(Notify::new());
    if let Some(https) = https {
        let (reload, stop) = (Arc::clone(&reload), shutdown.child_token());
        tasks.spawn(async move { https.watch(FILE_CHECK_INTERVAL, &reload, &stop).await });
    }
    reload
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
/// Notifying the returned handle forces a reload.
fn watch_secret_keys(
    config: &Config,
    vault: &Vault,
    node: domain::NodeId,
    store: &Store,
    tasks: &TaskTracker,
    shutdown: &CancellationToken,
) -> Arc<Notify> {
    let reload = Arc::new(Notify::new());
    let file = config.secrets.key_file.clone();
    if !file.as_os_str().is_empty() {
        let (vault, reload, stop) = (vault.clone(), Arc::clone(&reload), shutdown.child_token());
        tasks.spawn(async move { vault.watch_key_file(&file, FILE_CHECK_INTERVAL, &reload, &stop).await });
    }
    let (vault, store, settings) = (vault.clone(), store.clone(), Arc::new(config.shared_settings()));
    let announce = async move { actors::announce::keep_announced(&vault, settings, &store, node).await };
    tasks.spawn(shutdown.child_token().run_until_cancelled_owned(announce));
    reload
}

fn voting_options(config: &Config) -> Voting {
    let dead_after = Duration::from_millis(config.cluster.dead_after_ms);
    Voting { max_voters: config.cluster.max_voters, dead_after }
}

/// Loads the signer for the certificates of joining nodes. Returns `None` if `cluster.ca_key` is not set.
fn load_signer(config: &Config) -> Result<Option<transport::ca::Signer>, Error> {
    let (ca, key) = (&config.cluster.ca, &config.cluster.ca_key);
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

pub(crate) async fn bind(field: &'static str, addr: &str) -> Result<TcpListener, Error> {
    TcpListener::bind(addr).await.map_err(|source| Error::Bind { field, addr: addr.to_owned(), source })
}

/// Removes group and other permissions from the data directory. The files inside cannot be protected
/// individually, because containers need access to them.
fn restrict_to_owner(path: &Path) -> std::io::Result<()> {
    let mode = std::fs::metadata(path)?.permissions().mode();
    if mode & 0o1000 != 0 {
        return Err(std::io::Error::other("it has the sticky bit, so it is meant for all users"));
    }
    if mode & 0o077 == 0 {
        return Ok(());
    }
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode & !0o077))
}

/// Creates the data directory, restricts it to its owner and locks it. Fails if another process has the lock.
pub(crate) fn lock_data_dir(path: &std::path::Path) -> Result<File, Error> {
    let failed = |source| Error::DataDir { path: path.to_owned(), source };
    std::fs::create_dir_all(path).map_err(failed)?;
    if let Err(error) = restrict_to_owner(path) {
        tracing::warn!(path = %path.display(), %error, "cannot close node.data_dir to other users, who can read it");
    }
    let file =
        File::options().create(true).truncate(false).write(true).open(path.join("lock")).map_err(failed)?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(std::fs::TryLockError::WouldBlock) => Err(Error::Locked { path: path.to_owned() }),
        Err(std::fs::TryLockError::Error(source)) => Err(failed(source)),
    }
}

//! What peers and workers share: the data directory, certificates, listeners, and the steps of a stop.

use std::fs::File;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use common::tasks::TaskBoard;
use domain::{BootId, NodeId};
use futures::future::BoxFuture;
use metrics_exporter_prometheus::PrometheusHandle;
use raft_store::disk::LocalDisk;
use tokio::net::TcpListener;
use tokio::sync::Notify;
use transport::{Files, HttpsCertificate, Identity};

use super::error::Error;
use super::services::Services;
use crate::config::{Config, OnStop, Role};
use crate::http::tls::Certificate;
use crate::http::{Destination, MetricsPage};
use crate::{managed_keys, proofs, telemetry};

const ANNOUNCEMENT_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(2);
/// How long in-flight requests may take to finish when the node stops.
pub(super) const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);
/// How often to check the certificate and key files for changes.
pub(super) const FILE_CHECK_INTERVAL: Duration = Duration::from_secs(10);

pub struct Process {
    pub(super) node: NodeId,
    pub(super) boot: BootId,
    pub(super) http_addr: SocketAddr,
    pub(super) data_dir: PathBuf,
    pub(super) identity: Identity,
    /// The certificate of `http.cert`.
    pub(super) https: Option<HttpsCertificate>,
    /// What the HTTP port shows. A worker has only that of `http.cert`.
    pub(super) shown: Option<Certificate>,
    /// Wakes the watchers of certificates and keys.
    pub(super) reloads: Vec<Arc<Notify>>,
    pub(super) services: Services,
    pub(super) board: TaskBoard,
    on_stop: OnStop,
    /// Locks the data directory until dropped.
    _lock: File,
}

pub(crate) fn certificate_files(Config { cluster, .. }: &Config) -> Files {
    Files { ca: cluster.ca.clone(), cert: cluster.cert.clone(), key: cluster.key.clone() }
}

impl Process {
    /// Also binds the HTTP port, so that a busy one is reported before anything has started.
    pub(super) async fn open(config: &Config, board: TaskBoard) -> Result<(Self, TcpListener), Error> {
        let identity = load_identity(config)?;
        let https = load_https_certificate(config)?;
        let data_dir = config.node.data_dir.clone();
        let lock = lock_data_dir(&data_dir)?;
        let node = raft_store::identity::load_or_create(&LocalDisk, &data_dir)?;
        let field = "http.listen";
        let addr = config.http.listen.clone();
        let http = bind(field, &addr).await?;
        let http_addr = http.local_addr().map_err(|source| Error::Bind { field, addr, source })?;

        let services = Services::start();
        let mut reloads = vec![watch_identity(identity.clone(), &services, board.clone())];
        let file = https.clone().or_else(|| load_own_https_certificate(config));
        reloads.extend(file.clone().map(|file| watch_https_certificate(file, &services, board.clone())));
        let of_node = (!identity.is_worker()).then(|| Certificate::Node(identity.clone()));
        let shown = file.map(Certificate::File).or(of_node);
        let results = board.clone();
        services.add("file proof", move || proofs::prove_files(results.clone()));

        let on_stop = config.runner.on_stop;
        Ok((
            Self {
                node,
                boot: super::new_boot_id(&lock),
                http_addr,
                data_dir,
                identity,
                https,
                shown,
                reloads,
                services,
                board,
                on_stop,
                _lock: lock,
            },
            http,
        ))
    }

    pub(super) fn advertised_http_addr(&self, Config { http, .. }: &Config) -> String {
        if http.advertise.is_empty() { self.http_addr.to_string() } else { http.advertise.clone() }
    }

    pub(super) fn serve_http(&self, config: &Config, listener: TcpListener, to: Destination) {
        let shown = self.shown.clone();
        let stop = self.services.shutdown.clone();
        let board = self.board.clone();
        let serve = crate::http::serve(listener, shown, config.http.clone(), to, stop, SHUTDOWN_GRACE, board);
        self.services.add_listener("http port", serve);
    }
}

/// Ends what a node has started if its start fails later.
impl Drop for Process {
    fn drop(&mut self) {
        self.services.shutdown.cancel();
        self.services.root.stop();
    }
}

pub trait RunningNode: Sized {
    fn parts(&self) -> (&Process, &actors::root::Handle);

    /// Waits until the node must exit: a part has failed for good, or the node was removed from the cluster.
    fn failed(&mut self) -> impl Future<Output = Error>;

    /// Containers keep running.
    fn stop(self) -> impl Future<Output = ()>;

    /// Returns what is called for each scrape of the metrics.
    fn collector(&self) -> Arc<dyn Fn() -> transport::Counters + Send + Sync> {
        Arc::new(transport::Counters::default)
    }

    /// Lets another node lead.
    fn hand_over(&self) -> BoxFuture<'static, ()> {
        Box::pin(async {})
    }

    /// Serves `/metrics` on a separate listener.
    fn serve_metrics(
        &self,
        config: &Config,
        handle: PrometheusHandle,
    ) -> impl Future<Output = Result<(), Error>> {
        let (process, actors) = self.parts();
        let actors = actors.board().clone();
        let links = self.collector();
        let identity = process.identity.clone();
        let https = process.https.clone();
        let board = process.board.clone();
        let upkept = handle.clone();
        process.services.add("metrics upkeep", move || telemetry::run_upkeep(upkept.clone()));

        let render = Arc::new(move || {
            crate::task_host::record_metrics(&board);
            actors.record_metrics();
            telemetry::record_links(&links(), identity.expiry());
            https.iter().for_each(crate::http::tls::record_expiry);
            telemetry::render(&handle)
        });
        let page = MetricsPage { render, body_timeout: config.http.body_timeout() };
        async move {
            let serve = crate::http::serve(
                bind("metrics.listen", &config.metrics.listen).await?,
                None,
                MetricsPage::limits(&config.http),
                Destination::Metrics(page),
                process.services.shutdown.clone(),
                SHUTDOWN_GRACE,
                process.board.clone(),
            );
            process.services.add_listener("metrics port", serve);
            Ok(())
        }
    }

    /// Lets health name a log that cannot be written. Only a node that has its process to itself does so.
    fn watch_log(&self) {
        let (process, _) = self.parts();
        let board = process.board.clone();
        process.services.add("log watcher", move || crate::log_queue::watch(board.clone()));
    }

    /// Reloads the node's certificates, the CA's certificates and the keys for secrets. An invalid file is
    /// ignored, and health names it.
    fn reload_files(&self) {
        self.parts().0.reloads.iter().for_each(|reload| reload.notify_one());
    }

    /// Stops this node's attempts after its removal from the cluster. Waits at most `SHUTDOWN_GRACE`.
    fn end_attempts(&self) -> impl Future<Output = ()> {
        async {
            if tokio::time::timeout(SHUTDOWN_GRACE, self.parts().1.runners().kill_all_attempts())
                .await
                .is_err()
            {
                tracing::warn!("timed out ending attempts; their containers may still be running");
            }
        }
    }

    /// Prepares a planned stop according to `runner.on_stop`, while the node keeps serving. Unless the jobs
    /// are left running, it hands over leadership and waits until they have finished or been requeued. If the
    /// future is dropped, the remaining attempts keep running and the next start adopts them.
    fn leave(&self) -> BoxFuture<'static, ()> {
        let (&Process { on_stop, .. }, actors) = self.parts();
        if on_stop == OnStop::Leave {
            let announcement = actors.has_jobs().then(|| actors.announce_restart());
            return Box::pin(announce_restart(announcement));
        }

        let handed_over = self.hand_over();
        let jobs_ended = actors.leave(on_stop == OnStop::Requeue);
        Box::pin(async move {
            handed_over.await;
            tracing::info!("this node takes no new jobs and waits for the running ones");
            match jobs_ended.await {
                Ok(()) => tracing::info!("no jobs are running on this node any more"),
                Err(error) => {
                    tracing::warn!(%error, "cannot announce that this node is stopping; its jobs keep running")
                }
            }
        })
    }
}

/// Without a leader, the node stops unannounced.
async fn announce_restart<E>(announcement: Option<impl Future<Output = Result<(), E>>>) {
    let Some(announcement) = announcement else { return };
    if !matches!(tokio::time::timeout(ANNOUNCEMENT_TIMEOUT, announcement).await, Ok(Ok(()))) {
        tracing::warn!("cannot announce this node's restart; its jobs may soon start again on other nodes");
    }
}

pub(super) fn load_identity(config: &Config) -> Result<Identity, Error> {
    let identity = Identity::load(certificate_files(config)).map_err(match config.node.role {
        Role::Peer => Error::Certificates,
        Role::Worker => Error::WorkerCertificate,
    })?;
    if identity.is_worker() != (config.node.role == Role::Worker) {
        return Err(Error::WrongRole(if identity.is_worker() { "worker" } else { "peer" }));
    }
    if !identity.is_worker() && identity.name().as_str() != config.node.name {
        return Err(Error::WrongCertificate {
            certificate: identity.name().to_string(),
            name: config.node.name.clone(),
        });
    }
    Ok(identity)
}

pub(super) fn load_https_certificate(config: &Config) -> Result<Option<HttpsCertificate>, Error> {
    let http = &config.http;
    if http.is_tls() == http.key.as_os_str().is_empty() {
        return Err(Error::HttpsIncomplete);
    }
    http.is_tls().then(|| HttpsCertificate::load(&http.cert, &http.key)).transpose().map_err(Error::Https)
}

/// Returns None for a node that issues no such certificate, or has failed to. Health reports that failure.
fn load_own_https_certificate(config: &Config) -> Option<HttpsCertificate> {
    let path = managed_keys::https_file(config)?;
    HttpsCertificate::load(&path, &path).ok()
}

/// Watches the files of the node's certificate for a renewal. Notifying the returned handle forces a reload.
fn watch_identity(identity: Identity, services: &Services, board: TaskBoard) -> Arc<Notify> {
    services.add_reloader("certificate", move |reload, stop| {
        let identity = identity.clone();
        let board = board.clone();
        async move { identity.watch(FILE_CHECK_INTERVAL, &reload, &stop, &board).await }
    })
}

/// Like [`watch_identity`], for the HTTPS certificate.
fn watch_https_certificate(https: HttpsCertificate, services: &Services, board: TaskBoard) -> Arc<Notify> {
    services.add_reloader("https certificate", move |reload, stop| {
        let https = https.clone();
        let board = board.clone();
        async move { https.watch(FILE_CHECK_INTERVAL, &reload, &stop, &board).await }
    })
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

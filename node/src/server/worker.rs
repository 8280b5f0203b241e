//! Starts and stops a worker (docs/adr/0049).

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use actors::fitness::{Fitness, Obstacle};
use actors::health::StatusBoard;
use api::operations::probes::TAKES_NO_WORK;
use containers::eviction::DiskSpace;
use domain::NodeId;
use raft_store::replica::Replica as _;
use storage::traced::blocking;
use tokio::sync::Notify;
use transport::{Dialer, Files, Identity};
use workers::protocol::Request;
use workers::{LinkStatus, Uplink};

use super::error::Error;
use super::process::{Process, RunningNode, SHUTDOWN_GRACE, certificate_files};
use crate::config::{self, Config};
use crate::http::{Destination, Forwarder};
use crate::managed_keys::replace_file;
use crate::wiring::{self, ClusterAccess, NodeContext, RunningActors};

/// So often that a new CA reaches all workers within a day.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(24 * 3600);
const RENEWAL_RETRY_DELAY: Duration = Duration::from_secs(600);

pub struct Worker {
    pub http_addr: SocketAddr,
    pub node: NodeId,
    pub uplink: Arc<Uplink>,
    actors: actors::root::Handle,
    work: attempt::ContainerWork,
    process: Process,
}

impl Worker {
    /// Waits for as long as no peer answers. `program` is the path of this build's `troupe` binary.
    ///
    /// # Errors
    /// Fails if a configured file, the data directory or the port cannot be used, or if the worker was removed.
    pub async fn start(config: &Config, program: &Path) -> Result<Self, Error> {
        if !config.cluster.cert.exists() {
            return Err(Error::NotJoined);
        }
        let (mut process, http) = Process::open(config).await?;
        let unless_started = process.shutdown.clone().drop_guard();
        let (node, uplink) = uplink(config, process.identity.clone())?;
        expansion::clock::follow(uplink.clock());
        process.spawn(Arc::clone(&uplink).run());
        let (started, link) = (Arc::new(OnceLock::new()), Arc::clone(&uplink));
        let parts = Arc::clone(&started);
        let readiness = Box::new(move || readiness(node, &link, parts.get()));
        process.serve_http(
            config,
            http,
            Destination::Peer(Arc::new(Forwarder { uplink: Arc::clone(&uplink), readiness })),
        );
        let status = uplink
            .status()
            .wait_for(|status| !matches!(status, LinkStatus::Unlinked(_)))
            .await
            .map(|status| status.clone());
        let Ok(LinkStatus::Linked(welcome)) = status else { return Err(Error::WorkerRemoved) };
        let (config, name) = (config.with_welcome(&welcome)?, config.node.name.parse()?);
        if let Some(known) = uplink.state().member_name(node).filter(|known| **known != name) {
            let expected = format!("{known}, with which this worker has joined");
            return Err(
                config::Error::Invalid { field: "node.name", found: name.to_string(), expected }.into()
            );
        }
        uplink.set_lease_millis(config.leases.leader_ms, config.leases.safe_job_ms);
        let (http_addr, access) =
            (process.advertised_http_addr(&config), ClusterAccess::Worker(Arc::clone(&uplink)));
        let context = NodeContext { node, name, http_addr, fitness: disk_fitness(&config), access };
        let RunningActors { actors, fitness, guard, work, .. } =
            Box::pin(wiring::start(&config, context, program)).await?;
        started.get_or_init(|| (fitness, actors.board().clone()));
        process.spawn(guard);
        let renew_now = Arc::new(Notify::new());
        process.reloads.push(Arc::clone(&renew_now));
        process.spawn(keep_renewed(
            Arc::clone(&uplink),
            certificate_files(&config),
            Self::request_file(&config),
            renew_now,
        ));
        unless_started.disarm();
        tracing::info!(%node, http_addr = %process.http_addr, pool = config.node.pool, "the worker is running");
        Ok(Self { http_addr: process.http_addr, node, uplink, actors, work, process })
    }

    /// Holds the certificate request with which the worker has joined. The peers sign no other.
    pub(crate) fn request_file(config: &Config) -> PathBuf {
        config.node.data_dir.join("request.pem")
    }

    /// Asks the peers whether this machine is a worker that was removed.
    pub(crate) async fn was_removed(config: &Config, peers: &[String]) -> bool {
        let mut config = config.clone();
        config.cluster.seeds.extend_from_slice(peers);
        let identity = Identity::load(certificate_files(&config)).ok().filter(Identity::is_worker);
        match identity.and_then(|identity| uplink(&config, identity).ok()) {
            Some((_, uplink)) => uplink.is_removed().await,
            None => false,
        }
    }
}

impl RunningNode for Worker {
    fn parts(&self) -> (&Process, &actors::root::Handle) {
        (&self.process, &self.actors)
    }

    async fn failed(&mut self) -> Error {
        let mut status = self.uplink.status();
        tokio::select! {
            why = self.actors.failed() => Error::ActorsFailed { why },
            _ = status.wait_for(|status| *status == LinkStatus::Removed) => Error::WorkerRemoved,
        }
    }

    async fn stop(self) {
        self.actors.shutdown().await;
        // Many workers never come back, and an engine has addresses for only about 30 networks.
        if tokio::time::timeout(SHUTDOWN_GRACE, self.work.remove_networks()).await.is_err() {
            tracing::warn!("timed out removing this worker's networks");
        }
        self.process.shutdown.cancel();
        self.process.wait_for_tasks().await;
    }
}

fn uplink(config: &Config, identity: Identity) -> Result<(NodeId, Arc<Uplink>), Error> {
    let node = identity.name().as_str().parse()?;
    Ok((node, Uplink::new(node, Dialer::new(identity), &config.node.data_dir, &config.cluster.seeds)))
}

fn disk_fitness(config: &Config) -> Fitness {
    let (data, least) = (config.node.data_dir.clone(), config.raft.min_free_mib << 20);
    Fitness::new(move || {
        Vec::from_iter(
            DiskSpace::measure(&data)
                .is_ok_and(|disk| disk.usable(least) < least)
                .then_some(Obstacle::DiskFull),
        )
    })
}

fn readiness(node: NodeId, uplink: &Uplink, parts: Option<&(Fitness, StatusBoard)>) -> Result<(), String> {
    if let LinkStatus::Unlinked(why) = &*uplink.status().borrow() {
        return Err(format!("this worker is linked to no peer: {why}"));
    }
    let (fitness, actors) = parts.ok_or("this worker is starting")?;
    if let Some(trouble) = actors.worst_problem() {
        return Err(format!("an actor of this node is failing: {trouble}"));
    }
    if uplink.state().nodes.get(&node).is_none_or(|node| node.lost) {
        return Err(format!("{TAKES_NO_WORK}: it has not registered; check its log and its Docker engine"));
    }
    fitness.obstacles().first().map_or(Ok(()), |obstacle| Err(format!("{TAKES_NO_WORK}: {obstacle}")))
}

/// Only replaces the files. The node notices that like any other new certificate.
async fn keep_renewed(uplink: Arc<Uplink>, files: Files, request: PathBuf, now: Arc<Notify>) {
    let age = files.cert.metadata().ok().and_then(|file| file.modified().ok()?.elapsed().ok());
    let mut pause = RENEWAL_INTERVAL.saturating_sub(age.unwrap_or(RENEWAL_INTERVAL));
    loop {
        let _is_due = tokio::time::timeout(pause, now.notified()).await;
        let renew = async {
            let request = Request::Certificate(tokio::fs::read_to_string(&request).await?);
            let (certificate, ca): (String, String) =
                uplink.insist(request).await.map_err(std::io::Error::other)?;
            let files = files.clone();
            blocking(move || {
                replace_file(&files.ca, &ca, 0o644)
                    .and_then(|()| replace_file(&files.cert, &certificate, 0o644))
            })
            .await
        };
        let renewed = renew.await.inspect_err(
            |error| tracing::warn!(%error, "cannot renew this worker's certificate; trying again"),
        );
        pause = if renewed.is_ok() { RENEWAL_INTERVAL } else { RENEWAL_RETRY_DELAY };
    }
}

//! Starts and stops a worker (docs/adr/0049).

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use actors::fitness::{Fitness, Obstacle};
use actors::health::{ActorProblem, StatusBoard};
use api::health::obstacles::{self, SharedFaults};
use containers::eviction::DiskSpace;
use domain::NodeId;
use raft_store::replica::Replica as _;
use workers::{LinkStatus, Uplink};

use super::error::Error;
use super::process::{Process, RunningNode, SHUTDOWN_GRACE, certificate_files};
use super::worker_certificate::WorkerCertificate;
use crate::config::{self, Config};
use crate::http::{Destination, Forwarder, NotReady};
use crate::live_config::{Effective, LiveConfig};
use crate::proofs;
use crate::wiring::{self, ClusterAccess, NodeContext, RunningActors};

pub struct Worker {
    pub http_addr: SocketAddr,
    pub node: NodeId,
    pub uplink: Arc<Uplink>,
    actors: actors::root::Handle,
    work: executors::ContainerWork,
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
        let (mut process, http) = Process::open(config, crate::task_host::new_board()).await?;
        let services = process.services.clone();
        let node = process.identity.name().as_str().parse()?;
        let boot = process.boot;
        let uplink = Uplink::new(
            node,
            Some(boot),
            process.identity.clone(),
            &config.node.data_dir,
            &config.cluster.seeds,
        );
        clock::follow(uplink.clock());
        let supervised = Arc::clone(&uplink);
        services.add("uplink", move || Arc::clone(&supervised).run());
        let tasks = process.board.clone();
        let data = process.data_dir.clone();
        services.add("sync proof", move || proofs::prove_syncs(tasks.clone(), data.clone()));
        let started = Arc::new(OnceLock::new());
        let link = Arc::clone(&uplink);
        let parts = Arc::clone(&started);
        let readiness = Box::new(move || readiness(node, &link, parts.get()));
        process.serve_http(
            config,
            http,
            Destination::Peer(Arc::new(Forwarder {
                uplink: Arc::clone(&uplink),
                actors: services.root.board().clone(),
                readiness,
            })),
        );
        let mut statuses = uplink.status();
        let status = tokio::select! {
            why = services.root.failed() => return Err(Error::ActorsFailed { why }),
            status = statuses.wait_for(|status| !matches!(status, LinkStatus::Unlinked(_))) => {
                status.map_or(LinkStatus::Removed, |status| status.clone())
            }
        };
        let LinkStatus::Linked(welcome) = status else { return Err(dismissal(&status)) };
        let mut config = config.with_welcome(&welcome)?;
        super::slots::choose(&mut config);
        let name = config.node.name.parse()?;
        if let Some(known) = uplink.state().member_name(node).filter(|known| **known != name) {
            let expected = format!("{known}, with which this worker has joined");
            return Err(
                config::Error::Invalid { field: "node.name", found: name.to_string(), expected }.into()
            );
        }
        uplink.set_lease_millis(config.leases.leader_ms, config.leases.safe_job_ms);
        let http_addr = process.advertised_http_addr(&config);
        let access = ClusterAccess::Worker(Arc::clone(&uplink));
        let from_file = Effective::from_file(&config)?;
        let context = NodeContext {
            node,
            boot,
            name,
            http_addr,
            fitness: fitness(&config, &process),
            access,
            tasks: process.board.clone(),
            services: services.clone(),
            live: LiveConfig::new(
                from_file,
                uplink.clone(),
                secrets::Vault::default(),
                process.board.clone(),
            ),
        };
        let RunningActors { actors, fitness, work, .. } =
            Box::pin(wiring::start(&config, context, program)).await?;
        started.get_or_init(|| (fitness, actors.board().clone()));
        let certificate = WorkerCertificate {
            uplink: Arc::clone(&uplink),
            identity: process.identity.clone(),
            files: certificate_files(&config),
            request: Self::request_file(&config),
        };
        let tasks = process.board.clone();
        let renew = move |renew_now, _| certificate.clone().keep_current(renew_now, tasks.clone());
        process.reloads.push(services.add_reloader("renewal", renew));
        tracing::info!(%node, http_addr = %process.http_addr, pool = config.node.pool, "the worker is running");
        Ok(Self { http_addr: process.http_addr, node, uplink, actors, work, process })
    }

    /// Holds the certificate request with which the worker has joined. The peers sign no other.
    pub(crate) fn request_file(config: &Config) -> PathBuf {
        config.node.data_dir.join("request.pem")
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
            Ok(status) = status.wait_for(LinkStatus::is_final) => dismissal(&status),
        }
    }

    async fn stop(self) {
        self.actors.shutdown().await;
        // Many workers never come back, and an engine has addresses for only about 30 networks.
        if tokio::time::timeout(SHUTDOWN_GRACE, self.work.remove_networks()).await.is_err() {
            tracing::warn!("timed out removing this worker's networks");
        }
        self.process.services.shutdown.cancel();
        self.process.services.wait_for_listeners().await;
    }
}

fn dismissal(status: &LinkStatus) -> Error {
    match status {
        LinkStatus::Copy(notice) => Error::Copy { notice: notice.clone(), right: "worker" },
        _ => Error::WorkerRemoved,
    }
}

/// Includes the worker's actors, because its peer learns of them in no other way.
fn fitness(config: &Config, process: &Process) -> Fitness {
    let actors = process.services.root.board().clone();
    let fitness = obstacles::add_proofs(disk_fitness(config), process.board.clone(), SharedFaults::default());

    fitness.with_check(move || {
        // One failure is mended within a moment.
        let problem = actors.worst_problem().filter(|problem| !matches!(problem, ActorProblem::Down { .. }));
        problem.map(|problem| Obstacle::Actor(problem.to_string()))
    })
}

fn disk_fitness(config: &Config) -> Fitness {
    let data = config.node.data_dir.clone();
    let least = config.raft.min_free_mib << 20;
    Fitness::new(move || {
        Vec::from_iter(
            DiskSpace::measure(&data)
                .is_ok_and(|disk| disk.usable(least) < least)
                .then_some(Obstacle::DiskFull),
        )
    })
}

fn readiness(node: NodeId, uplink: &Uplink, parts: Option<&(Fitness, StatusBoard)>) -> Result<(), NotReady> {
    if let LinkStatus::Unlinked(why) = &*uplink.status().borrow() {
        return Err(NotReady::Unlinked { why: why.clone() });
    }
    let (fitness, actors) = parts.ok_or(NotReady::Starting)?;
    if let Some(trouble) = actors.worst_problem() {
        return Err(NotReady::Actor(trouble));
    }
    if uplink.state().nodes.get(&node).is_none_or(|node| node.lost) {
        return Err(NotReady::NotRegistered);
    }
    let release = uplink.state().release;
    if !release.is_supported() {
        return Err(NotReady::UnsupportedRelease(release));
    }
    fitness.obstacles().first().map_or(Ok(()), |obstacle| Err(NotReady::Unfit(obstacle.clone())))
}

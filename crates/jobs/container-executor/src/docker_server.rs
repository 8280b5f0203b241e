//! Answers a job's requests about Docker: starts its rootless engine, and lets its clients reach its services.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use containers::job_client::{JobClient, JobService};
use containers::{ContainerId, ContainerRole, Error, SidecarEngine};
use domain::{AttemptId, DockerAccess, DockerDenial, Fence};
use futures::FutureExt;
use job_protocol::docker_wire::{Access, NODE_SOCKET, SETTINGS_FILE, Service, Settings};
use job_protocol::selinux::with_sockets_for_containers;
use parking_lot::Mutex;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{OnceCell, mpsc};
use tokio::task::JoinSet;
use traced::blocking;
use tracing::Instrument;

use super::forwards::{Forwards, ForwardsFile};
use super::reuse::EngineReuse;
use super::rootless_engine::{EngineError, RootlessEngine};
use super::{ContainerExecutor, mounts};
use crate::requests::EngineRequests;
use attempt::attempt_state::RunningAttempt;
use attempt::error::{AttemptError, EXECUTOR_RETRY_DELAY};
use attempt::executor::MachineNotice;

/// At this limit, new connections are not accepted until another one closes.
const MAX_CONNECTIONS: usize = 64;
/// How many different refusals and failed pulls a job's log shows.
const MAX_NOTES: usize = 32;

/// Finds the containers of an attempt's services.
struct ServiceFinder {
    executor: Arc<ContainerExecutor>,
    attempt: AttemptId,
    fence: Fence,
    /// The services, still without their ids.
    wanted: Vec<(ContainerRole, JobService)>,
}

/// Why a job gets no rootless engine.
#[derive(Debug, thiserror::Error)]
enum NoEngine {
    #[error("this job has a Docker engine already")]
    HasRootful,
    #[error("{0}")]
    Denied(DockerDenial),
}

struct Handler {
    services: ServiceFinder,
    engine: Result<RootlessEngine, NoEngine>,
    /// An engine is started once. The error is a message for the user.
    started: OnceCell<Result<(), String>>,
    events: mpsc::UnboundedSender<MachineNotice>,
    /// The lock keeps an older list from replacing a newer one.
    forwards_file: tokio::sync::Mutex<ForwardsFile>,
    /// Clients repeat their requests, and the log shows each note once.
    noted: Mutex<BTreeSet<String>>,
}

/// Tells the init about Docker. Call after the services have started, and before the job's container does.
pub(super) async fn write_settings(
    executor: &Arc<ContainerExecutor>,
    running: &RunningAttempt,
) -> Result<(), AttemptError> {
    let containers = &running.inputs.containers;
    let Some((docker, sidecars)) = containers.docker.as_ref().zip(executor.engine.sidecars()) else {
        return Ok(());
    };
    let access = match docker {
        DockerAccess::Rootful => Access::Rootful,
        // The node's socket is beside that of the cache and artifact services.
        _ if !running.inputs.has_toolkit => return Ok(()),
        DockerAccess::Rootless => Access::Rootless,
        DockerAccess::Denied(_) => Access::Denied,
    };
    let finder = ServiceFinder::new(executor, running);
    let services = running.retry_engine(|| finder.find()).await?;
    let services = services.into_iter().map(|service| service.container).collect();
    let network = sidecars.names(running.task.attempt, &ContainerRole::Job, running.task.slot).network;
    let network = (containers.has_services() || !containers.is_on_host).then_some(network);
    let max_builder_bytes = EngineReuse::new(executor, running).max_layer_bytes();
    let registries = sidecars.relayed_registries();
    let text = Settings { access, network, services, registries, max_builder_bytes }.to_string();
    let directories = &running.directories;
    let readers =
        [&directories.control].into_iter().chain((access == Access::Rootful).then_some(&directories.engine));
    for directory in readers {
        tokio::fs::write(directory.join(SETTINGS_FILE), &text)
            .await
            .map_err(|error| AttemptError::cannot_prepare(directory, error))?;
    }
    Ok(())
}

impl ServiceFinder {
    /// Finds none for a job without an engine.
    fn new(executor: &Arc<ContainerExecutor>, running: &RunningAttempt) -> Self {
        let containers = &running.inputs.containers;
        let sidecars = executor.engine.sidecars().filter(|_| containers.may_use_docker());
        let wanted = containers.services.iter().filter_map(|service| {
            let role = ContainerRole::Service(service.name.clone());
            let mut names = service.extras.options.aliases.clone();
            names.push(sidecars?.names(running.task.attempt, &role, running.task.slot).id);
            let forwarded = service.ports.iter().filter(|(port, _)| !port.udp);
            let ports =
                forwarded.map(|&(port, at)| (port, if containers.is_on_host { at } else { port.container }));
            Some((
                role,
                JobService { container: Service { id: String::new(), names }, ports: ports.collect() },
            ))
        });
        Self {
            executor: Arc::clone(executor),
            attempt: running.task.attempt,
            fence: running.task.fence,
            wanted: wanted.collect(),
        }
    }

    async fn find(&self) -> Result<Vec<JobService>, Error> {
        if self.wanted.is_empty() {
            return Ok(Vec::new());
        }
        let mut all = self.executor.engine.list().await?;
        all.retain(|found| found.attempt == self.attempt && found.fence == self.fence);
        let service = |(role, mut service): (ContainerRole, JobService)| {
            let found = all.iter().find(|found| found.part == role)?;
            service.container.id.clone_from(&found.id.0);
            Some(service)
        };
        Ok(self.wanted.iter().cloned().filter_map(service).collect())
    }
}

/// Answers the job's requests about Docker in a task of `tasks`. Does nothing for a job that cannot ask.
pub(super) fn start(
    executor: &Arc<ContainerExecutor>,
    running: &RunningAttempt,
    job: &ContainerId,
    events: mpsc::UnboundedSender<MachineNotice>,
    tasks: &mut JoinSet<()>,
) {
    let engine = match &running.inputs.containers.docker {
        _ if !running.inputs.has_toolkit || executor.engine.sidecars().is_none() => return,
        None => return,
        Some(DockerAccess::Rootless) => Ok(RootlessEngine::new(executor, running, job.clone())),
        Some(DockerAccess::Rootful) => Err(NoEngine::HasRootful),
        Some(DockerAccess::Denied(denial)) => Err(NoEngine::Denied(denial.clone())),
    };
    let socket = mounts::toolkit(&running.directories).from.join(NODE_SOCKET);
    match with_sockets_for_containers(|| job_services::listen(&socket)) {
        Ok(listener) => {
            let services = ServiceFinder::new(executor, running);
            let handler = Arc::new(Handler {
                services,
                engine,
                started: OnceCell::new(),
                events,
                forwards_file: ForwardsFile::new(&running.directories).into(),
                noted: Mutex::default(),
            });
            tasks.spawn(accept(listener, handler).in_current_span());
        }
        // The job's clients report that they cannot reach the node.
        Err(error) => tracing::warn!(%error, "cannot listen for a job's requests about Docker"),
    }
}

async fn accept(listener: UnixListener, handler: Arc<Handler>) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            Some(_) = connections.join_next() => {}
            accepted = listener.accept(), if connections.len() < MAX_CONNECTIONS => match accepted {
                Ok((stream, _)) => drop(connections.spawn(Arc::clone(&handler).serve(stream).in_current_span())),
                // The error may be temporary, such as too many open files.
                Err(_) => tokio::time::sleep(EXECUTOR_RETRY_DELAY).await,
            },
        }
    }
}

impl Handler {
    async fn serve(self: Arc<Self>, stream: UnixStream) {
        let Some(sidecars) = self.services.executor.engine.sidecars() else { return };
        let services = self.services.find().await.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot list the services of a job for its Docker client");
            Vec::new()
        });
        let start = || async { self.started.get_or_init(|| self.start_engine()).await.clone() }.boxed();
        let may_pull = !matches!(self.engine, Err(NoEngine::Denied(_)));
        let note = |line: String| self.note_once(&line);
        let after_restart = || self.update_forwards(sidecars, &services).boxed();
        let job = JobClient {
            services: &services,
            may_pull,
            start_engine: &start,
            after_restart: &after_restart,
            note: &note,
        };
        sidecars.serve_docker_client(stream, job).await;
    }

    async fn update_forwards(&self, sidecars: &dyn SidecarEngine, services: &[JobService]) {
        let locked = self.forwards_file.lock().await;
        let mut current = Forwards::new();
        let mut unknown = Vec::new();
        for JobService { container, ports } in services {
            match sidecars.addresses(&ContainerId(container.id.clone())).await.map(|all| all.first().copied())
            {
                Ok(Some(address)) => {
                    for (port, at) in ports {
                        current.entry(*at).or_insert(SocketAddr::new(address, port.container));
                    }
                }
                Ok(None) => {}
                Err(error) => {
                    for (_, at) in ports {
                        self.note_once(&format!("cannot find the service behind localhost:{at}: {error}"));
                        unknown.push(*at);
                    }
                }
            }
        }
        let file = locked.clone();
        if let Err(error) = blocking(move || file.update(current, &unknown)).await {
            self.note_once(&format!("cannot point localhost at a service that has started again: {error}"));
        }
    }

    fn note_once(&self, line: &str) {
        let mut noted = self.noted.lock();
        if noted.len() < MAX_NOTES && noted.insert(line.to_owned()) {
            // Sending fails only when the attempt is over.
            let _sent = self.events.send(MachineNotice::Note(format!("Docker: {line}")));
        }
    }

    async fn start_engine(&self) -> Result<(), String> {
        // Sending fails only when the attempt is over.
        let send = |event| drop(self.events.send(event));
        let note = |line: String| send(MachineNotice::Note(format!("Docker engine: {line}")));
        let engine = self.engine.as_ref().map_err(NoEngine::to_string);
        let engine = engine.inspect_err(|why| send(MachineNotice::Note(why.clone())))?;
        let Err(error) = Box::pin(engine.start(&note)).await else { return Ok(()) };
        if matches!(error, EngineError::Kernel { .. }) && engine.may_move() {
            send(MachineNotice::MustMove(error.to_string()));
            // An answer would let the step fail, or go on without Docker, before the job is ended.
            return std::future::pending().await;
        }
        send(MachineNotice::Note(error.to_string()));
        Err(error.to_string())
    }
}

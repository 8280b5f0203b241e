//! Starts a job's services before its own container, and waits until they are healthy.
//!
//! Services have the same lease, permit and slot as the job's container. Ending the attempt ends them too, and a
//! restarted node finds them by their labels.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use common::error::with_context;
use common::{Backoff, duration};
use containers::sidecar::ServiceHealth;
use containers::{ContainerId, ContainerRole, Error, Exit, SidecarEngine, SidecarSpec, options};
use domain::Container;
use tokio::time::Instant;
use traced::blocking;

use super::ContainerExecutor;
use super::forwards::{Forwards, ForwardsFile};
use super::images::ImageSource;
use crate::requests::EngineRequests;
use attempt::attempt_state::{RunningAttempt, container_lease};
use attempt::error::AttemptError;
use attempt::inputs::containers::{ServiceContainer, credentials};
use attempt::machine::size::JobSize;
use attempt::remedy::service_remedy;

/// Pause between two health checks of a service. Short at first, because most services are ready soon.
const HEALTH_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));

/// How many of a failed service's last log lines are copied into the job's log.
const FAILURE_LOG_LINES: u32 = 200;

/// Size limit for the log lines copied from a failed service.
const FAILURE_LOG_BYTES: usize = 64 * 1024;

/// Starts the services and waits until they are healthy or the deadline passes.
pub(super) async fn start(
    executor: &Arc<ContainerExecutor>,
    running: &mut RunningAttempt,
    deadline: Instant,
) -> Result<(), AttemptError> {
    if !running.inputs.containers.has_services() {
        return Ok(());
    }
    let none = "this node runs jobs as plain processes, so it cannot run services";
    let sidecars = executor.engine.sidecars().ok_or_else(|| AttemptError::job(none))?;
    let mut started = Vec::new();
    let mut first_addresses = Vec::new();
    for service in running.inputs.containers.services.clone() {
        let image = &service.container.image;
        let credentials = credentials(&service.container);
        let doing = format!("pulling image {image} of service {}", service.name);
        let source = ImageSource { executor, name: image, credentials: credentials.as_ref() };
        let container = format!("service {}", service.name);
        let image = running.pull(source, &container, deadline, &doing).await?;
        let source = ImageSource { name: &image, ..source };
        running.record_image(source, &container).await?;
        let spec = SidecarSpec { image: image.clone(), ..container_spec(running, &service)? };
        let start = || sidecars.start_sidecar(spec.clone(), false);
        running.network.begin_service(&service.name);
        let (id, _) = running.retry_engine(|| source.with_repull(start)).await?;
        let addresses = running.retry_engine(|| sidecars.addresses(&id)).await?;
        first_addresses.push(addresses.first().copied());
        running.network.add_service(&service.name, addresses);
        running.log.write_message(0, &format!("service {}: started {image}", service.name)).await;
        started.push((service.name, id));
    }
    for (service, (name, id)) in running.inputs.containers.services.clone().iter().zip(&started) {
        let size = service_size(running, service);
        let health = async {
            let health =
                tokio::time::timeout_at(deadline, wait_until_healthy(sidecars, name, id, size)).await;
            let why = || {
                format!(
                    "timed out waiting for service {name} to be healthy after the job's limit of {}",
                    duration::format(running.time_limit().as_millis() as u64)
                )
            };
            match health {
                Ok(health) => health,
                Err(_) => Err(failure_with_output(sidecars, id, AttemptError::TimedOut(why())).await),
            }
        };
        if let Err(ServiceFailure { error, output }) = running.unless_ended(health).await? {
            log_output(running, name, &output).await;
            return Err(error);
        }
    }
    if running.inputs.containers.is_on_host { forward_ports(running, first_addresses).await } else { Ok(()) }
}

/// Logs the services that have ended while the job ran. Its steps only see failed connections.
pub(super) async fn log_early_exits(executor: &ContainerExecutor, running: &mut RunningAttempt) {
    let Some(sidecars) = executor.engine.sidecars().filter(|_| running.directories.init_has_started()) else {
        return;
    };
    for service in running.inputs.containers.services.clone() {
        let role = ContainerRole::Service(service.name.clone());
        let id = ContainerId(sidecars.names(running.task.attempt, &role, running.task.slot).id);
        let Ok(ServiceHealth::Ended(exit)) = sidecars.service_health(&id).await else { continue };
        let memory = memory_note(&exit, service_size(running, &service));
        let line = format!("service {} ended with code {}{memory}", service.name, exit.code);
        running.log.write_message(0, &line).await;
        let output = sidecars.last_output(&id, FAILURE_LOG_LINES).await.unwrap_or_default();
        log_output(running, &service.name, &output).await;
    }
}

/// Copies the end of a failed service's output into the job's log, with a hint if it has lacked a right.
async fn log_output(running: &mut RunningAttempt, name: &str, output: &[u8]) {
    let text = String::from_utf8_lossy(&output[output.len().saturating_sub(FAILURE_LOG_BYTES)..]);
    let text = running.log.masked(&text);
    for line in text.lines() {
        running.log.write_message(0, &format!("{name} | {line}")).await;
    }
    if let Some(remedy) = service_remedy(&text, &running.inputs) {
        running.log.write_message(0, &format!("hint: {remedy}")).await;
    }
}

fn service_size(running: &RunningAttempt, service: &ServiceContainer) -> JobSize {
    let share = u64::from(service.resources.memory_mib) << 20;
    JobSize { memory_option: service.extras.options.memory.or(Some(share)), ..running.inputs.size }
}

fn memory_note(exit: &Exit, size: JobSize) -> String {
    if exit.oom_killed { format!(": {}", size.out_of_memory_message()) } else { String::new() }
}

/// Tells the init which services must be reachable at `localhost`, before the job's container starts.
async fn forward_ports(
    running: &mut RunningAttempt,
    addresses: Vec<Option<IpAddr>>,
) -> Result<(), AttemptError> {
    let mut forwards = Forwards::new();
    for (service, address) in running.inputs.containers.services.clone().into_iter().zip(addresses) {
        let Some(address) = address else { continue };
        let name = &service.name;
        for (port, at) in &service.ports {
            if port.udp {
                let output = format!(
                    "service {name}: UDP is not forwarded to localhost; use {name}:{}",
                    port.container
                );
                running.log.write_message(0, &output).await;
                continue;
            }
            forwards.entry(*at).or_insert(SocketAddr::new(address, port.container));
            running
                .log
                .write_message(
                    0,
                    &format!("service {name}: port {} is reachable at localhost:{at}", port.container),
                )
                .await;
        }
    }
    let file = ForwardsFile::new(&running.directories);
    let written = blocking(move || file.write(&forwards)).await;
    written
        .map_err(|error| AttemptError::node(with_context("cannot write the list of forwarded ports", error)))
}

fn container_spec(running: &RunningAttempt, service: &ServiceContainer) -> Result<SidecarSpec, AttemptError> {
    let Container { image, env, entrypoint, command, .. } = &service.container;
    let output = |text: &str| match text {
        "" => Ok(None),
        text => options::split(text)
            .map(Some)
            .map_err(|error| AttemptError::job(with_context(format!("services.{}", service.name), error))),
    };
    // GitHub's runner sets these in every container.
    let markers = ["CI", "GITHUB_ACTIONS"];
    let network = &running.inputs.network;
    let cas = network
        .service_file(&running.directories.root)
        .map(|(from, to)| containers::Mount::read_only(from, to));
    Ok(SidecarSpec {
        attempt: running.task.attempt,
        fence: running.task.fence,
        part: ContainerRole::Service(service.name.clone()),
        image: image.clone(),
        permit: running.directories.permit.clone(),
        mounts: service
            .folders
            .iter()
            .map(|folder| crate::mounts::folder(folder, &running.directories))
            .chain(cas)
            .collect(),
        workdir: None,
        env: network
            .service_variables()
            .into_iter()
            .chain(markers.map(|name| (name.to_owned(), "true".to_owned())))
            .filter(|(name, _)| env.iter().all(|(own, _)| own != name))
            .chain(env.iter().cloned())
            .collect(),
        entrypoint: output(entrypoint)?,
        command: output(command)?,
        resources: service.resources,
        pids: running.node.options.pids,
        slot: running.task.slot,
        extras: service.extras.clone(),
        lease: container_lease(&running.task),
    })
}

/// Why a service did not become healthy.
struct ServiceFailure {
    error: AttemptError,
    /// The end of the service's output.
    output: Vec<u8>,
}

async fn wait_until_healthy(
    sidecars: &dyn SidecarEngine,
    name: &str,
    id: &ContainerId,
    size: JobSize,
) -> Result<(), ServiceFailure> {
    let mut pause = HEALTH_BACKOFF.first;
    let why = loop {
        match sidecars.service_health(id).await {
            Ok(ServiceHealth::Healthy) => return Ok(()),
            Ok(ServiceHealth::Unhealthy(output)) => break format!("service {name} is unhealthy: {output}"),
            Ok(ServiceHealth::Ended(exit)) => {
                let memory = memory_note(&exit, size);
                break format!("service {name} ended with code {} before the job started{memory}", exit.code);
            }
            Ok(ServiceHealth::Starting) => {}
            Err(Error::Gone(_)) => {
                let why = format!("container of service {name} was removed by someone else");
                return Err(ServiceFailure { error: AttemptError::node(why), output: Vec::new() });
            }
            Err(error) => tracing::warn!(?id, %error, "cannot check a service yet; retrying"),
        }
        tokio::time::sleep(pause).await;
        pause = HEALTH_BACKOFF.next(Some(pause));
    };
    Err(failure_with_output(sidecars, id, AttemptError::job(why)).await)
}

async fn failure_with_output(
    sidecars: &dyn SidecarEngine,
    id: &ContainerId,
    error: AttemptError,
) -> ServiceFailure {
    let output = sidecars.last_output(id, FAILURE_LOG_LINES).await.unwrap_or_default();
    ServiceFailure { error, output }
}

//! Starts a job's services before its own container, and waits until they are healthy.
//!
//! Services have the same lease, permit and slot as the job's container. Ending the attempt ends them too, and a
//! restarted node finds them by their labels.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use common::{Backoff, duration};
use containers::beside::Standing;
use containers::{Beside, BesideSpec, ContainerId, Error, Part, options};
use domain::{Container, Outcome};
use tokio::time::Instant;

use super::attempt::{Life, NoStart, lease_of};
use crate::inputs::containers::{ServiceContainer, credentials};
use crate::node::images::ImageSource;

/// Pause between two health checks of a service. Short at first, because most services are ready soon.
const HEALTH_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));

/// Lines of a service's log that are copied into the job's log if the service fails.
const LAST_LINES: u32 = 200;

/// Maximum size of them in bytes.
const LAST_BYTES: usize = 64 * 1024;

/// Starts the services and waits until they are healthy, at most until the deadline.
pub(super) async fn start(running: &mut Life, deadline: Instant) -> Result<(), NoStart> {
    if !running.given.containers.has_services() {
        return Ok(());
    }
    let parts = Arc::clone(&running.parts);
    let failed = |why: String| NoStart::Ended(Outcome::Failed, why);
    let none = "this node runs jobs as plain processes, so it cannot run services";
    let beside = parts.executor.beside().ok_or_else(|| failed(none.to_owned()))?;
    let mut begun = Vec::new();
    for one in running.given.containers.services.clone() {
        let (image, credentials) = (&one.container.image, credentials(&one.container));
        let doing = format!("pulling image {image} of service {}", one.name);
        let source =
            ImageSource { executor: &*parts.executor, name: image, credentials: credentials.as_ref() };
        let had = running.patiently(|| source.pull());
        running.until(deadline, &doing, had).await?;
        let spec = container_spec(running, &one).map_err(failed)?;
        let start = || beside.start_beside(spec.clone(), false);
        let (id, _) = running.patiently(|| source.pull_again_for(start)).await?;
        running.tap.say(0, &format!("service {}: started {image}", one.name)).await;
        begun.push((one.name, id));
    }
    for (name, id) in &begun {
        let well = async {
            let well = tokio::time::timeout_at(deadline, until_well(beside, name, id)).await;
            let why = || {
                format!(
                    "timed out waiting for service {name} to be healthy after the job's limit of {}",
                    duration::format(running.limit().as_millis() as u64)
                )
            };
            match well {
                Ok(well) => well,
                Err(_) => Err(unwell(beside, id, Outcome::TimedOut, why()).await),
            }
        };
        if let Err(Unwell { outcome, why, words }) = running.unless_ended(well).await? {
            let from = words.len().saturating_sub(LAST_BYTES);
            for line in String::from_utf8_lossy(&words[from..]).lines() {
                running.tap.say(0, &format!("{name} | {line}")).await;
            }
            return Err(NoStart::Ended(outcome, why));
        }
    }
    if running.given.containers.is_on_host { forward_ports(running, beside, &begun).await } else { Ok(()) }
}

/// Tells the init which services must be reachable at `localhost`, before the job's container starts.
async fn forward_ports(
    running: &mut Life,
    beside: &dyn Beside,
    begun: &[(String, ContainerId)],
) -> Result<(), NoStart> {
    let mut forwards = String::new();
    for (one, (name, id)) in running.given.containers.services.clone().into_iter().zip(begun) {
        if one.ports.is_empty() {
            continue;
        }
        let Some(address) = running.patiently(|| beside.address(id)).await? else { continue };
        for (port, at) in &one.ports {
            if port.udp {
                let words =
                    format!("service {name}: UDP is not forwarded to localhost; use {name}:{}", port.own);
                running.tap.say(0, &words).await;
                continue;
            }
            forwards += &format!("{at} {}\n", SocketAddr::new(address, port.own));
            running
                .tap
                .say(0, &format!("service {name}: port {} is reachable at localhost:{at}", port.own))
                .await;
        }
    }
    let written = running.directories.forwards(&forwards);
    written.map_err(|error| {
        NoStart::Ended(Outcome::Lost, format!("cannot write the list of forwarded ports: {error}"))
    })
}

fn container_spec(running: &Life, one: &ServiceContainer) -> Result<BesideSpec, String> {
    let Container { image, env, entrypoint, command, .. } = &one.container;
    let words = |text: &str| match text {
        "" => Ok(None),
        text => options::split(text).map(Some).map_err(|e| format!("services.{}: {e}", one.name)),
    };
    Ok(BesideSpec {
        attempt: running.task.attempt,
        fence: running.task.fence,
        part: Part::Service(one.name.clone()),
        image: image.clone(),
        permit: running.directories.permit.clone(),
        mounts: one.folders.iter().map(|folder| folder.mount(&running.directories)).collect(),
        workdir: None,
        env: env.clone(),
        entrypoint: words(entrypoint)?,
        command: words(command)?,
        resources: one.resources,
        pids: running.parts.options.pids,
        slot: running.task.slot,
        extras: one.extras.clone(),
        lease: lease_of(&running.task),
    })
}

/// Why a service did not become healthy.
struct Unwell {
    outcome: Outcome,
    why: String,
    /// The end of the service's output.
    words: Vec<u8>,
}

async fn until_well(beside: &dyn Beside, name: &str, id: &ContainerId) -> Result<(), Unwell> {
    let mut pause = HEALTH_BACKOFF.first;
    let why = loop {
        match beside.standing(id).await {
            Ok(Standing::Well) => return Ok(()),
            Ok(Standing::Unwell(words)) => break format!("service {name} is unhealthy: {words}"),
            Ok(Standing::Ended(exit)) => {
                let memory = if exit.oom_killed { " (out of memory)" } else { "" };
                break format!("service {name} ended with code {}{memory} before the job started", exit.code);
            }
            Ok(Standing::Starting) => {}
            Err(Error::Gone(_)) => {
                let why = format!("container of service {name} was removed by someone else");
                return Err(Unwell { outcome: Outcome::Lost, why, words: Vec::new() });
            }
            Err(error) => tracing::warn!(?id, %error, "cannot check a service yet; retrying"),
        }
        tokio::time::sleep(pause).await;
        pause = HEALTH_BACKOFF.next(Some(pause));
    };
    Err(unwell(beside, id, Outcome::Failed, why).await)
}

async fn unwell(beside: &dyn Beside, id: &ContainerId, outcome: Outcome, why: String) -> Unwell {
    let words = beside.last_output(id, LAST_LINES).await.unwrap_or_default();
    Unwell { outcome, why, words }
}

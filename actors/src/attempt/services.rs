//! Runs a job's services: starts them before the job's container, waits until they are healthy, and ends them
//! with it.
//!
//! Services have the same lease, permit and slot as the job's container. Ending the attempt ends them too
//! ([`Parts::end_container`]), and a restarted node finds them by their labels.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use domain::{
    Action, AttemptId, Container, Fence, Outcome, RepoId, Resources, Runtime, Service, VolumeScope,
};
use tokio::time::Instant;
use workflow::expression::Value;

use super::Parts;
use super::begin::NoStart;
use super::engine::OwnEngine;
use super::folders::Folder;
use super::images::ImageSource;
use super::life::{Life, lease_of};
use super::plan;
use super::size::Size;
use super::workspace::Workspace;
use containers::beside::{Called, ServicePort, Standing, Volume, service_name};
use containers::{Beside, BesideSpec, ContainerId, Error, Extras, Part, options, shares};

/// Pause between two health checks of a service. Short at first, because most services are ready soon.
const LOOK_MIN: Duration = Duration::from_millis(50);
const LOOK_MAX: Duration = Duration::from_secs(2);
/// Lines of a service's log that are copied into the job's log if the service fails.
const LAST_LINES: u32 = 200;
/// Maximum size of them in bytes.
const LAST_BYTES: usize = 64 * 1024;

/// The containers of a job as its workflow describes them, with the resources of each. Pure.
#[derive(Debug, Clone, Default)]
pub(super) struct JobContainers {
    /// Extras of the job's own container.
    pub(super) extras: Extras,
    /// Where the job's own container also sees the workspace.
    pub(super) folders: Vec<Folder>,
    /// Resources of the job's own container, without the services' share.
    pub(super) resources: Resources,
    /// Credentials for the image of the job's own container.
    pub(super) credentials: Option<(String, String)>,
    /// A Docker engine for the job alone.
    pub(super) engine: Option<OwnEngine>,
    /// Named volumes that the job gets only for itself.
    pub(super) temporary_volumes: BTreeSet<String>,
    services: Vec<ServiceContainer>,
    /// The job names no container, so its services must be reachable at `localhost`, as on a machine where
    /// the engine publishes their ports.
    is_on_host: bool,
}

#[derive(Debug, Clone)]
struct ServiceContainer {
    name: String,
    container: Container,
    extras: Extras,
    folders: Vec<Folder>,
    resources: Resources,
    /// Each port with the port at which it is reachable on the job's `localhost`.
    ports: Vec<(ServicePort, u16)>,
}

impl JobContainers {
    /// Builds the containers of a job from evaluated texts. Skips services without an image. The error is a
    /// message that names the container.
    pub(super) fn of(
        own: &Container,
        services: &[Service],
        (size, workspace): (Size, &Workspace),
        (volumes, has_engine): (Option<(RepoId, VolumeScope)>, bool),
    ) -> Result<Self, String> {
        let named = |what: &str, error: Error| format!("{what}: {error}");
        let services: Vec<_> =
            services.iter().filter(|service| !service.container.image.is_empty()).collect();
        // Together, the containers of a job must weigh no more than it has reserved.
        let count = 1 + services.len() as u32 + u32::from(has_engine);
        let (job, weight) =
            (size.limits, Some(size.reserved_cpu_millis / count).filter(|weight| *weight > 0));
        let mut temporary_volumes = BTreeSet::new();
        let mut read = |container: &Container, is_service| {
            let mut container = container.clone();
            let folders = Folder::take(&mut container, workspace, is_service)?;
            let extras = read(&container, volumes, &mut temporary_volumes)?;
            Ok((Extras { cpu_weight_millis: weight, ..extras }, folders))
        };
        let (mut extras, folders) = read(own, false).map_err(|e| named("container", e))?;
        let mut local_ports = LocalPorts::of(&services);
        let mut all = Vec::new();
        for Service { name, container } in services {
            let what = format!("services.{name}");
            let name = service_name(name).map_err(|e| named(&what, e))?;
            let (extras, folders) = read(container, true).map_err(|e| named(&what, e))?;
            let ports = local_ports.assign(container).map_err(|e| named(&what, e))?;
            all.push(ServiceContainer {
                name,
                container: container.clone(),
                extras,
                folders,
                resources: job,
                ports,
            });
        }
        Folder::check(&Vec::from_iter(all.iter().flat_map(|one| &one.folders)))
            .map_err(|e| named("services", e))?;
        let mut memory: Vec<_> = all.iter().map(|one| one.extras.options.memory).collect();
        memory.extend(has_engine.then_some(None));
        let (resources, mut shares) = shares::shares(job, &memory).map_err(|e| named("services", e))?;
        let of_engine = if has_engine { shares.pop() } else { None };
        let engine = of_engine.map(|share| OwnEngine::of(&mut extras, share));
        for (one, share) in all.iter_mut().zip(shares) {
            one.resources = share;
        }
        let (credentials, is_on_host) = (credentials(own), own.image.is_empty());
        Ok(Self {
            extras,
            folders,
            resources,
            credentials,
            engine,
            temporary_volumes,
            services: all,
            is_on_host,
        })
    }

    /// The credentials of a service that uses this image, if there are any.
    pub(super) fn credentials_of_service(&self, image: &str) -> Option<(String, String)> {
        let same = self.services.iter().filter(|service| service.container.image == image);
        same.map(|service| &service.container).find_map(credentials)
    }

    /// The context `job`, without its status. If the job has a container, services are reachable by name and
    /// keep their own ports.
    pub(super) fn context(&self, called: impl Fn(&Part) -> Called) -> Value {
        let container =
            |Called { id, network }: Called| [("id", Value::text(id)), ("network", Value::text(network))];
        let service = |one: &ServiceContainer| {
            let port = |(port, at): &(ServicePort, u16)| {
                let at = if self.is_on_host { *at } else { port.own };
                (port.own.to_string(), Value::text(at.to_string()))
            };
            let ports = Value::object(one.ports.iter().map(port));
            let own = container(called(&Part::Service(one.name.clone())));
            (one.name.clone(), Value::object(own.into_iter().chain([("ports", ports)])))
        };
        Value::object([
            ("container", Value::object(container(called(&Part::Job)))),
            ("services", Value::object(self.services.iter().map(service))),
        ])
    }

    pub(super) fn folders_of_services(&self) -> Vec<Folder> {
        self.services.iter().flat_map(|service| service.folders.clone()).collect()
    }

    pub(super) fn has_services(&self) -> bool {
        !self.services.is_empty()
    }
}

/// Ports in use on `localhost`: those that services ask for, and those assigned so far.
struct LocalPorts {
    asked: BTreeSet<u16>,
    given: BTreeSet<u16>,
}

impl LocalPorts {
    fn of(services: &[&Service]) -> Self {
        let ports = services.iter().flat_map(|service| &service.container.ports);
        let asked = ports.filter_map(|text| text.parse().ok()).filter_map(|port: ServicePort| port.host);
        Self { asked: asked.collect(), given: BTreeSet::new() }
    }

    /// Assigns a `localhost` port to each port of a service: the requested one, or else the service's own. If
    /// another service has that port, the next free one.
    fn assign(&mut self, container: &Container) -> Result<Vec<(ServicePort, u16)>, Error> {
        let place = |text: &String| {
            let port: ServicePort = text.parse()?;
            if port.udp {
                return Ok((port, port.own));
            }
            let free = |at: &u16| !self.asked.contains(at) && !self.given.contains(at);
            let asked = port.host.filter(|at| !self.given.contains(at));
            let at = asked.or_else(|| (port.own..=u16::MAX).find(free)).unwrap_or(port.own);
            self.given.insert(at);
            Ok((port, at))
        };
        container.ports.iter().map(place).collect()
    }
}

/// Adds the names of the volumes that end with the job to `temporary`.
fn read(
    container: &Container,
    owner: Option<(RepoId, VolumeScope)>,
    temporary: &mut BTreeSet<String>,
) -> Result<Extras, Error> {
    let mut extras = Extras { options: options::parse(&container.options)?, ..Extras::default() };
    let (repo, scope) = owner.unzip();
    let scope = scope.unwrap_or(VolumeScope::Job);
    for text in &container.volumes {
        let volume = Volume::parse(text, repo)?;
        if let Some((_, name)) = volume.name.as_ref().filter(|_| scope == VolumeScope::Job)
            && !temporary.insert(name.clone())
        {
            let why = format!(
                "{name}: this run cannot share a volume, because its trust level is too low; use a folder of the workspace"
            );
            return Err(Error::NotAllowed { action: "mount a volume", why });
        }
        extras.volumes.push(volume.within(scope));
    }
    Ok(extras)
}

fn credentials(container: &Container) -> Option<(String, String)> {
    let (user, password) = &container.credentials;
    (!user.is_empty() || !password.is_empty()).then(|| container.credentials.clone())
}

impl Life {
    /// Whether the attempt may have containers besides the job's own.
    pub(super) fn has_other_containers(&self) -> bool {
        let is_container = |action: &Action| match action {
            Action::Program(program) => matches!(program.runtime, Runtime::Container { .. }),
            other => matches!(other, Action::Docker { .. }),
        };
        let containers = &self.given.containers;
        containers.has_services()
            || containers.engine.is_some()
            || plan::may_have(&self.given.spec.steps, &is_container)
    }

    /// Starts the services and waits until they are healthy, at most until the deadline.
    pub(super) async fn begin_services(&mut self, deadline: Instant) -> Result<(), NoStart> {
        if !self.given.containers.has_services() {
            return Ok(());
        }
        let parts = Arc::clone(&self.parts);
        let failed = |why: String| NoStart::Ended(Outcome::Failed, why);
        let none = "this node runs jobs as plain processes, so it cannot run services";
        let beside = parts.executor.beside().ok_or_else(|| failed(none.to_owned()))?;
        let mut begun = Vec::new();
        for one in self.given.containers.services.clone() {
            let (image, credentials) = (&one.container.image, credentials(&one.container));
            let doing = format!("pulling image {image} of service {}", one.name);
            let source =
                ImageSource { executor: &*parts.executor, name: image, credentials: credentials.as_ref() };
            let had = self.patiently(|| source.pull());
            self.until(deadline, &doing, had).await?;
            let spec = self.service(&one).map_err(failed)?;
            let start = || beside.start_beside(spec.clone(), false);
            let (id, _) = self.patiently(|| source.pull_again_for(start)).await?;
            self.tap.say(0, &format!("service {}: started {image}", one.name)).await;
            begun.push((one.name, id));
        }
        for (name, id) in &begun {
            let well = async {
                let well = tokio::time::timeout_at(deadline, until_well(beside, name, id)).await;
                let why = || {
                    format!(
                        "timed out waiting for service {name} to be healthy after the job's limit of {:?}",
                        self.limit()
                    )
                };
                match well {
                    Ok(well) => well,
                    Err(_) => Err(unwell(beside, id, Outcome::TimedOut, why()).await),
                }
            };
            if let Err(Unwell { outcome, why, words }) = self.unless_ended(well).await? {
                let from = words.len().saturating_sub(LAST_BYTES);
                for line in String::from_utf8_lossy(&words[from..]).lines() {
                    self.tap.say(0, &format!("{name} | {line}")).await;
                }
                return Err(NoStart::Ended(outcome, why));
            }
        }
        if self.given.containers.is_on_host { self.forward(beside, &begun).await } else { Ok(()) }
    }

    /// Tells the init which services must be reachable at `localhost`, before the job's container starts.
    async fn forward(&mut self, beside: &dyn Beside, begun: &[(String, ContainerId)]) -> Result<(), NoStart> {
        let mut forwards = String::new();
        for (one, (name, id)) in self.given.containers.services.clone().into_iter().zip(begun) {
            if one.ports.is_empty() {
                continue;
            }
            let Some(address) = self.patiently(|| beside.address(id)).await? else { continue };
            for (port, at) in &one.ports {
                if port.udp {
                    let words =
                        format!("service {name}: UDP is not forwarded to localhost; use {name}:{}", port.own);
                    self.tap.say(0, &words).await;
                    continue;
                }
                forwards += &format!("{at} {}\n", SocketAddr::new(address, port.own));
                self.tap
                    .say(0, &format!("service {name}: port {} is reachable at localhost:{at}", port.own))
                    .await;
            }
        }
        let written = self.directories.forwards(&forwards);
        written.map_err(|error| {
            NoStart::Ended(Outcome::Lost, format!("cannot write the list of forwarded ports: {error}"))
        })
    }

    fn service(&self, one: &ServiceContainer) -> Result<BesideSpec, String> {
        let Container { image, env, entrypoint, command, .. } = &one.container;
        let words = |text: &str| match text {
            "" => Ok(None),
            text => options::split(text).map(Some).map_err(|e| format!("services.{}: {e}", one.name)),
        };
        Ok(BesideSpec {
            attempt: self.task.attempt,
            fence: self.task.fence,
            part: Part::Service(one.name.clone()),
            image: image.clone(),
            permit: self.directories.permit.clone(),
            mounts: one.folders.iter().map(|folder| folder.mount(&self.directories)).collect(),
            workdir: None,
            env: env.clone(),
            entrypoint: words(entrypoint)?,
            command: words(command)?,
            resources: one.resources,
            pids: self.parts.options.pids,
            slot: self.task.slot,
            extras: one.extras.clone(),
            lease: lease_of(&self.task),
        })
    }
}

/// Why a service did not become healthy.
struct Unwell {
    outcome: Outcome,
    why: String,
    /// The end of the service's output.
    words: Vec<u8>,
}

async fn until_well(beside: &dyn Beside, name: &str, id: &ContainerId) -> Result<(), Unwell> {
    let mut pause = LOOK_MIN;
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
        pause = (pause * 2).min(LOOK_MAX);
    };
    Err(unwell(beside, id, Outcome::Failed, why).await)
}

async fn unwell(beside: &dyn Beside, id: &ContainerId, outcome: Outcome, why: String) -> Unwell {
    let words = beside.last_output(id, LAST_LINES).await.unwrap_or_default();
    Unwell { outcome, why, words }
}

impl Parts {
    /// Ends all containers of an attempt except the job's own. Retries until the executor answers.
    pub(super) async fn end_beside(&self, attempt: AttemptId, fence: Fence) {
        while let Err(error) = self.try_to_end(attempt, fence, |part| *part != Part::Job).await {
            tracing::warn!(%attempt, %error, "cannot remove the services of an attempt yet; its slot stays taken");
            tokio::time::sleep(super::life::RETRY).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const JOB: Resources = Resources { cpu_millis: 500, memory_mib: 100 };

    fn service(name: &str, image: &str, options: &str) -> Service {
        let container =
            Container { image: image.to_owned(), options: options.to_owned(), ..Container::default() };
        Service { name: name.to_owned(), container }
    }

    #[test]
    fn a_job_and_its_services_are_read_whole_or_refused_by_name() -> Result<(), String> {
        const SIZE: Size =
            Size { limits: JOB, reserved_cpu_millis: 1000, is_unsized: false, has_memory_option: false };
        let workspace = Workspace { path: "/w".to_owned(), mounts: Vec::new() };
        let own = Container {
            volumes: vec!["data:/data".to_owned()],
            credentials: ("me".to_owned(), "secret".to_owned()),
            ..Container::default()
        };
        let services = [service("db", "postgres", "--memory 30m"), service("none", "", "--privileged")];
        let found = JobContainers::of(
            &own,
            &services,
            (SIZE, &workspace),
            (Some((RepoId(1), VolumeScope::Branches)), false),
        )?;
        assert!(found.has_services() && found.services.len() == 1, "one without an image is none");
        assert_eq!((found.resources.memory_mib, found.services[0].resources.memory_mib), (70, 30));
        assert_eq!((found.extras.volumes.len(), found.credentials.is_some()), (1, true));
        let sharing = [Service {
            name: "db".to_owned(),
            container: Container { image: "x".to_owned(), ..own.clone() },
        }];
        let of_fork = JobContainers::of(
            &own,
            &sharing,
            (SIZE, &workspace),
            (Some((RepoId(1), VolumeScope::Job)), false),
        );
        assert!(of_fork.is_err_and(|why| why.contains("cannot share a volume")));
        let bad = |service: Service| {
            JobContainers::of(&Container::default(), &[service], (SIZE, &workspace), (None, false))
                .err()
                .unwrap_or_default()
        };
        let of_ports =
            Container { image: "x".to_owned(), ports: vec!["x".to_owned()], ..Container::default() };
        for (service, words) in [
            (service("db", "x", "--privileged"), "services.db: "),
            (service("a b", "x", ""), "services.a b: "),
            (service("db", "x", "--memory 100m"), "services: "),
            (Service { name: "web".to_owned(), container: of_ports }, "services.web: "),
        ] {
            let why = bad(service);
            assert!(why.starts_with(words), "{why}");
        }
        let with_ports = |name: &str, ports: &[&str]| {
            let mut service = service(name, "x", "");
            service.container.ports = ports.iter().map(|port| (*port).to_owned()).collect();
            service
        };
        let two =
            [with_ports("a", &["5432", "8080:80"]), with_ports("b", &["5432:5432", "8080:80", "53/udp"])];
        let found = JobContainers::of(&Container::default(), &two, (SIZE, &workspace), (None, false))?;
        let at =
            |n: usize| found.services[n].ports.iter().map(|(port, at)| (port.own, *at)).collect::<Vec<_>>();
        assert_eq!((at(0), at(1)), (vec![(5432, 5433), (80, 8080)], vec![(5432, 5432), (80, 80), (53, 53)]));
        let mounting = |volumes: &[&str]| {
            let mut service = service("db", "x", "");
            service.container.volumes = volumes.iter().map(|volume| (*volume).to_owned()).collect();
            service
        };
        assert_eq!(bad(mounting(&["/w/a:/a", "/w/b/./c:/b:ro", "/w/b/c/d:/d"])), "");
        assert!(
            bad(mounting(&["/w/a:/a", "/w/a/b:/b"])).contains("another folder that a service can change")
        );
        assert!(bad(mounting(&["/w/../etc:/a"])).contains("directories of the host cannot be mounted"));
        assert!(bad(mounting(&["/w/a:/troupe"])).contains("nothing can be mounted there"));
        let part =
            JobContainers::of(&mounting(&["/w/a:/a"]).container, &[], (SIZE, &workspace), (None, false));
        assert!(part.is_err_and(|why| why.contains("only services")));
        let own = Container { options: "--pid host".to_owned(), ..Container::default() };
        assert!(
            JobContainers::of(&own, &[], (SIZE, &workspace), (None, false))
                .is_err_and(|why| why.starts_with("container: "))
        );
        Ok(())
    }
}

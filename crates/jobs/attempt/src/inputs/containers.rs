//! Describes the containers of a job: its own, its services and its Docker engine. Pure.

use std::collections::BTreeSet;

use containers::sidecar::{ContainerNames, ServicePort, Volume, parse_service_name};
use containers::{ContainerExtras, ContainerRole, Error, Rights, options};
use domain::{AttemptId, Container, DockerAccess, RepoId, Resources, Service, VolumeScope, VolumeSet};
use job_protocol::docker_wire::DEFAULT_SOCKET;
use workflow::expression::Value;

use super::error::InputsError;
use super::folders::WorkspaceVolume;
use crate::machine::size::JobSize;
use crate::machine::workspace::Workspace;

/// The containers of a job as its workflow describes them. Pure.
#[derive(Debug, Clone, Default)]
pub struct JobContainers {
    /// Options and volumes of the job's own container.
    pub extras: ContainerExtras,
    /// Additional mounts of the workspace in the job's own container.
    pub folders: Vec<WorkspaceVolume>,
    /// The limits of the job's own container, and of each container step.
    pub resources: Resources,
    /// Credentials for the image of the job's own container.
    pub credentials: Option<(String, String)>,
    /// None for ad hoc jobs and for those that build a snapshot.
    pub docker: Option<DockerAccess>,
    /// A rootful Docker engine for the job alone.
    pub engine: Option<JobEngine>,
    /// Named volumes that start empty and end with the job, because it gets no kept ones.
    pub(crate) temporary_volumes: BTreeSet<String>,
    /// Where the volumes that outlive the job come from, its tools included. None for an ad hoc job.
    pub volume_set: Option<VolumeSet>,
    pub services: Vec<ServiceContainer>,
    /// True if the job names no container. Its services must then be reachable at `localhost`, as if the job
    /// ran on the Docker host.
    pub is_on_host: bool,
}

/// Whose named volumes a job gets.
#[derive(Debug, Clone, Copy)]
pub struct VolumeOwner {
    pub repo: RepoId,
    pub attempt: AttemptId,
    /// The set that the attempt may use.
    pub set: VolumeSet,
    /// Whether the volumes start empty, whatever the set.
    pub is_fresh: bool,
}

#[derive(Debug, Clone)]
pub struct ServiceContainer {
    pub name: String,
    pub container: Container,
    pub extras: ContainerExtras,
    pub folders: Vec<WorkspaceVolume>,
    pub resources: Resources,
    /// Each service port, paired with the `localhost` port at which the job reaches it.
    pub ports: Vec<(ServicePort, u16)>,
}

impl JobContainers {
    /// Builds a job's containers from definitions whose expressions are already evaluated. Skips services
    /// without an image.
    pub fn new(
        own: &Container,
        services: &[Service],
        size: JobSize,
        workspace: &Workspace,
        volumes: Option<VolumeOwner>,
        has_engine: bool,
    ) -> Result<Self, InputsError> {
        let named = |what: &str, source: Error| InputsError::Options { container: what.to_owned(), source };
        let services: Vec<_> =
            services.iter().filter(|service| !service.container.image.is_empty()).collect();
        // Split the job's reserved CPU evenly, so that its containers' CPU weights do not exceed the
        // reservation.
        let count = 1 + services.len() as u32 + u32::from(has_engine);
        let weight = Some(size.reserved_cpu_millis / count).filter(|weight| *weight > 0);
        let whole = Resources { memory_mib: size.max_memory_mib(), ..size.limits };
        let read = |container: &Container, is_service| {
            let mut container = container.clone();
            let folders = WorkspaceVolume::extract_from_volumes(&mut container, workspace, is_service)?;
            let extras = parse_extras(&container, volumes.map(|owner| owner.repo))?;
            Ok((ContainerExtras { cpu_weight_millis: weight, ..extras }, folders))
        };
        let (mut extras, folders) = read(own, false).map_err(|e| named("container", e))?;
        let mut local_ports = LocalPorts::new(&services);
        let mut all: Vec<ServiceContainer> = Vec::new();
        for Service { name, container } in services {
            let what = format!("services.{name}");
            let name = parse_service_name(name).map_err(|e| named(&what, e))?;
            let (extras, folders) = read(container, true).map_err(|e| named(&what, e))?;
            check_memory_option(&extras, whole).map_err(|e| named(&what, e))?;
            let ports = local_ports.assign(container).map_err(|e| named(&what, e))?;
            // Servers such as Elasticsearch take a part of whatever limit they see, so only `--memory` gives idle memory.
            let resources = if extras.options.memory.is_some() { whole } else { size.limits };
            all.push(ServiceContainer {
                name,
                container: container.clone(),
                extras,
                folders,
                resources,
                ports,
            });
        }
        WorkspaceVolume::check_nesting(&Vec::from_iter(all.iter().flat_map(|one| &one.folders)))
            .map_err(|e| named("services", e))?;
        let of_services = all.iter_mut().flat_map(|service| &mut service.extras.volumes);
        let mounts = extras.volumes.iter_mut().chain(of_services).collect();
        let temporary_volumes = volumes.map(|owner| scope_volumes(mounts, owner)).unwrap_or_default();
        let engine = has_engine.then(|| JobEngine::new(&mut extras, whole));
        let credentials = credentials(own);
        let is_on_host = own.image.is_empty();
        Ok(Self {
            extras,
            folders,
            resources: whole,
            credentials,
            docker: None,
            engine,
            temporary_volumes,
            volume_set: volumes.map(|owner| owner.set),
            services: all,
            is_on_host,
        })
    }

    /// Gives these rights to the job's container and its services.
    pub(crate) fn grant(&mut self, rights: Rights) {
        self.extras.rights = rights;
        for service in &mut self.services {
            service.extras.rights = rights;
        }
    }

    /// Returns the registry credentials of a service that uses `image`, if any.
    pub(crate) fn service_credentials(&self, image: &str) -> Option<(String, String)> {
        let same = self.services.iter().filter(|service| service.container.image == image);
        same.map(|service| &service.container).find_map(credentials)
    }

    /// Builds the `job` context, without `status`. If the job has a container, services are reachable by name
    /// and keep their own ports.
    pub(crate) fn job_context(&self, called: impl Fn(&ContainerRole) -> ContainerNames) -> Value {
        let container = |ContainerNames { id, network }: ContainerNames| {
            [("id", Value::text(id)), ("network", Value::text(network))]
        };
        let service = |one: &ServiceContainer| {
            let port = |(port, at): &(ServicePort, u16)| {
                let at = if self.is_on_host { *at } else { port.container };
                (port.container.to_string(), Value::text(at.to_string()))
            };
            let ports = Value::object(one.ports.iter().map(port));
            let own = container(called(&ContainerRole::Service(one.name.clone())));
            (one.name.clone(), Value::object(own.into_iter().chain([("ports", ports)])))
        };
        // As on GitHub, a job without a container has only a network, and that only if it has services.
        if self.is_on_host && !self.has_services() {
            return Value::object::<String>([]);
        }
        let own = container(called(&ContainerRole::Job));
        let own = own.into_iter().filter(|(name, _)| !self.is_on_host || *name == "network");
        Value::object([
            ("container", Value::object(own)),
            ("services", Value::object(self.services.iter().map(service))),
        ])
    }

    /// Returns a line for the log about each option that has no effect here.
    pub(crate) fn option_warnings(&self) -> Vec<String> {
        let mut lines =
            Vec::from_iter(self.extras.options.warnings.iter().map(|why| format!("container: {why}")));
        for ServiceContainer { name, extras, .. } in &self.services {
            lines.extend(extras.options.warnings.iter().map(|why| format!("service {name}: {why}")));
        }
        lines
    }

    pub fn service_folders(&self) -> Vec<WorkspaceVolume> {
        self.services.iter().flat_map(|service| service.folders.clone()).collect()
    }

    pub fn may_use_docker(&self) -> bool {
        matches!(self.docker, Some(DockerAccess::Rootful | DockerAccess::Rootless))
    }

    pub fn has_services(&self) -> bool {
        !self.services.is_empty()
    }
}

/// Ports in use on `localhost`: those that services ask for, and those assigned so far.
struct LocalPorts {
    requested: BTreeSet<u16>,
    assigned: BTreeSet<u16>,
}

impl LocalPorts {
    fn new(services: &[&Service]) -> Self {
        let ports = services.iter().flat_map(|service| &service.container.ports);
        let requested = ports.filter_map(|text| text.parse().ok()).filter_map(|port: ServicePort| port.host);
        Self { requested: requested.collect(), assigned: BTreeSet::new() }
    }

    /// Assigns a `localhost` port to each of a service's ports. Prefers the requested host port, then the
    /// container port, then the next free port above that.
    fn assign(&mut self, container: &Container) -> Result<Vec<(ServicePort, u16)>, Error> {
        let assign_port = |text: &String| {
            let port: ServicePort = text.parse()?;
            if port.udp {
                return Ok((port, port.container));
            }
            let free = |at: &u16| !self.requested.contains(at) && !self.assigned.contains(at);
            let requested = port.host.filter(|at| !self.assigned.contains(at));
            let at = requested.or_else(|| (port.container..=u16::MAX).find(free)).unwrap_or(port.container);
            self.assigned.insert(at);
            Ok((port, at))
        };
        container.ports.iter().map(assign_port).collect()
    }
}

/// Refuses a `--memory` above the job's own limit, before any service has started.
fn check_memory_option(extras: &ContainerExtras, job: Resources) -> Result<(), Error> {
    let requested = extras.options.memory.unwrap_or(0).div_ceil(common::size::MIB);
    if job.memory_mib == 0 || requested <= u64::from(job.memory_mib) {
        return Ok(());
    }
    let why = format!(
        "--memory asks for {requested} MiB, and the job has {} MiB in all; lower it, or raise \
         x-troupe.resources.memory",
        job.memory_mib
    );
    Err(Error::NotAllowed { action: "share the job's memory", why })
}

/// Parses a container's options and volumes.
fn parse_extras(container: &Container, repo: Option<RepoId>) -> Result<ContainerExtras, Error> {
    let mut extras =
        ContainerExtras { options: options::parse(&container.options)?, ..ContainerExtras::default() };
    for text in &container.volumes {
        extras.volumes.push(Volume::parse(text, repo)?);
    }
    Ok(extras)
}

/// Gives the volumes their names on the node. Returns the workflow's names of those that end with the job.
fn scope_volumes(mounts: Vec<&mut Volume>, owner: VolumeOwner) -> BTreeSet<String> {
    let set = if owner.is_fresh { VolumeSet::OF_JOB } else { owner.set };
    let is_temporary = set.scope == VolumeScope::Job;
    let names: Vec<_> = mounts.iter().filter_map(|volume| volume.name.clone()).collect();

    for volume in mounts {
        // An anonymous volume goes with its container, but cannot be mounted twice or read-only.
        let is_shared = names.iter().filter(|name| volume.name.as_ref() == Some(*name)).count() > 1;
        *volume = match is_temporary && (is_shared || volume.read_only) {
            true => volume.clone().shared_within(owner.attempt),
            false => volume.clone().scoped_to(set),
        };
    }
    names.into_iter().filter(|_| is_temporary).map(|(_, name)| name).collect()
}

pub fn credentials(container: &Container) -> Option<(String, String)> {
    let (user, password) = &container.credentials;
    (!user.is_empty() || !password.is_empty()).then(|| container.credentials.clone())
}

/// Docker's data directory. It must be a volume, because Docker cannot store images on a container's own file
/// system.
const ENGINE_DATA: &str = "/var/lib/docker";

/// Returns `DOCKER_HOST`, which points the job's programs to its Docker engine.
pub(crate) fn docker_host_variable() -> (String, String) {
    ("DOCKER_HOST".to_owned(), format!("unix://{DEFAULT_SOCKET}"))
}

/// Settings for the container that runs the job's Docker engine.
#[derive(Debug, Clone)]
pub struct JobEngine {
    pub extras: ContainerExtras,
    pub resources: Resources,
}

impl JobEngine {
    /// Builds the engine's settings. Moves the hostname and network aliases from `job` to the engine, because
    /// the job's container joins the engine's network.
    pub(crate) fn new(job: &mut ContainerExtras, resources: Resources) -> Self {
        let mut extras =
            ContainerExtras { cpu_weight_millis: job.cpu_weight_millis, ..ContainerExtras::default() };
        extras.options.hostname = job.options.hostname.take();
        extras.options.aliases = std::mem::take(&mut job.options.aliases);
        extras.options.network = std::mem::take(&mut job.options.network);
        extras.volumes.push(Volume { name: None, path: ENGINE_DATA.to_owned(), read_only: false });
        Self { extras, resources }
    }
}

/// Removes the Docker socket volume that workflows written for GitHub's runners declare. The job's own engine
/// already provides a socket at that path.
pub(crate) fn remove_socket_volume(container: &mut Container) {
    let same = format!("{DEFAULT_SOCKET}:{DEFAULT_SOCKET}");
    container.volumes.retain(|volume| *volume != same);
}

//! Sidecars: an attempt's services and container steps. They share the labels, network and permit of the job's
//! container, and are removed with it.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use bytes::Bytes;
use domain::{AttemptId, Fence, RepoId, Resources};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use tokio::net::UnixStream;

use super::eviction::{EvictionPass, Usage};
use super::job_client::JobClient;
use super::options::{self, ContainerOptions};
use super::{ContainerId, Device, Error, Exit, Freshness, ImageBuild, Lease, Mount, ReadyImage, Rights};
pub use container_options::{ServicePort, Volume};

/// The role of a container in its attempt.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum ContainerRole {
    /// The job's own container, in which its steps run.
    Job,
    /// A service, identified by its name.
    Service(String),
    /// A container step, identified by its order number.
    Step(u16),
    /// A rootful Docker engine for this job alone. The job's container joins its network.
    Engine,
    /// A rootless Docker engine for this job alone. It joins the network of the job's container.
    RootlessEngine,
    /// Asks package managers what they would install now. It runs no step of the job.
    Resolver,
}

impl fmt::Display for ContainerRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Job => f.write_str("job"),
            Self::Service(name) => write!(f, "service:{name}"),
            Self::Step(step) => write!(f, "step:{step}"),
            Self::Engine => f.write_str("engine"),
            Self::RootlessEngine => f.write_str("rootless-engine"),
            Self::Resolver => f.write_str("resolver"),
        }
    }
}

impl FromStr for ContainerRole {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        match text.split_once(':') {
            None if text == "job" => Ok(Self::Job),
            None if text == "engine" => Ok(Self::Engine),
            None if text == "rootless-engine" => Ok(Self::RootlessEngine),
            None if text == "resolver" => Ok(Self::Resolver),
            Some(("service", name)) => Ok(Self::Service(name.to_owned())),
            Some(("step", step)) => step.parse().map(Self::Step).map_err(drop),
            _ => Err(()),
        }
    }
}

/// Optional settings of a container, besides its image and limits.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ContainerExtras {
    pub options: ContainerOptions,
    pub volumes: Vec<Volume>,
    pub devices: BTreeSet<Device>,
    /// The container's relative CPU weight under contention, as the thousandths of a CPU reserved for it.
    pub cpu_weight_millis: Option<u32>,
    /// If true, the init may read the memory of every process in the container, to trace a set-up.
    pub is_traced: bool,
    pub rights: Rights,
    pub is_runner_image: bool,
}

impl ContainerExtras {
    /// Lists the paths in the container that have a volume or a tmpfs.
    pub fn mount_points(&self) -> impl Iterator<Item = &Path> {
        let in_memory = self.options.tmpfs.iter().map(|(path, _)| path);
        self.volumes.iter().map(|volume| &volume.path).chain(in_memory).map(Path::new)
    }

    /// Returns whether programs can gain rights through set-id bits and file capabilities.
    #[must_use]
    pub fn allows_sudo(&self) -> bool {
        (self.rights == Rights::Ordinary || self.is_runner_image) && !self.options.no_new_privileges
    }
}

/// Validates a service's name.
///
/// # Errors
/// Returns [`Error::NotAllowed`] unless the name is a valid host name.
pub fn parse_service_name(text: &str) -> Result<String, Error> {
    let why = format!(
        "{text:?} must have 1 to 63 letters, digits, '-', '_' and '.', and begin with a letter, a digit or '_'"
    );
    options::parse_host_name(text).ok_or(Error::NotAllowed { action: "name a service", why })
}

#[derive(Debug, Clone)]
pub struct SidecarSpec {
    pub attempt: AttemptId,
    pub fence: Fence,
    pub part: ContainerRole,
    pub image: String,
    /// The attempt's permit file. `troupe-init guard` kills the container's command when the permit expires.
    pub permit: PathBuf,
    /// Directories and files of the attempt.
    pub mounts: Vec<Mount>,
    /// The working directory. `None` falls back to `--workdir` in the options, then to the image's.
    pub workdir: Option<String>,
    pub env: Vec<(String, String)>,
    /// Replaces the image's entrypoint.
    pub entrypoint: Option<Vec<String>>,
    /// Replaces the image's command.
    pub command: Option<Vec<String>>,
    /// Upper limits; the options can only ask for less.
    pub resources: Resources,
    /// Maximum number of processes and threads at one time.
    pub pids: u32,
    /// Decides which network the container joins.
    pub slot: u16,
    /// Options, volumes and devices that a workflow file asks for.
    pub extras: ContainerExtras,
    /// The container starts only while this lease holds.
    pub lease: Lease,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ServiceHealth {
    /// Running, but its health is not known yet.
    Starting,
    /// Running, and healthy or without a health check.
    Healthy,
    /// The health check fails. Holds the check's last output.
    Unhealthy(String),
    Ended(Exit),
}

pub type Bytestream = BoxStream<'static, Result<Bytes, Error>>;

/// Runs services and container steps, and copies files out of and into all containers of an attempt.
pub trait SidecarEngine: Send + Sync {
    /// Makes an image available locally, and checks a tag with its registry unless the image was built or loaded here.
    /// With credentials, always pulls, because the local copy may have been pulled with someone else's.
    fn ensure_image_as<'a>(
        &'a self,
        image: &'a str,
        credentials: Option<&'a (String, String)>,
        freshness: Freshness,
    ) -> BoxFuture<'a, Result<ReadyImage, Error>>;
    /// Creates and starts a container. With `attach`, the stream has its output from the first byte. If the
    /// container was started before, the stream has only what the engine has kept.
    fn start_sidecar(
        &self,
        spec: SidecarSpec,
        attach: bool,
    ) -> BoxFuture<'_, Result<(ContainerId, Bytestream), Error>>;
    /// Starts a Docker engine for one job, and returns once it answers. Anyone who can use that engine is
    /// effectively root on this machine.
    fn start_engine(&self, spec: SidecarSpec) -> BoxFuture<'_, Result<ContainerId, Error>>;
    /// Lets that engine archive the layers of its builders. Returns its [`job_protocol::docker_wire::Report`]s, or
    /// the text of an error.
    fn finish_engine<'a>(&'a self, id: &'a ContainerId) -> BoxFuture<'a, Result<String, Error>>;
    /// Starts the container of a rootless engine beside the job's. Its output is a series of
    /// [`job_protocol::docker_wire::Report`]s. The image's programs run with rights on this machine.
    fn start_rootless_engine<'a>(
        &'a self,
        spec: SidecarSpec,
        job: &'a ContainerId,
        max_layers_bytes: u64,
    ) -> BoxFuture<'a, Result<ContainerId, Error>>;
    /// Answers one connection of a job's Docker client. It reaches only its services, and gets no privileges in them.
    fn serve_docker_client<'a>(&'a self, stream: UnixStream, job: JobClient<'a>) -> BoxFuture<'a, ()>;
    /// Lists the registries from which this node pulls for the engines of jobs.
    fn relayed_registries(&self) -> Vec<String>;
    /// Streams the output that the engine has kept of a container, and follows it until the container ends.
    ///
    /// # Errors
    /// Returns [`Error::Unreachable`] if the engine's socket is missing.
    fn follow_output(&self, id: &ContainerId) -> Result<Bytestream, Error>;
    /// Makes this process's user the owner of `directories` in a job's engine container, so that it can
    /// delete them.
    fn reclaim_ownership<'a>(
        &'a self,
        id: &'a ContainerId,
        directories: &'a [&'a str],
    ) -> BoxFuture<'a, Result<(), Error>>;
    /// The names that the engine uses for a container of an attempt and for its network.
    fn names(&self, attempt: AttemptId, part: &ContainerRole, slot: u16) -> ContainerNames;
    fn service_health<'a>(&'a self, id: &'a ContainerId) -> BoxFuture<'a, Result<ServiceHealth, Error>>;
    /// The container's addresses on the job's network, IPv4 first. It has none after it has ended.
    fn addresses<'a>(&'a self, id: &'a ContainerId) -> BoxFuture<'a, Result<Vec<IpAddr>, Error>>;
    /// The last lines of the container's output.
    fn last_output<'a>(&'a self, id: &'a ContainerId, lines: u32) -> BoxFuture<'a, Result<Vec<u8>, Error>>;
    /// Streams an absolute path in a container as a tar archive. Returns `None` if the path does not exist.
    fn download<'a>(
        &'a self,
        id: &'a ContainerId,
        path: &'a str,
    ) -> BoxFuture<'a, Result<Option<Bytestream>, Error>>;
    /// Unpacks a tar archive at the root of a container.
    fn upload<'a>(
        &'a self,
        id: &'a ContainerId,
        tar: BoxStream<'static, std::io::Result<Bytes>>,
    ) -> BoxFuture<'a, Result<(), Error>>;
    fn settings<'a>(&'a self, id: &'a ContainerId) -> BoxFuture<'a, Result<ContainerSettings, Error>>;
    /// Removes images and volumes that this node created, least recently used first, while they exceed the
    /// budget or disk space is low. Keeps items in use and the configured images.
    fn evict<'a>(&'a self, pass: EvictionPass<'a>) -> BoxFuture<'a, Result<Usage, Error>>;
    /// Removes the volumes of [`Volume::shared_within`]. Call this after the attempt's containers are gone.
    fn remove_volumes_of(&self, attempt: AttemptId) -> BoxFuture<'_, Result<(), Error>>;
    /// Removes the volumes of every repository for which `used` returns false.
    fn forget_volumes<'a>(
        &'a self,
        used: &'a (dyn Fn(RepoId) -> bool + Sync),
    ) -> BoxFuture<'a, Result<(), Error>>;
    /// Builds an image, unless the node has one of the same files and bases that the build may take. Returns its name.
    /// `lines` receives the build's output.
    ///
    /// # Errors
    /// Returns [`Error::Refused`] if the build fails, and [`Error::Machine`] or [`Error::Unreachable`] if the
    /// machine or the engine is at fault.
    fn build_image<'a>(
        &'a self,
        build: ImageBuild<'a>,
        lines: &'a (dyn Fn(Vec<u8>) + Send + Sync),
    ) -> BoxFuture<'a, Result<String, Error>>;
    /// Returns the digests of a local image.
    fn identify_image<'a>(&'a self, image: &'a str) -> BoxFuture<'a, Result<ImageIdentity, Error>>;
    fn image_id<'a>(&'a self, image: &'a str) -> BoxFuture<'a, Result<String, Error>> {
        Box::pin(async move { Ok(self.identify_image(image).await?.id) })
    }
    /// Returns whether a local image contains the absolute `path`. Results are cached by image id.
    fn image_has<'a>(&'a self, image: &'a str, path: &'a str) -> BoxFuture<'a, Result<bool, Error>>;
}

/// Both digests have the form `sha256:HEX`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageIdentity {
    /// The engine's id. Docker's two image stores compute it differently.
    pub id: String,
    /// The digest under which its registry has it. None for an image that was built or loaded here.
    pub manifest: Option<String>,
    /// The user that the image names. Empty for root.
    pub user: String,
    /// Whether the image says that it is a runner image, or is built on one. Any image can say so.
    pub is_runner: bool,
}

/// A container's name and its network's name. The engine accepts both in place of ids.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContainerNames {
    pub id: String,
    pub network: String,
}

/// The settings that a container was created with.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ContainerSettings {
    pub env: Vec<(String, String)>,
    /// Name or number, or `USER:GROUP`. Empty for root.
    pub user: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn part_is_restored_from_its_label() {
        for part in [
            ContainerRole::Job,
            ContainerRole::Service("my-db_1".to_owned()),
            ContainerRole::Step(65535),
            ContainerRole::Engine,
            ContainerRole::RootlessEngine,
            ContainerRole::Resolver,
        ] {
            assert_eq!(part.to_string().parse(), Ok(part));
        }
        for bad in ["", "step:", "step:x", "other:1"] {
            assert_eq!(bad.parse::<ContainerRole>(), Err(()), "{bad}");
        }
    }
}

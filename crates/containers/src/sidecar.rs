//! Sidecars: an attempt's services and container steps. They share the labels, network and permit of the job's
//! container, and are removed with it.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use bytes::Bytes;
use domain::{AttemptId, Fence, RepoId, Resources, VolumeScope, VolumeSet};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use job_init::docker_wire::Service;
use tokio::net::UnixStream;

use super::eviction::{Eviction, Usage};
use super::options::{self, ContainerOptions};
use super::{ContainerId, Device, Error, Exit, Lease, Mount};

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
}

impl fmt::Display for ContainerRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Job => f.write_str("job"),
            Self::Service(name) => write!(f, "service:{name}"),
            Self::Step(step) => write!(f, "step:{step}"),
            Self::Engine => f.write_str("engine"),
            Self::RootlessEngine => f.write_str("rootless-engine"),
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
    /// If true, sudo works. Its root has the same few capabilities as the root of any job.
    pub allows_sudo: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Volume {
    /// The repository that owns the volume, and its name there. None for an anonymous volume, which is
    /// removed with its container.
    pub name: Option<(RepoId, String)>,
    /// The path in the container.
    pub path: String,
    pub read_only: bool,
}

/// Paths in a container that belong to the node or the engine.
const RESERVED_PATHS: [&str; 6] = ["/troupe", "/troupe-init", "/troupe-objects", "/proc", "/sys", "/dev"];

/// Name prefix of the volumes that the node creates itself. Workflows may not use it.
const RESERVED_VOLUME_PREFIX: &str = "troupe.";

impl Volume {
    /// Returns the tool cache volume to mount at `path`. `image` is the id of the image that supplies its
    /// initial content. Each `generation` is another volume.
    #[must_use]
    pub fn for_tools(repo: RepoId, slot: u16, image: &str, generation: Option<u32>, path: &str) -> Self {
        let image = image.trim_start_matches("sha256:");
        let generation = generation.map(|number| format!("-{number}")).unwrap_or_default();
        let name = format!("{RESERVED_VOLUME_PREFIX}tools-{slot}-{image:.12}{generation}");
        Self { name: Some((repo, name)), path: path.to_owned(), read_only: false }
    }

    /// Renames the volume for `set`: anonymous for a job, unchanged for the first generation of branches, otherwise
    /// prefixed.
    #[must_use]
    pub fn scoped_to(self, set: VolumeSet) -> Self {
        let prefix = match (set.scope, set.generation) {
            (VolumeScope::Job, _) => None,
            // Branches get the plain names, because before release 0.3 every branch could write to those
            // volumes.
            (VolumeScope::Branches, 0) => Some(String::new()),
            (VolumeScope::Branches, number) => Some(format!("{RESERVED_VOLUME_PREFIX}branches.{number}-")),
            (VolumeScope::ProtectedRefs, 0) => Some(format!("{RESERVED_VOLUME_PREFIX}protected-")),
            (VolumeScope::ProtectedRefs, number) => {
                Some(format!("{RESERVED_VOLUME_PREFIX}protected.{number}-"))
            }
        };
        let name = self.name.zip(prefix).map(|((repo, name), prefix)| (repo, prefix + &name));
        Self { name, ..self }
    }

    /// Parses `name:/path`, `name:/path:ro` or `/path`.
    ///
    /// # Errors
    /// Returns [`Error::NotAllowed`] for a host directory, an invalid name or path, or a named volume in a
    /// job without a repository.
    pub fn parse(text: &str, repo: Option<RepoId>) -> Result<Self, Error> {
        let refused = |why: &str| {
            let shown: String = text.chars().filter(|c| !c.is_control()).take(200).collect();
            Error::NotAllowed { action: "mount a volume", why: format!("{shown:?}: {why}") }
        };
        let mut parts = text.split(':');
        let (first, second, mode) = (parts.next().unwrap_or_default(), parts.next(), parts.next());
        if parts.next().is_some() {
            return Err(refused("it has more parts than NAME:/PATH:ro"));
        }
        let read_only = match mode {
            None | Some("rw") => false,
            Some("ro") => true,
            Some(_) => return Err(refused("the mode after the path is neither ro nor rw")),
        };
        let (name, path) = match second {
            None => (None, first),
            Some(_) if first.contains(['/', '\\', '~']) || first.starts_with('.') => {
                return Err(refused(
                    "directories of the host cannot be mounted; name a volume, as in data:/var/lib/data",
                ));
            }
            Some(path) => (Some(first), path),
        };
        let is_valid_byte = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_' | b'.');
        if name.is_some_and(|name| name.is_empty() || name.len() > 100 || !name.bytes().all(is_valid_byte)) {
            return Err(refused("a volume's name has 1 to 100 letters, digits, '-', '_' and '.'"));
        }
        if name.is_some_and(|name| name.starts_with(RESERVED_VOLUME_PREFIX)) {
            return Err(refused("names that begin with `troupe.` belong to the node; choose another"));
        }
        let plain = path.split('/').skip(1).all(|part| !matches!(part, "" | "." | ".."));
        if !path.starts_with('/') || !plain || path.contains(char::is_control) {
            return Err(refused("the path is not absolute and plain, as in data:/var/lib/data"));
        }
        let below =
            |taken: &&str| path.strip_prefix(*taken).is_some_and(|r| r.is_empty() || r.starts_with('/'));
        if path == "/workspace" || RESERVED_PATHS.iter().any(below) {
            return Err(refused("nothing can be mounted there"));
        }
        let name = match (name, repo) {
            (None, _) => None,
            (Some(name), Some(repo)) => Some((repo, name.to_owned())),
            (Some(_), None) => {
                return Err(refused("named volumes belong to a repository, but this job has none"));
            }
        };
        Ok(Self { name, path: path.to_owned(), read_only })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ServicePort {
    /// The port that the service listens on.
    pub container: u16,
    /// The port on the job's machine, if the workflow file names one.
    pub host: Option<u16>,
    pub udp: bool,
}

impl FromStr for ServicePort {
    type Err = Error;

    /// Parses `80`, `8080:80`, `127.0.0.1:8080:80` and `80/udp`.
    fn from_str(text: &str) -> Result<Self, Error> {
        let refused = || Error::NotAllowed {
            action: "read a port",
            why: format!("{text:?} is not PORT or HOST:PORT, optionally followed by /tcp or /udp"),
        };
        let (ports, udp) = match text.split_once('/') {
            None => (text, false),
            Some((ports, protocol @ ("tcp" | "udp"))) => (ports, protocol == "udp"),
            Some(_) => return Err(refused()),
        };
        // Both addresses mean the job's `localhost`, which is where every port is offered.
        let without_address =
            ["127.0.0.1:", "0.0.0.0:"].iter().find_map(|address| ports.strip_prefix(address));
        let ports = without_address.map_or(ports, |rest| rest.strip_prefix(':').unwrap_or(rest));
        let number = |text: &str| text.parse::<u16>().ok().filter(|port| *port > 0).ok_or_else(refused);
        match ports.split_once(':') {
            None => Ok(Self { container: number(ports)?, host: None, udp }),
            Some((host, own)) => Ok(Self { container: number(own)?, host: Some(number(host)?), udp }),
        }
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

/// Starts a job's rootless engine. The error is a message for the user.
pub type EngineStarter<'a> = &'a (dyn Fn() -> BoxFuture<'a, Result<(), String>> + Sync);

/// Runs services and container steps, and copies files out of and into all containers of an attempt.
pub trait SidecarEngine: Send + Sync {
    /// Makes an image available locally. With credentials, always pulls, because the local copy may have been
    /// pulled with someone else's.
    fn ensure_image_as<'a>(
        &'a self,
        image: &'a str,
        credentials: Option<&'a (String, String)>,
    ) -> BoxFuture<'a, Result<(), Error>>;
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
    /// Starts the container of a rootless engine beside the job's. Its output is a series of
    /// [`job_init::docker_wire::Report`]s. The image's programs run with rights on this machine.
    fn start_rootless_engine<'a>(
        &'a self,
        spec: SidecarSpec,
        job: &'a ContainerId,
        max_layers_bytes: u64,
    ) -> BoxFuture<'a, Result<ContainerId, Error>>;
    /// Answers one connection of a job's Docker client. It reaches only `services`, and gets no privileges in them.
    fn serve_docker_client<'a>(
        &'a self,
        stream: UnixStream,
        services: &'a [Service],
        start_engine: EngineStarter<'a>,
    ) -> BoxFuture<'a, ()>;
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
    /// The container's address on the job's network. None after it has ended.
    fn address<'a>(&'a self, id: &'a ContainerId) -> BoxFuture<'a, Result<Option<IpAddr>, Error>>;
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
    /// budget or disk space is low. Calls `removed` for each. Keeps items in use, the images in `needed` and
    /// the configured images.
    fn evict<'a>(
        &'a self,
        needed: &'a [String],
        removed: &'a (dyn Fn(Eviction) + Sync),
    ) -> BoxFuture<'a, Result<Usage, Error>>;
    /// Removes the volumes of every repository for which `used` returns false.
    fn forget_volumes<'a>(
        &'a self,
        used: &'a (dyn Fn(RepoId) -> bool + Sync),
    ) -> BoxFuture<'a, Result<(), Error>>;
    /// Builds an image from a host directory and returns its name. The name is derived from the directory's
    /// content, so a node builds the same content only once.
    ///
    /// `dockerfile` is relative to `directory`, and `lines` receives the build output. Each build step is
    /// limited to `resources`, where 0 means unlimited. Symlinks below `directory` are not followed, but the
    /// caller must make sure that no job can replace a component of `directory` itself.
    ///
    /// # Errors
    /// Returns [`Error::Refused`] if the build fails, and [`Error::Machine`] or [`Error::Unreachable`] if the
    /// machine or the engine is at fault.
    fn build_image<'a>(
        &'a self,
        directory: &'a Path,
        dockerfile: &'a str,
        resources: Resources,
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
        ] {
            assert_eq!(part.to_string().parse(), Ok(part));
        }
        for bad in ["", "step:", "step:x", "other:1"] {
            assert_eq!(bad.parse::<ContainerRole>(), Err(()), "{bad}");
        }
    }

    /// Row 37.
    #[test]
    fn volumes_are_named_and_never_host_directories() -> Result<(), Error> {
        let repo = Some(RepoId(7));
        let named = |path: &str, read_only| Volume {
            name: Some((RepoId(7), "data".to_owned())),
            path: path.to_owned(),
            read_only,
        };
        assert_eq!(Volume::parse("data:/var/lib/data", repo)?, named("/var/lib/data", false));
        assert_eq!(Volume::parse("data:/x:ro", repo)?, named("/x", true));
        assert_eq!(Volume::parse("/scratch", None)?.name, None);
        for (text, error_text) in [
            ("/:/host", "directories of the host"),
            ("/var/run/docker.sock:/var/run/docker.sock", "directories of the host"),
            ("./x:/x", "directories of the host"),
            ("~/x:/x", "directories of the host"),
            ("..:/x", "directories of the host"),
            ("a/../../b:/x", "directories of the host"),
            ("data:x", "not absolute and plain"),
            ("data:/a/../b", "not absolute and plain"),
            ("data:/", "not absolute and plain"),
            ("data:/troupe", "nothing can be mounted"),
            ("data:/troupe/control", "nothing can be mounted"),
            ("data:/proc/1", "nothing can be mounted"),
            ("data:/workspace", "nothing can be mounted"),
            ("data:/x:rshared", "neither ro nor rw"),
            ("data:/x:ro:z", "more parts"),
            (":/x", "1 to 100"),
            ("troupe.tools-0:/x", "belong to the node"),
            ("", "not absolute"),
        ] {
            let error = Volume::parse(text, repo).err().map(|e| e.to_string()).unwrap_or_default();
            assert!(error.contains(error_text), "{text}: {error}");
        }
        let of_none = Volume::parse("data:/x", None).err().map(|e| e.to_string()).unwrap_or_default();
        assert!(of_none.contains("this job has none"), "{of_none}");
        Ok(())
    }

    #[test]
    fn ports_are_those_of_the_service() -> Result<(), Error> {
        let port = |text: &str| text.parse::<ServicePort>();
        assert_eq!(port("80")?, ServicePort { container: 80, host: None, udp: false });
        assert_eq!(port("8080:80/tcp")?, ServicePort { container: 80, host: Some(8080), udp: false });
        assert_eq!(port("127.0.0.1:8080:80")?, port("8080:80")?);
        assert_eq!(port("53/udp")?, ServicePort { container: 53, host: None, udp: true });
        for bad in ["", "0", "x", "80:", ":80", "0:80", "192.0.2.1:80:80", "80/sctp", "65536", "80-90"] {
            assert!(port(bad).is_err(), "{bad}");
        }
        Ok(())
    }
}

//! What the node, a job's init and the job's Docker engine tell each other.

use std::fmt;

/// The file with the [`Settings`]. It is in the control directory, and beside the socket of a rootful engine.
pub const SETTINGS_FILE: &str = "docker";
/// The socket that Docker's clients use, in the same directory as the settings.
pub const SOCKET: &str = "docker.sock";
/// Where clients look for that socket by default.
pub const DEFAULT_SOCKET: &str = "/var/run/docker.sock";
/// The node's socket for requests about Docker, beside that of the cache and artifact services.
pub const NODE_SOCKET: &str = "docker";
/// The path of the request that makes the node start the engine. The answer is 204, or an error in Docker's format.
pub const START_PATH: &str = "/troupe/start";
/// The node puts this before the id of each `exec` in a service, so that later requests find their way to it.
pub const SERVICE_EXEC_PREFIX: &str = "service-";
/// How the paths of a registry begin. The node answers them from its mirrors.
pub const REGISTRY_PATH: &str = "/v2/";
/// The port on the job's `localhost` that leads there. Neither the job nor its engine picks it by itself.
pub const REGISTRY_PORT: u16 = 61099;

/// The MTU of a Docker network without [`MTU_OPTION`].
pub const DEFAULT_MTU: u32 = 1500;
pub const MTU_OPTION: &str = "com.docker.network.driver.mtu";

/// The command line with which the node lets the init copy files of a service: `SUBCOMMAND ACTION PATH [FLAG]...`.
pub mod copy {
    pub const SUBCOMMAND: &str = "copy";
    pub const STAT: &str = "stat";
    pub const PACK: &str = "pack";
    pub const UNPACK: &str = "unpack";
    /// The flags of [`UNPACK`] have the names of Docker's parameters.
    pub const AS_SERVICE_USER: &str = "copyUIDGID";
    pub const KEEP_KINDS: &str = "noOverwriteDirNonDir";
    pub const MISSING_EXIT_CODE: i32 = 66;
}

/// Where an engine's container has the directory that it shares with the node.
pub const ENGINE_DIRECTORY: &str = "/troupe/engine";
/// Where a rootful engine's container has the directory with the node's socket.
pub const NODE_DIRECTORY: &str = "/troupe/node";
/// The volume that becomes the root directory of a rootless engine.
pub const ENGINE_ROOT: &str = "/engine";
/// The device with which a rootless engine's container relays the job's folders.
pub const FUSE_DEVICE: &str = "/dev/fuse";
/// The archives in [`ENGINE_DIRECTORY`] with the layers of an earlier job, and of this one.
pub const OLD_LAYERS_FILE: &str = "old-layers";
pub const NEW_LAYERS_FILE: &str = "new-layers";
/// The folder in [`ENGINE_DIRECTORY`] with an archive for each large layer, which is named by its number. Without this
/// folder, the engine keeps all layers in one archive.
pub const OLD_LARGE_LAYERS: &str = "old-large-layers";
/// The folders in [`ENGINE_ROOT`] in which the node lends large layers, and gets them back. Each is named by its number.
pub const LENT_LAYERS: &str = "var/lib/troupe-layers";
pub const RETURNED_LAYERS: &str = "troupe-layers";
/// Further layers stay with the small ones, because each takes an entry among a repository's caches.
pub const MAX_LARGE_LAYERS: usize = 24;
/// The init's subcommand that makes a rootful engine write [`NEW_LAYERS_FILE`], and prints its [`Report`]s. That file
/// exists from the start of the engine's first builder.
pub const FINISH_SUBCOMMAND: &str = "finish-engine";
/// The exit code of a rootless engine's container if the kernel does not allow it.
pub const KERNEL_REFUSED_EXIT_CODE: i32 = 77;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// The init listens, and the node starts an engine at the first connection.
    Rootless,
    /// The engine runs already, and its container listens.
    Rootful,
    /// The init listens only to pass on the node's refusal.
    Denied,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    pub access: Access,
    /// The name of the job's network on the node, if steps can know it. The engine gets a network of this name.
    pub network: Option<String>,
    pub services: Vec<Service>,
    /// The registries from which the node pulls for the engine and its builders.
    pub registries: Vec<String>,
    /// The size limit for the new layers of Buildx's builders. With 0 they only get kept ones, and with None neither.
    pub max_builder_bytes: Option<u64>,
}

/// A service container on the node's engine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Service {
    pub id: String,
    pub names: Vec<String>,
}

impl Service {
    /// Docker accepts any prefix of an id. A prefix shorter than in `docker ps` could be another container's name.
    #[must_use]
    pub fn is_called(&self, name: &str) -> bool {
        const SHORT_ID_LENGTH: usize = 12;
        self.names.iter().any(|own| own == name) || name.len() >= SHORT_ID_LENGTH && self.id.starts_with(name)
    }
}

impl Settings {
    /// Parses what `to_string` has written. None if there is no line about access.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let mut lines = text.lines();
        let access = match lines.next()? {
            "rootless" => Access::Rootless,
            "rootful" => Access::Rootful,
            "denied" => Access::Denied,
            _ => return None,
        };
        let mut settings = Self {
            access,
            network: None,
            services: Vec::new(),
            registries: Vec::new(),
            max_builder_bytes: None,
        };
        for line in lines {
            let mut words = line.split(' ').map(str::to_owned);
            match (words.next().as_deref(), words.next()) {
                (Some("network"), name) => settings.network = name,
                (Some("service"), Some(id)) => settings.services.push(Service { id, names: words.collect() }),
                (Some("registry"), host) => settings.registries.extend(host),
                (Some("builders"), Some(bytes)) => settings.max_builder_bytes = bytes.parse().ok(),
                _ => {}
            }
        }
        Some(settings)
    }
}

impl fmt::Display for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.access {
            Access::Rootless => "rootless\n",
            Access::Rootful => "rootful\n",
            Access::Denied => "denied\n",
        })?;
        self.network.iter().try_for_each(|name| writeln!(f, "network {name}"))?;
        self.max_builder_bytes.iter().try_for_each(|bytes| writeln!(f, "builders {bytes}"))?;
        self.registries.iter().try_for_each(|host| writeln!(f, "registry {host}"))?;
        self.services.iter().try_for_each(|one| writeln!(f, "service {} {}", one.id, one.names.join(" ")))
    }
}

/// A line in the output of a rootless engine's container. The node reads them again after a restart.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Report {
    /// Something that belongs in the job's log.
    Note(String),
    /// The engine accepts requests.
    Ready,
    /// The engine has pulled the image of this name.
    Pulled(String),
    /// The next large layer is in [`RETURNED_LAYERS`].
    Layer(LargeLayer),
    /// [`NEW_LAYERS_FILE`] is complete. It has the archives of the packed layers, and then that of all the rest.
    Archived,
    /// The job has ended, and so have all processes of the engine. This is the last report.
    Ended,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LargeLayer {
    /// It is still the old layer with this number.
    Unchanged(usize),
    /// It has a new archive of this many bytes.
    Packed(u64),
}

impl Report {
    #[must_use]
    pub fn parse(line: &str) -> Option<Self> {
        match line.split_once(' ').unwrap_or((line, "")) {
            ("note", text) => Some(Self::Note(text.to_owned())),
            ("ready", "") => Some(Self::Ready),
            ("pulled", image) => Some(Self::Pulled(image.to_owned())),
            ("unchanged", number) => Some(Self::Layer(LargeLayer::Unchanged(number.parse().ok()?))),
            ("packed", bytes) => Some(Self::Layer(LargeLayer::Packed(bytes.parse().ok()?))),
            ("archived", "") => Some(Self::Archived),
            ("ended", "") => Some(Self::Ended),
            _ => None,
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let one_line = |text: &str| text.replace(char::is_control, " ");
        match self {
            Self::Note(text) => write!(f, "note {}", one_line(text)),
            Self::Ready => f.write_str("ready"),
            Self::Pulled(image) => write!(f, "pulled {}", one_line(image)),
            Self::Layer(LargeLayer::Unchanged(number)) => write!(f, "unchanged {number}"),
            Self::Layer(LargeLayer::Packed(bytes)) => write!(f, "packed {bytes}"),
            Self::Archived => f.write_str("archived"),
            Self::Ended => f.write_str("ended"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_read_as_written() {
        let service =
            Service { id: "0123456789abcdef".to_owned(), names: vec!["a".to_owned(), "b".to_owned()] };
        let called = ["b", "0123456789ab", "0123", "c"].map(|name| service.is_called(name));
        assert_eq!(called, [true, true, false, false]);
        let settings = Settings {
            access: Access::Rootful,
            network: Some("n".to_owned()),
            services: vec![service],
            registries: vec!["docker.io".to_owned()],
            max_builder_bytes: Some(7),
        };
        assert_eq!(Settings::parse(&settings.to_string()), Some(settings));
        assert_eq!(Settings::parse(""), None);
    }

    #[test]
    fn note_cannot_add_a_report() {
        let line = Report::Note("a\nready".to_owned()).to_string();
        assert_eq!(Report::parse(&line), Some(Report::Note("a ready".to_owned())));
        let layers = [LargeLayer::Unchanged(3), LargeLayer::Packed(7)].map(Report::Layer);
        let others = [Report::Ready, Report::Pulled("a:1".to_owned()), Report::Archived, Report::Ended];
        for report in others.into_iter().chain(layers) {
            assert_eq!(Report::parse(&report.to_string()), Some(report));
        }
    }
}

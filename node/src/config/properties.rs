//! The `[node]` settings that determine which jobs a node can take: pool, attributes, taints, disk, devices.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use attempt::DeviceKind;
use containers::Device;
use domain::NodeProperties;
use domain::limits::MAX_DEVICES;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, de};

use super::Node;

/// A TOML string, integer or boolean, stored as text.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(transparent)]
pub struct Scalar(pub String);

/// The devices of one kind: either `driver` and `ids`, or `paths`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Devices {
    /// A device driver of the Docker engine, such as `nvidia` or `cdi`.
    pub driver: String,
    pub ids: Vec<Scalar>,
    pub paths: Vec<String>,
    /// How many jobs may use each device at the same time.
    pub jobs_per_device: u16,
    /// Whether runs for forks may use the devices.
    pub forks: bool,
}

impl Default for Devices {
    fn default() -> Self {
        Self { driver: String::new(), ids: Vec::new(), paths: Vec::new(), jobs_per_device: 1, forks: false }
    }
}

impl Devices {
    /// Iterates over the devices, each paired with its configured id or path.
    fn named_devices(&self) -> impl Iterator<Item = (&String, Device)> {
        let driver_devices = self
            .ids
            .iter()
            .map(|Scalar(id)| (id, Device::Driver { driver: self.driver.clone(), id: id.clone() }));
        driver_devices.chain(self.paths.iter().map(|path| (path, Device::Path(path.clone()))))
    }

    /// Converts the settings to assignable device ids. The cluster gives each id to one job, so a shared
    /// device gets `jobs_per_device` ids. The extra ids sort last, so that every device gets one job before
    /// any device gets a second.
    fn to_device_kind(&self) -> DeviceKind {
        let mut devices = BTreeMap::new();
        for (name, device) in self.named_devices() {
            devices
                .extend((2..=self.jobs_per_device).map(|n| (format!("~{n}:{name}").into(), device.clone())));
            devices.insert(name.as_str().into(), device);
        }
        DeviceKind { devices, forks: self.forks }
    }

    /// Validates the settings. `seen` collects the devices of all kinds, to detect duplicates.
    fn check(&self, seen: &mut BTreeSet<Device>) -> Result<(), DevicesError> {
        if self.driver.is_empty() != self.ids.is_empty() || self.ids.is_empty() == self.paths.is_empty() {
            return Err(DevicesError::DriverOrPaths);
        }
        let is_plain = |c: char| c.is_ascii_graphic() && !",~".contains(c);
        if let Some(Scalar(id)) =
            self.ids.iter().find(|Scalar(id)| id.is_empty() || !id.chars().all(is_plain))
        {
            return Err(DevicesError::Id { id: id.clone() });
        }
        let is_path =
            |path: &str| path.starts_with('/') && !path.contains(":/") && !path.contains(['*', '\0', '\n']);
        if let Some(path) = self.paths.iter().find(|path| !is_path(path)) {
            return Err(DevicesError::Path { path: path.clone() });
        }
        if let Some((name, _)) = self.named_devices().find(|(_, device)| !seen.insert(device.clone())) {
            return Err(DevicesError::ListedTwice { name: name.clone() });
        }
        match self.named_devices().count() * usize::from(self.jobs_per_device) {
            1..=MAX_DEVICES => Ok(()),
            count => Err(DevicesError::Count { count }),
        }
    }
}

/// What is wrong with a table of `node.devices`.
#[derive(Debug, thiserror::Error)]
enum DevicesError {
    #[error("set either driver and ids, or paths")]
    DriverOrPaths,
    #[error("invalid id {id:?}: expected one device per entry, as in [\"0\", \"1\"]")]
    Id { id: String },
    #[error("invalid path {path:?}: expected one absolute path, such as /dev/kvm")]
    Path { path: String },
    #[error("{name:?} is listed twice: set jobs_per_device to share a device")]
    ListedTwice { name: String },
    #[error("devices times jobs_per_device is {count}, expected 1 to {MAX_DEVICES}")]
    Count { count: usize },
}

impl Node {
    pub(crate) fn device_kinds(&self) -> BTreeMap<Arc<str>, DeviceKind> {
        self.devices.iter().map(|(kind, devices)| (kind.as_str().into(), devices.to_device_kind())).collect()
    }

    /// Returns the node's configured properties, plus the detected `os`, `arch` and `kernel` attributes.
    /// Configured attributes take precedence.
    pub(crate) fn traits(&self) -> NodeProperties {
        let configured = self.attributes.iter().map(|(name, value)| (name.clone(), value.0.clone()));
        let kinds = self.device_kinds().into_iter();
        NodeProperties {
            pool: self.pool.clone(),
            attributes: machine_attributes().into_iter().chain(configured).collect(),
            taints: self.taints.iter().cloned().collect(),
            disk_mib: self.disk_mib,
            devices: kinds.map(|(name, kind)| (name, kind.devices.into_keys().collect())).collect(),
        }
    }

    pub(super) fn check_traits(&self) -> Result<(), super::Error> {
        let mut seen = BTreeSet::new();
        for (kind, devices) in &self.devices {
            let table = format!("node.devices.{}", kind.escape_debug());
            devices.check(&mut seen).map_err(|error| super::Error::Table { table, source: error.into() })?;
        }
        self.traits()
            .check()
            .map_err(|error| super::Error::Table { table: "node".to_owned(), source: error.into() })
    }
}

fn machine_attributes() -> [(String, String); 3] {
    let system = rustix::system::uname();
    let kernel = system.release().to_string_lossy();
    [("os", std::env::consts::OS), ("arch", super::labels::architecture()), ("kernel", &kernel)]
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
}

impl<'de> Deserialize<'de> for Scalar {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ScalarVisitor).map(Self)
    }
}

struct ScalarVisitor;

impl de::Visitor<'_> for ScalarVisitor {
    type Value = String;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string, a whole number, true or false")
    }

    fn visit_str<E: de::Error>(self, value: &str) -> Result<String, E> {
        Ok(value.to_owned())
    }

    fn visit_bool<E: de::Error>(self, value: bool) -> Result<String, E> {
        Ok(value.to_string())
    }

    fn visit_i64<E: de::Error>(self, value: i64) -> Result<String, E> {
        Ok(value.to_string())
    }

    fn visit_u64<E: de::Error>(self, value: u64) -> Result<String, E> {
        Ok(value.to_string())
    }

    fn visit_f64<E: de::Error>(self, _: f64) -> Result<String, E> {
        Err(E::custom("put a number with a dot in quotes (or the version 3.10 would become 3.1)"))
    }
}

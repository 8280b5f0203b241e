//! The request for an ad hoc job, and its limits.

use std::collections::BTreeMap;

use domain::limits::MAX_PREFERENCES;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::is_default;
use super::names::{MAX_LABEL_BYTES, MAX_LABELS};

/// Maximum length of an ad hoc job's name.
pub const MAX_NAME_BYTES: usize = 200;
pub const MAX_IMAGE_BYTES: usize = 512;
/// Priorities range from `-MAX_PRIORITY` to `MAX_PRIORITY`.
pub const MAX_PRIORITY: i8 = 100;
/// Minimum CPU of an ad hoc job, in thousandths of a CPU.
pub const MIN_CPU_MILLIS: u32 = 100;
/// Maximum CPU of an ad hoc job, in thousandths of a CPU.
pub const MAX_CPU_MILLIS: u32 = 256_000;
/// Minimum memory of an ad hoc job.
pub const MIN_MEMORY_MIB: u32 = 16;
/// Maximum memory of an ad hoc job: 4 TiB.
pub const MAX_MEMORY_MIB: u32 = 4 << 20;
/// Maximum timeout of an ad hoc job: 7 days.
pub const MAX_TIMEOUT_SECONDS: u32 = 7 * 24 * 3600;

/// An ad hoc job to run.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Submit {
    /// Display name, at most 200 bytes without control characters.
    #[serde(default)]
    #[schemars(length(max = MAX_NAME_BYTES))]
    pub name: String,
    /// Container image, at most 512 bytes. If empty, the node's default image is used.
    #[serde(default)]
    #[schemars(length(max = MAX_IMAGE_BYTES))]
    pub image: String,
    /// Shell script to run; not empty. The whole job may be at most 256 KiB.
    #[schemars(length(min = 1))]
    pub script: String,
    /// Environment variables. Names must not be empty or contain `=`; nothing may contain NUL.
    #[serde(default)]
    pub env: BTreeMap<String, String>,
    /// Labels that the node must have: at most 64, each 1 to 100 bytes without spaces.
    #[serde(default)]
    #[schemars(length(max = MAX_LABELS), inner(length(min = 1, max = MAX_LABEL_BYTES)))]
    pub labels: Vec<String>,
    /// CPU in thousandths of a CPU, 100 to 256000. Default: 1000.
    #[serde(default = "one_cpu")]
    #[schemars(range(min = MIN_CPU_MILLIS, max = MAX_CPU_MILLIS))]
    pub cpu_millis: u32,
    /// Memory in MiB, 16 to 4194304 (4 TiB). Default: 512.
    #[serde(default = "half_gib")]
    #[schemars(range(min = MIN_MEMORY_MIB, max = MAX_MEMORY_MIB))]
    pub memory_mib: u32,
    /// Priority from -100 to 100. A higher priority moves the job forward within its share. Default: 0.
    #[serde(default)]
    #[schemars(range(min = -MAX_PRIORITY, max = MAX_PRIORITY))]
    pub priority: i8,
    /// Time limit in seconds, 1 to 604800 (7 days). Default: 3600 (one hour).
    #[serde(default = "one_hour")]
    #[schemars(range(min = 1, max = MAX_TIMEOUT_SECONDS))]
    pub timeout_seconds: u32,
    /// Glob patterns of the files to keep, relative to the workspace, without `..`.
    #[serde(default)]
    pub artifacts: Vec<String>,
    // The remaining fields are sent only if set: a retry with the same idempotency key must have the same bytes.
    /// Expression over the node's attributes that must be true, such as `arch == arm64 && kernel >= 6.1`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub require: Option<String>,
    /// Up to 8 expressions that the node should preferably satisfy, the most important first.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(length(max = MAX_PREFERENCES))]
    pub prefer: Vec<String>,
    /// Up to 64 node taints that the job tolerates.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tolerate: Vec<String>,
    /// Disk space to reserve on the node, in MiB. Default: 0.
    #[serde(default, skip_serializing_if = "is_default")]
    pub disk_mib: u32,
    /// Number of devices of each kind, 1 to 256, such as `{"gpu": 1}`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub devices: BTreeMap<String, u16>,
    /// True if the first attempt may be stopped for a job with a higher priority. The job is then queued again.
    #[serde(default, skip_serializing_if = "is_default")]
    pub preemptible: bool,
}

impl Default for Submit {
    fn default() -> Self {
        Self {
            name: String::new(),
            image: String::new(),
            script: String::new(),
            env: BTreeMap::new(),
            labels: Vec::new(),
            cpu_millis: one_cpu(),
            memory_mib: half_gib(),
            priority: 0,
            timeout_seconds: one_hour(),
            artifacts: Vec::new(),
            require: None,
            prefer: Vec::new(),
            tolerate: Vec::new(),
            disk_mib: 0,
            devices: BTreeMap::new(),
            preemptible: false,
        }
    }
}

fn one_cpu() -> u32 {
    1000
}
fn half_gib() -> u32 {
    512
}
fn one_hour() -> u32 {
    3600
}

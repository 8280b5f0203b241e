//! The `[storage]` and `[artifacts]` configuration sections. Their doc comments become
//! `config/reference.toml`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Where logs, artifacts and caches are stored, and how they are replicated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Storage {
    /// Number of nodes that keep a copy of each log, artifact and cache, 1 to 7. A smaller cluster keeps one
    /// on each node. Copies go to different zones if nodes have a label `zone=NAME`.
    pub replicas: u8,
    /// Milliseconds that a finishing job waits for its output to be replicated, 100 to 1800000. After that
    /// the job ends with a warning, and copying continues.
    pub copy_timeout_ms: u64,
    /// Object store for logs, artifacts and caches: `s3://BUCKET/FOLDER`, `gs://BUCKET/FOLDER` or
    /// `az://CONTAINER/FOLDER`. Leave it empty to use the nodes' disks.
    pub bucket: String,
    /// Options for the object store, such as `region` or `endpoint` (docs/operations/storage.md). They
    /// override the provider's usual environment variables.
    pub bucket_options: BTreeMap<String, Value>,
}

impl Storage {
    #[must_use]
    pub fn options(&self) -> BTreeMap<String, String> {
        options_as_text(&self.bucket_options)
    }
}

/// Returns a bucket's options as strings, so that `allow_http = true` and `"true"` are equivalent.
pub(super) fn options_as_text(options: &BTreeMap<String, Value>) -> BTreeMap<String, String> {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    options.iter().map(|(key, value)| (key.clone(), text(value))).collect()
}

impl Default for Storage {
    fn default() -> Self {
        Self { replicas: 2, copy_timeout_ms: 300_000, bucket: String::new(), bucket_options: BTreeMap::new() }
    }
}

/// Limits of artifacts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Artifacts {
    /// Maximum number of files in one artifact, 1 to 1000000.
    pub files: u64,
    /// Maximum size of the files in one artifact before compression, in MiB, 1 to 16777216.
    pub artifact_mib: u64,
    /// Maximum size of a repository's artifacts after compression, in MiB, 0 to 16777216; 0 means no limit.
    /// Beyond that, uploads fail until older artifacts expire.
    pub repository_mib: u64,
    /// Days for which the signed statement about an artifact is kept, 1 to 36500; at least queue.retention_hours.
    pub provenance_days: u64,
}

impl Default for Artifacts {
    fn default() -> Self {
        Self { files: 100_000, artifact_mib: 10 * 1024, repository_mib: 0, provenance_days: 730 }
    }
}

//! The `[backup]` configuration section. Its doc comments become `config/reference.toml`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Scheduled backups.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Backup {
    /// Seconds between two backups of the state, 0 to 259200; 0 means no schedule. Each peer writes its own
    /// into `backups/` in its data directory.
    pub interval_seconds: u64,
    /// Number of backups that each peer and the bucket keep, 1 to 1000. A peer keeps fewer if they would take
    /// more than a twentieth of its disk.
    pub keep: u64,
    /// Object store that gets the leader's backups: `s3://BUCKET/FOLDER`, `gs://BUCKET/FOLDER` or
    /// `az://CONTAINER/FOLDER`. Leave it empty to keep them only on the peers.
    pub bucket: String,
    /// Options for that object store, like `storage.bucket_options`.
    pub bucket_options: BTreeMap<String, Value>,
}

impl Backup {
    #[must_use]
    pub fn options(&self) -> BTreeMap<String, String> {
        super::storage::options_as_text(&self.bucket_options)
    }
}

impl Default for Backup {
    fn default() -> Self {
        Self { interval_seconds: 6 * 3600, keep: 28, bucket: String::new(), bucket_options: BTreeMap::new() }
    }
}

//! The settings of the nodes that the cluster can store.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A setting that concerns all nodes.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ConfigView {
    /// Name as in a node's file, such as `mail.url`.
    pub name: String,
    /// Value that applies on the answering node, as you would type it. `***` for a secret.
    pub value: String,
    /// Where the value comes from.
    pub source: ConfigSource,
    /// True if the cluster can store it. The others are only in the nodes' files.
    pub storable: bool,
    /// True if its value is never shown.
    pub secret: bool,
}

/// Where the value of a setting comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ConfigSource {
    /// An administrator has stored it in the cluster.
    Stored,
    /// The nodes' files or variables.
    File,
    /// Nobody has set it.
    Default,
}

impl ConfigSource {
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Stored => "stored",
            Self::File => "file",
            Self::Default => "default",
        }
    }
}

/// Changes of stored settings, which apply together.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ConfigChanges {
    /// Values by name. Write a list with commas, and a bucket's options in TOML.
    pub set: BTreeMap<String, String>,
    /// Names of the settings that follow the nodes' files again.
    pub unset: Vec<String>,
    /// True if you have copied all objects of `storage.bucket` to the new one.
    pub bucket_is_copied: bool,
}

//! Links that sign a browser in.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A link that signs a browser in, once.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct SignInLink {
    /// Path to open at any node. Add `?next=PATH` to choose the first page.
    pub path: String,
    /// The same link at the URL where people reach the cluster.
    #[serde(default)]
    pub url: String,
    /// Time when the link stops working.
    pub expires_at: u64,
}

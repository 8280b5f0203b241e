//! The encryption keys for secrets as the API shows them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::names::NODE_ID;

/// A key from `secrets.key_file`, without the key itself.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct SecretKeyView {
    /// ID of the key. It reveals nothing about the key itself.
    #[schemars(extend("pattern" = "^[0-9a-f]{8}$"))]
    pub id: String,
    /// True if this is the first key in the leader's key file. Secrets encrypted with other keys are
    /// re-encrypted with this key.
    pub current: bool,
    /// Number of secrets encrypted with the key, including webhook secrets and git and forge credentials.
    pub secrets: usize,
    /// Names of repositories whose secrets still need this key. Empty for the current key.
    pub repositories: Vec<String>,
    /// IDs of nodes that encrypt new secrets with this key, because it is the first in their key file.
    #[schemars(inner(regex(pattern = NODE_ID)))]
    pub first_on: Vec<String>,
    /// IDs of nodes that have not reported that they have this key.
    #[schemars(inner(regex(pattern = NODE_ID)))]
    pub missing_on: Vec<String>,
}

//! The keys that sign statements, and the artifacts in which a file was found.

use domain::ProvenanceKey;
use schemars::JsonSchema;
use secrets::EcdsaPublicKey;
use serde::{Deserialize, Serialize};

use super::names::{ATTEMPT_ID, ULID};

/// A key that has signed statements.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProvenanceKeyView {
    /// ID of the key.
    pub id: String,
    /// The public key in PEM format.
    pub pem: String,
    /// Time from which it signs, until the next key does.
    pub created_at: u64,
}

impl From<&ProvenanceKey> for ProvenanceKeyView {
    fn from(key: &ProvenanceKey) -> Self {
        let public = EcdsaPublicKey(key.public.clone());
        Self { id: public.name(), pem: public.to_pem(), created_at: key.created_at.0 }
    }
}

/// An artifact that has a file. Its run may be past retention.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FileOriginView {
    /// Name that the repository had then; empty for an ad hoc job.
    pub repo: String,
    /// ID of the run.
    #[schemars(extend("pattern" = ULID))]
    pub run: String,
    /// Number of the run in its repository.
    pub run_number: u64,
    /// Path of the workflow file.
    pub workflow: String,
    /// Key of the job.
    pub job: String,
    /// ID of the attempt.
    #[schemars(extend("pattern" = ATTEMPT_ID))]
    pub attempt: String,
    /// Full ref that was built.
    #[serde(rename = "ref")]
    pub git_ref: String,
    /// Commit that was built.
    pub commit: String,
    /// Name of the artifact; empty for the files of `x-troupe.artifacts`.
    pub artifact: String,
    /// First path in the artifact that has these bytes.
    pub path: String,
    /// Time when the attempt ended.
    pub built_at: u64,
    /// True if the run is a rebuild.
    pub rebuild: bool,
    /// True if a rebuild on another node gave the same artifact.
    pub reproduced: bool,
    /// Why `troupe verify` refuses it by default; null if it does not.
    pub untrusted: Option<String>,
}

impl FileOriginView {
    #[must_use]
    pub fn remarks(&self) -> String {
        let all = [
            self.untrusted.as_deref(),
            self.rebuild.then_some("rebuild"),
            self.reproduced.then_some(artifact_formats::statement::REPRODUCED),
        ];
        Vec::from_iter(all.into_iter().flatten()).join("; ")
    }
}

/// Reads a SHA-256 as people paste it: in either case, after `sha256:`, or as a line of `sha256sum`.
#[must_use]
pub fn parse_sha256(text: &str) -> Option<domain::Digest> {
    let word = text.split_whitespace().next()?.to_ascii_lowercase();
    hex::decode(word.trim_start_matches("sha256:")).ok()?.try_into().ok()
}

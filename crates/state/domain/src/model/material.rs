//! What an attempt used, as its node saw it (docs/adr/0046).

use serde::{Deserialize, Serialize};

use crate::limits::MAX_MATERIAL_BYTES;
use crate::{ArtifactEntry, Digest, JobId};

/// If an attempt has too many materials, the later kinds are left out first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum MaterialKind {
    /// The name of a secret, or of a permission to write.
    Credential,
    Source,
    Image,
    Action,
    Snapshot,
    Volume,
    Variable,
    Artifact,
    Cache,
}

impl MaterialKind {
    /// Returns the name used in the API and in statements. Programs depend on these names.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Credential => "credential",
            Self::Source => "source",
            Self::Image => "image",
            Self::Action => "action",
            Self::Snapshot => "snapshot",
            Self::Volume => "volume",
            Self::Variable => "variable",
            Self::Artifact => "artifact",
            Self::Cache => "cache",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Material {
    pub kind: MaterialKind,
    /// What the job asked for, such as `actions/setup-go@v5`.
    pub name: String,
    /// The commit of a source or action, and else a SHA-256. Hexadecimal. Empty for a credential or volume.
    pub digest: String,
    /// What the name stood for: `URL@REF` of a source or action, the reference of an image, the job of an
    /// artifact, or the value of a short variable.
    pub resolved: String,
}

impl Material {
    /// What the name of a source has in place of the run's own repository.
    pub const OWN_REPOSITORY: &str = "self";

    /// Splits the name of a source into its repository and the `ref` that the step gave, which may be empty.
    #[must_use]
    pub fn repository_and_ref(&self) -> (&str, &str) {
        self.name.split_once('@').unwrap_or((&self.name, ""))
    }

    /// Returns the full ref that a source was found at. Empty if it was named by its commit, or the ref has a secret.
    #[must_use]
    pub fn resolved_ref(&self) -> &str {
        let git_ref = self.resolved.find("@refs/").map(|at| &self.resolved[at + 1..]);
        // A ref has no `*`, unless a secret was masked in it.
        git_ref.filter(|name| !name.contains('*')).unwrap_or_default()
    }

    #[must_use]
    pub fn named(kind: MaterialKind, name: impl Into<String>) -> Self {
        Self { kind, name: name.into(), digest: String::new(), resolved: String::new() }
    }

    #[must_use]
    pub fn hashed(kind: MaterialKind, name: impl Into<String>, digest: &Digest) -> Self {
        Self { digest: hex::encode(digest), ..Self::named(kind, name) }
    }

    #[must_use]
    pub fn artifact(name: &str, of: JobId, entry: &ArtifactEntry) -> Self {
        Self {
            resolved: of.to_string(),
            ..Self::hashed(MaterialKind::Artifact, name, &entry.pack.manifest.digest)
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Materials {
    /// Sorted by kind, and then in the order of use.
    pub list: Vec<Material>,
    /// Whether the attempt may have used more.
    pub is_incomplete: bool,
}

impl Materials {
    /// Keeps each material once, and as many as fit into [`MAX_MATERIAL_BYTES`].
    #[must_use]
    pub fn new(mut list: Vec<Material>) -> Self {
        let mut seen = std::collections::BTreeSet::new();
        let mut bytes = 0;
        list.retain(|one| seen.insert(one.clone()));
        list.sort_by_key(|one| one.kind);
        list.retain(|one| {
            bytes += one.name.len() + one.digest.len() + one.resolved.len();
            bytes <= MAX_MATERIAL_BYTES
        });
        list.shrink_to_fit();
        Self { list, is_incomplete: bytes > MAX_MATERIAL_BYTES }
    }

    pub fn of_kind(&self, kind: MaterialKind) -> impl Iterator<Item = &Material> {
        self.list.iter().filter(move |one| one.kind == kind)
    }

    #[must_use]
    pub fn find(&self, kind: MaterialKind, name: &str) -> Option<&Material> {
        self.of_kind(kind).find(|one| one.name == name)
    }
}

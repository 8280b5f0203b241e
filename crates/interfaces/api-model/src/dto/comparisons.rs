//! What differs between two runs.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ArtifactView;
use super::names::{ATTEMPT_ID, ULID};

/// What differs between two runs. Jobs are paired by their keys.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct ComparisonView {
    /// ID of the run that `before` refers to.
    #[schemars(extend("pattern" = ULID))]
    pub base: String,
    /// ID of the run that `after` refers to.
    #[schemars(extend("pattern" = ULID))]
    pub run: String,
    /// What differs besides files.
    pub changes: Vec<ChangeView>,
    /// Up to 2,000 files of artifacts, those that differ first.
    pub files: Vec<ComparedFile>,
    /// Number of files that are the same.
    pub same_files: u64,
    /// Number of files that differ, or that only one run has.
    pub different_files: u64,
    /// What could not be compared.
    pub warnings: Vec<String>,
}

/// Something that differs between two runs.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ChangeView {
    /// Key of the job; empty if it concerns the whole run.
    pub job: String,
    /// `run`, `input`, `job`, `source`, `image`, `action`, `variable`, `cache`, `snapshot`, `volume`, `artifact` or
    /// `credential`.
    pub kind: String,
    /// Which one of that kind.
    pub name: String,
    /// Its value in the base; null if the base has none.
    pub before: Option<String>,
    /// Its value in the run; null if the run has none.
    pub after: Option<String>,
}

/// A file of an artifact in two runs.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ComparedFile {
    /// Key of the job.
    pub job: String,
    /// Name of the artifact; empty for the files of `x-troupe.artifacts`.
    pub artifact: String,
    /// Path in the artifact.
    pub path: String,
    /// True if both have it, with the same bytes and mode.
    pub same: bool,
    /// The file in the base; null if the base lacks it.
    pub before: Option<FileVersion>,
    /// The file in the run; null if the run lacks it.
    pub after: Option<FileVersion>,
}

/// A file as one attempt has kept it.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct FileVersion {
    /// ID of the attempt.
    #[schemars(extend("pattern" = ATTEMPT_ID))]
    pub attempt: String,
    /// The file.
    pub file: ArtifactView,
}

impl ComparedFile {
    /// Returns both versions if their bytes differ.
    #[must_use]
    pub fn changed_versions(&self) -> Option<[&FileVersion; 2]> {
        Some([self.before.as_ref()?, self.after.as_ref()?]).filter(|[a, b]| a.file.sha256 != b.file.sha256)
    }

    #[must_use]
    pub fn describe(&self) -> &'static str {
        match (&self.before, &self.after) {
            _ if self.same => "same",
            _ if self.changed_versions().is_some() => "differs",
            (None, _) => "added",
            (_, None) => "missing",
            _ => "mode differs",
        }
    }

    /// Returns the path after the artifact's name.
    #[must_use]
    pub fn full_path(&self) -> String {
        if self.artifact.is_empty() { self.path.clone() } else { format!("{}/{}", self.artifact, self.path) }
    }
}

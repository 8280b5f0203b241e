//! What sets a rollback apart from other reruns (docs/adr/0103).

use serde::{Deserialize, Serialize};

use crate::{JobId, Material, SinceFormat};

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Rollback {
    /// The deployment that is repeated. Its run may be gone.
    pub to: JobId,
    /// The only environment that the run changes.
    pub environment: String,
    /// May be empty.
    pub reason: String,
    /// What the repeated jobs have downloaded then, from the other jobs of their run.
    pub own_artifacts: Vec<Material>,
    /// What they have downloaded from other runs.
    pub foreign_artifacts: Vec<Material>,
    /// What the repeated jobs have checked out. Has no entry for a job without a record.
    pub checkouts: SinceFormat<7, Vec<JobCheckouts>>,
    /// What the matrices and called workflows became that deploy, and that the rollback decides again.
    pub decisions: SinceFormat<7, Vec<RecordedDecision>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct JobCheckouts {
    /// The job's key. Its index may differ in the rollback.
    pub key: String,
    /// A job that has not succeeded may have ended before one of its checkouts.
    pub has_succeeded: bool,
    pub list: Vec<Material>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RecordedDecision {
    /// The key of the job that was undecided.
    pub key: String,
    /// Sorted. Has no groups.
    pub members: Vec<RecordedMember>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RecordedMember {
    pub key: String,
    /// The job's `inputs` and `matrix` contexts, as JSON.
    pub values: String,
}

/// A rollback would get other files than its deployment had.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot roll back: the artifact {0:?} has expired, or was deleted or replaced since the deployment")]
pub struct LostArtifact(pub String);

impl Rollback {
    #[must_use]
    pub fn checkouts_of(&self, key: &str) -> Option<&JobCheckouts> {
        self.checkouts.iter().find(|job| job.key == key)
    }

    /// Fails if the deployment had other contents under the name of this artifact.
    pub fn check_download(&self, wanted: &Material) -> Result<(), LostArtifact> {
        let all = self.own_artifacts.iter().chain(&self.foreign_artifacts);
        let mut of_name = all.filter(|one| one.name == wanted.name).peekable();
        if of_name.peek().is_some() && of_name.all(|one| one.digest != wanted.digest) {
            return Err(LostArtifact(wanted.name.clone()));
        }
        Ok(())
    }
}

impl LostArtifact {
    /// Fails unless all of `wanted` are present. A download by pattern would not notice that one is gone.
    pub fn find<'a>(
        wanted: impl IntoIterator<Item = &'a Material>,
        present: &[Material],
    ) -> Result<(), Self> {
        let is_present = |wanted: &Material| {
            present.iter().any(|one| one.name == wanted.name && one.digest == wanted.digest)
        };
        wanted.into_iter().find(|one| !is_present(one)).map_or(Ok(()), |lost| Err(Self(lost.name.clone())))
    }
}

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
    /// The repeated jobs, and the groups of those that have deployed. Empty if the rollback began before the cluster
    /// agreed on release 0.7.
    pub jobs: SinceFormat<7, Vec<JobRecord>>,
    /// What the matrices and called workflows became that deploy, and that the rollback decides again.
    pub decisions: SinceFormat<7, Vec<RecordedDecision>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct JobRecord {
    /// The job's key. Its index may differ in the rollback.
    pub key: String,
    /// Whether the job, or a member of this group, has deployed with success.
    pub has_deployed: bool,
    /// Whether the lists have all that the job uses. A job that has not succeeded may have ended early.
    pub is_complete: bool,
    pub checkouts: Vec<Material>,
    /// What the job has downloaded.
    pub artifacts: Vec<Material>,
    /// The job's own outputs.
    pub outputs: Vec<(String, String)>,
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

/// Why a rollback's job may not download an artifact.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UnusableArtifact {
    #[error(transparent)]
    Lost(#[from] LostArtifact),
    #[error("cannot roll back: this job did not download the artifact {0:?} in the deployment")]
    NotRecorded(String),
}

impl Rollback {
    #[must_use]
    pub fn record_of(&self, key: &str) -> Option<&JobRecord> {
        self.jobs.iter().find(|job| job.key == key)
    }
}

impl LostArtifact {
    /// Fails if `recorded` has only other contents under the name of this artifact.
    pub fn find_replaced<'a>(
        recorded: impl IntoIterator<Item = &'a Material>,
        artifact: &Material,
    ) -> Result<(), Self> {
        let mut of_name = recorded.into_iter().filter(|one| one.name == artifact.name).peekable();
        if of_name.peek().is_some() && of_name.all(|one| one.digest != artifact.digest) {
            return Err(Self(artifact.name.clone()));
        }
        Ok(())
    }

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

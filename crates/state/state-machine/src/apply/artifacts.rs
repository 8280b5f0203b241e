//! Adds and removes artifacts. If two uploads use the same name, their order in the Raft log decides which
//! wins.

use std::sync::Arc;

use cluster_state::ClusterState;
use domain::{
    ArtifactEntry, ArtifactKey, AttemptId, Fence, LogIndex, NodeId, Outcome, Pack, Refusal, Reply, invalid,
    limits, not_found, shared_str,
};
use serde::{Deserialize, Serialize};

use super::copies::{share_blob, use_blob};
use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Adds an artifact of an open attempt. Other jobs can download it at once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutArtifact {
    pub attempt: AttemptId,
    pub fence: Fence,
    /// The node that runs the attempt and has the blobs.
    pub node: NodeId,
    pub name: Arc<str>,
    /// The upload's number, unique within the attempt. A retried upload, for example after a node restart,
    /// reuses the number so that it does not conflict with itself.
    pub upload: u64,
    /// Boxed to keep the `Command` enum small.
    pub pack: Box<Pack>,
    /// Whether the upload may replace an artifact with the same name in the run.
    pub overwrite: bool,
    /// None for the cluster's `queue.artifact_days`.
    pub retention_days: Option<u32>,
    /// Limit for the stored bytes of all artifacts of the repository.
    pub quota: Option<u64>,
}

impl ApplyCommand for PutArtifact {
    fn authority(&self) -> Authority {
        Authority::Node(self.node)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        context.check_open(self.attempt, self.fence, self.node)?;
        let state = &mut *context.state;
        let key = (self.attempt, Arc::clone(&self.name));
        let replaced = state.artifacts.get(&key).copied();
        if replaced.is_some_and(|entry| entry.upload == self.upload) {
            return Ok(Reply::Done);
        }
        self.check_name(state)?;
        self.check_quota(state, replaced)?;
        let days = self.retention_days.map(u64::from).or(state.default_artifact_days());
        let entry = ArtifactEntry {
            id: context.fence.0,
            upload: self.upload,
            pack: *self.pack,
            created_at: state.now,
            expires_at: days.map(|days| state.now.plus_millis(days * limits::DAY_MILLIS)),
        };
        for blob in entry.pack.blobs() {
            use_blob(state, blob, self.node);
        }
        state.remove_artifact(&key);
        let repo = state.repo_of(self.attempt.job.run);
        state.count_artifact_bytes(repo, |sum| sum.saturating_add(entry.pack.stored_bytes()));
        state.artifacts.insert(key, entry);
        Ok(Reply::Done)
    }
}

impl PutArtifact {
    fn check_name(&self, state: &ClusterState) -> Result<(), Refusal> {
        if self.name.len() > limits::MAX_NAME_BYTES {
            return Err(invalid("name", format!("it has more than {} bytes", limits::MAX_NAME_BYTES)));
        }
        match state.artifacts_of_run(self.attempt.job.run).get(&*self.name) {
            Some((attempt, _)) if !self.overwrite => Err(Refusal::NameTaken {
                what: "artifact name".to_owned(),
                name: self.name.to_string(),
                owner: format!("job {}", state.jobs.get(&attempt.job).map_or("", |job| &job.name)),
            }),
            _ => Ok(()),
        }
    }

    fn check_quota(&self, state: &ClusterState, replaced: Option<ArtifactEntry>) -> Result<(), Refusal> {
        if replaced.is_none() && state.artifacts_of(self.attempt).count() >= limits::MAX_ARTIFACTS {
            return Err(invalid(
                "the artifact",
                format!("a job can upload at most {}", limits::MAX_ARTIFACTS),
            ));
        }
        let freed = replaced.map_or(0, |entry| entry.pack.stored_bytes());
        let used = state.artifact_quota_used(self.attempt).saturating_sub(freed);
        let size = self.pack.stored_bytes();
        match self.quota {
            Some(quota) if used.saturating_add(size) > quota => Err(invalid(
                "the artifact",
                format!(
                    "it needs {size} bytes, and the repository uses {used} of its {quota} (artifacts.repository_mib)"
                ),
            )),
            _ => Ok(()),
        }
    }
}

/// Deletes the run's artifact with this name, on behalf of one of the run's open attempts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteArtifact {
    pub attempt: AttemptId,
    pub fence: Fence,
    pub node: NodeId,
    pub name: Arc<str>,
}

impl ApplyCommand for DeleteArtifact {
    fn authority(&self) -> Authority {
        Authority::Node(self.node)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        context.check_open(self.attempt, self.fence, self.node)?;
        let state = &mut *context.state;
        let run = self.attempt.job.run;
        if !state.artifacts_of_run(run).contains_key(&*self.name) {
            return Err(not_found("artifact", &self.name));
        }
        state.remove_artifacts(run, |name, _| name == &*self.name);
        Ok(Reply::Done)
    }
}

/// Removes the listed artifacts if they have expired.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpireArtifacts {
    pub artifacts: Vec<ArtifactKey>,
}

impl ApplyCommand for ExpireArtifacts {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let state = &mut *context.state;
        for key in &self.artifacts {
            let end = state.artifacts.get(key).and_then(|entry| entry.expires_at);
            if end.is_some_and(|end| state.has_passed(end, state.now)) {
                state.expire_artifact(key);
            }
        }
        Ok(Reply::Done)
    }
}

/// Removes lost attempts' artifacts that have no copy left. These uploads were never acknowledged, so
/// they must not be reported as lost data.
pub(super) fn forget_uncopied_uploads(state: &mut ClusterState) {
    for (key, entry) in state.artifacts.clone().iter() {
        if state.attempts.get(&key.0).is_some_and(|attempt| attempt.outcome == Some(Outcome::Lost))
            && entry.pack.blobs().iter().any(|blob| state.copy_locations(&blob.digest).is_empty())
        {
            state.remove_artifact(key);
        }
    }
}

/// Shares an attempt's artifacts with another attempt of the same repository.
pub(super) fn share_artifacts(state: &mut ClusterState, from: AttemptId, to: AttemptId) {
    let all: Vec<_> = state.artifacts_of(from).map(|(name, entry)| (shared_str(name), *entry)).collect();
    for (name, entry) in all {
        for blob in entry.pack.blobs() {
            share_blob(state, blob);
        }
        count_artifact_share(state, entry.id);
        state.artifacts.insert((to, name), entry);
    }
}

pub(super) fn count_artifact_share(state: &mut ClusterState, id: LogIndex) {
    let others = state.artifact_shares.get(&id).copied().unwrap_or(0);
    state.artifact_shares.insert(id, others + 1);
}

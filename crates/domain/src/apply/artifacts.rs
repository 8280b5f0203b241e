//! Adds and removes artifacts. If two uploads use the same name, their order in the Raft log decides which
//! wins.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult, invalid, not_found};
use crate::{
    ArtifactEntry, ArtifactKey, AttemptId, Authority, ClusterState, Fence, JobId, JobView, LogIndex, NodeId,
    Outcome, Pack, Refusal, Reply, RepoId, RunId, limits, shared_str,
};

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
        let (state, key) = (&mut *context.state, (self.attempt, Arc::clone(&self.name)));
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
            state.use_blob(blob, self.node);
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
        let (state, run) = (&mut *context.state, self.attempt.job.run);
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

impl JobView {
    /// Returns the artifacts that an attempt uploaded, sorted by name.
    pub fn artifacts_of(&self, attempt: AttemptId) -> impl Iterator<Item = (&str, &ArtifactEntry)> {
        let own =
            self.artifacts().range((attempt, shared_str(""))..).take_while(move |(key, _)| key.0 == attempt);
        own.map(|((_, name), entry)| (&**name, entry))
    }

    /// Returns the named artifacts that a run's jobs can download: the last upload of each name. Ignores
    /// uploads from attempts whose job is retried.
    #[must_use]
    pub fn artifacts_of_run(&self, run: RunId) -> BTreeMap<&str, (AttemptId, &ArtifactEntry)> {
        let counts = |id: &AttemptId| {
            let last = self.jobs().get(&id.job).filter(|job| job.attempts == id.number);
            last.is_some_and(|job| job.outcome().is_some() || self.held().contains(&(job.node, id.job)))
        };
        let mut all: Vec<_> =
            self.uploads(run).filter(|((id, name), _)| !name.is_empty() && counts(id)).collect();
        all.sort_by_key(|(_, entry)| entry.id);
        all.into_iter().map(|((id, name), entry)| (&**name, (*id, entry))).collect()
    }

    /// Returns how much of the repository's artifact quota is used, from this attempt's point of view.
    /// Excludes the job's earlier attempts, so that a retry cannot fail because of its own earlier uploads.
    #[must_use]
    pub fn artifact_quota_used(&self, attempt: AttemptId) -> u64 {
        let earlier =
            (1..attempt.number).flat_map(|number| self.artifacts_of(AttemptId { number, ..attempt }));
        let all = self.artifact_bytes().get(&self.repo_of(attempt.job.run)).copied().unwrap_or(0);
        all.saturating_sub(earlier.map(|(_, entry)| entry.pack.stored_bytes()).sum())
    }

    /// Returns a run's repository, or None for an ad hoc or unknown run.
    #[must_use]
    pub fn repo_of(&self, run: RunId) -> Option<RepoId> {
        self.runs().get(&run).and_then(|run| run.repo)
    }

    pub fn uploads(&self, run: RunId) -> impl Iterator<Item = (&ArtifactKey, &ArtifactEntry)> {
        let first = AttemptId { job: JobId { run, index: 0 }, number: 0 };
        self.artifacts().range((first, shared_str(""))..).take_while(move |(key, _)| key.0.job.run == run)
    }
}

impl ClusterState {
    pub(super) fn remove_artifacts(&mut self, run: RunId, by_name_and_id: impl Fn(&str, u64) -> bool) {
        let keys: Vec<_> = self
            .uploads(run)
            .filter(|(key, entry)| by_name_and_id(&key.1, entry.id))
            .map(|(key, _)| key.clone())
            .collect();
        for key in keys {
            self.remove_artifact(&key);
        }
    }

    /// Also removes the older uploads that this artifact replaced, or they would reappear.
    pub(crate) fn expire_artifact(&mut self, key: &ArtifactKey) {
        let Some(last) = self.artifacts.get(key).copied() else { return };
        self.remove_artifacts(key.0.job.run, |name, id| name == &*key.1 && id <= last.id);
    }

    /// Removes lost attempts' artifacts that have no copy left. These uploads were never acknowledged, so
    /// they must not be reported as lost data.
    pub(super) fn forget_uncopied_uploads(&mut self) {
        for (key, entry) in self.artifacts.clone().iter() {
            if self.attempts.get(&key.0).is_some_and(|attempt| attempt.outcome == Some(Outcome::Lost))
                && entry.pack.blobs().iter().any(|blob| self.copy_locations(&blob.digest).is_empty())
            {
                self.remove_artifact(key);
            }
        }
    }

    /// Shares an attempt's artifacts with another attempt of the same repository.
    pub(super) fn share_artifacts(&mut self, from: AttemptId, to: AttemptId) {
        let all: Vec<_> = self.artifacts_of(from).map(|(name, entry)| (shared_str(name), *entry)).collect();
        for (name, entry) in all {
            for blob in entry.pack.blobs() {
                self.share_blob(blob);
            }
            self.count_artifact_share(entry.id);
            self.artifacts.insert((to, name), entry);
        }
    }

    pub(super) fn count_artifact_share(&mut self, id: LogIndex) {
        let others = self.artifact_shares.get(&id).copied().unwrap_or(0);
        self.artifact_shares.insert(id, others + 1);
    }

    fn remove_artifact(&mut self, key: &ArtifactKey) {
        let Some(entry) = self.artifacts.remove(key) else { return };
        for blob in entry.pack.blobs() {
            self.release_blob(blob);
        }
        match self.artifact_shares.remove(&entry.id) {
            None => self.count_artifact_bytes(self.repo_of(key.0.job.run), |sum| {
                sum.saturating_sub(entry.pack.stored_bytes())
            }),
            Some(1) => {}
            Some(others) => drop(self.artifact_shares.insert(entry.id, others - 1)),
        }
    }

    pub(super) fn count_artifact_bytes(&mut self, repo: Option<RepoId>, change: impl FnOnce(u64) -> u64) {
        match change(self.artifact_bytes.get(&repo).copied().unwrap_or(0)) {
            0 => self.artifact_bytes.remove(&repo),
            sum => self.artifact_bytes.insert(repo, sum),
        };
    }
}

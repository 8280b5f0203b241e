//! Looks up artifacts and logs, and removes them together with the counts that they enter.

use std::collections::BTreeMap;

use domain::{ArtifactEntry, ArtifactKey, Attempt, AttemptId, JobId, LogRemoval, RepoId, RunId, shared_str};

use crate::{ClusterState, JobView};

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
    pub fn remove_artifacts(&mut self, run: RunId, by_name_and_id: impl Fn(&str, u64) -> bool) {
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
    pub fn expire_artifact(&mut self, key: &ArtifactKey) {
        let Some(last) = self.artifacts.get(key).copied() else { return };
        self.remove_artifacts(key.0.job.run, |name, id| name == &*key.1 && id <= last.id);
    }

    pub fn remove_artifact(&mut self, key: &ArtifactKey) {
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

    pub fn count_artifact_bytes(&mut self, repo: Option<RepoId>, change: impl FnOnce(u64) -> u64) {
        match change(self.artifact_bytes.get(&repo).copied().unwrap_or(0)) {
            0 => self.artifact_bytes.remove(&repo),
            sum => self.artifact_bytes.insert(repo, sum),
        };
    }

    /// Returns None for an unknown attempt, and for one whose log was deleted.
    #[must_use]
    pub fn attempt_with_log(&self, id: AttemptId) -> Option<&Attempt> {
        self.attempts.get(&id).filter(|_| !self.deleted_logs.contains(&id))
    }

    pub fn expire_logs(&mut self, run: RunId) {
        let has_log = |id: &AttemptId| self.logs.contains(id) || self.open_logs.contains(id);
        for id in Vec::from_iter(self.attempts_of_run(run).filter(has_log)) {
            self.remove_log(id, LogRemoval::Expired);
        }
    }

    pub fn remove_log(&mut self, id: AttemptId, why: LogRemoval) {
        self.deleted_logs.insert(id, why);
        self.open_logs.remove(&id);
        if let Some(log) = self.logs.remove(&id) {
            self.release_blob(log.blob);
        }
    }
}

//! Lists the artifacts of attempts and runs, however they are stored. Pure.

use std::collections::BTreeMap;

use domain::{Artifact, ArtifactEntry, AttemptId, ClusterState, JobId, RunId};

use super::Contents;
use super::named::SUMMARY;

#[derive(Debug, Clone)]
pub struct ListedArtifact {
    pub attempt: AttemptId,
    pub name: String,
    pub contents: Contents,
    /// None for loose files.
    pub entry: Option<ArtifactEntry>,
}

impl ListedArtifact {
    #[must_use]
    pub fn packed(attempt: AttemptId, name: &str, entry: &ArtifactEntry) -> Self {
        Self { attempt, name: name.to_owned(), contents: Contents::Packed(entry.pack), entry: Some(*entry) }
    }

    /// Groups loose files, in which those of one artifact follow each other.
    pub fn loose(attempt: AttemptId, files: &[Artifact]) -> impl Iterator<Item = Self> {
        files.chunk_by(|a, b| a.name == b.name).map(move |files| Self {
            attempt,
            name: files[0].name.clone(),
            contents: Contents::Loose(files.to_vec()),
            entry: None,
        })
    }

    /// The output `artifact-id` of the upload.
    #[must_use]
    pub fn id(&self) -> String {
        self.entry.map_or_else(|| format!("{}/{}", self.attempt, self.name), |entry| entry.id.to_string())
    }
}

/// The files of `x-troupe.artifacts`, then the uploads in their order, then the summaries.
#[must_use]
pub fn attempt_artifacts(state: &ClusterState, id: AttemptId) -> Vec<ListedArtifact> {
    let loose =
        state.attempts.get(&id).into_iter().flat_map(|attempt| ListedArtifact::loose(id, &attempt.artifacts));
    let loose = loose.filter(|one| !state.artifacts.contains(&(id, one.name.as_str().into())));
    let packed = state.artifacts_of(id).map(|(name, entry)| ListedArtifact::packed(id, name, entry));
    let mut all: Vec<_> = loose.chain(packed).collect();
    all.sort_by_key(|one| (!one.name.is_empty(), one.name == SUMMARY, one.entry.map(|entry| entry.id)));
    all
}

/// The last attempt of each job of a run.
pub fn last_attempts(state: &ClusterState, run: RunId) -> impl Iterator<Item = AttemptId> {
    let jobs = state.jobs.range(JobId { run, index: 0 }..=JobId { run, index: u16::MAX });
    jobs.map(|(id, job)| job.attempt_id(*id))
}

/// The artifacts that the jobs of a run can download, by name. `unreported` are the loose uploads of the attempt
/// that asks. Of loose uploads with one name, the one from the last job to finish wins.
pub fn run_artifacts(
    state: &ClusterState,
    run: RunId,
    unreported: impl IntoIterator<Item = ListedArtifact>,
) -> BTreeMap<String, ListedArtifact> {
    let mut last: Vec<_> =
        last_attempts(state, run).filter_map(|id| Some((id, state.attempts.get(&id)?))).collect();
    last.sort_by_key(|(_, attempt)| attempt.finished_at);
    let loose = last.into_iter().flat_map(|(id, attempt)| ListedArtifact::loose(id, &attempt.artifacts));
    let packed = state
        .artifacts_of_run(run)
        .into_iter()
        .map(|(name, (id, entry))| ListedArtifact::packed(id, name, entry));
    let named =
        loose.chain(unreported).chain(packed).filter(|one| !matches!(one.name.as_str(), "" | SUMMARY));
    named.map(|one| (one.name.clone(), one)).collect()
}

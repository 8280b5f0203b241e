//! Lists the artifacts of attempts and runs, whether packed or stored as loose files (one blob per file).
//! Pure.

use std::collections::BTreeMap;

use cluster_state::JobView;
use domain::{Artifact, ArtifactEntry, AttemptId, JobId, RunId, TEST_RESULTS};

use super::Contents;

#[derive(Debug, Clone)]
pub struct ListedArtifact {
    pub attempt: AttemptId,
    pub name: String,
    pub contents: Contents,
    /// The artifact's record in the replicated index. None if it is stored as one blob per file.
    pub entry: Option<ArtifactEntry>,
}

impl ListedArtifact {
    #[must_use]
    pub fn packed(attempt: AttemptId, name: &str, entry: &ArtifactEntry) -> Self {
        Self { attempt, name: name.to_owned(), contents: Contents::Packed(entry.pack), entry: Some(*entry) }
    }

    /// Groups individually stored files into artifacts. The files of each artifact must be adjacent in
    /// `files`. Leaves out the test results, which are no files of the job.
    pub fn loose(attempt: AttemptId, files: &[Artifact]) -> impl Iterator<Item = Self> {
        let named = files.chunk_by(|a, b| a.name == b.name);
        named.filter(|files| files[0].name != TEST_RESULTS).map(move |files| Self {
            attempt,
            name: files[0].name.clone(),
            contents: Contents::Loose(files.to_vec()),
            entry: None,
        })
    }

    /// Returns the id that the upload step reports as its `artifact-id` output.
    #[must_use]
    pub fn id(&self) -> String {
        self.entry.map_or_else(|| format!("{}/{}", self.attempt, self.name), |entry| entry.id.to_string())
    }
}

/// Lists an attempt's artifacts: first the `x-troupe.artifacts` files, then uploads in order, then step
/// summaries.
#[must_use]
pub fn attempt_artifacts(state: &JobView, id: AttemptId) -> Vec<ListedArtifact> {
    let loose = state
        .attempts()
        .get(&id)
        .into_iter()
        .flat_map(|attempt| ListedArtifact::loose(id, &attempt.artifacts));
    let loose = loose.filter(|one| !state.artifacts().contains(&(id, one.name.as_str().into())));
    let packed = state.artifacts_of(id).map(|(name, entry)| ListedArtifact::packed(id, name, entry));
    let mut all: Vec<_> = loose.chain(packed).collect();
    all.sort_by_key(|one| {
        (!one.name.is_empty(), one.name == domain::STEP_SUMMARY, one.entry.map(|entry| entry.id))
    });
    all
}

/// Returns the latest attempt of each job in a run.
pub fn last_attempts(state: &JobView, run: RunId) -> impl Iterator<Item = AttemptId> {
    let jobs = state.jobs().range(JobId { run, index: 0 }..=JobId { run, index: u16::MAX });
    jobs.map(|(id, job)| job.attempt_id(*id))
}

/// Returns the artifacts that a run's jobs can download, by name. `unreported` holds the calling attempt's
/// own loose uploads. If several loose uploads share a name, the job that finished last wins.
pub fn run_artifacts(
    state: &JobView,
    run: RunId,
    unreported: impl IntoIterator<Item = ListedArtifact>,
) -> BTreeMap<String, ListedArtifact> {
    let mut last: Vec<_> =
        last_attempts(state, run).filter_map(|id| Some((id, state.attempts().get(&id)?))).collect();
    last.sort_by_key(|(_, attempt)| attempt.finished_at);
    let loose = last.into_iter().flat_map(|(id, attempt)| ListedArtifact::loose(id, &attempt.artifacts));
    let packed = state
        .artifacts_of_run(run)
        .into_iter()
        .map(|(name, (id, entry))| ListedArtifact::packed(id, name, entry));
    let named = loose
        .chain(unreported)
        .chain(packed)
        .filter(|one| !matches!(one.name.as_str(), "" | domain::STEP_SUMMARY));
    named.map(|one| (one.name.clone(), one)).collect()
}

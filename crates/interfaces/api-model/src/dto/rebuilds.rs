//! Rebuilds and their results.

use cluster_state::ClusterState;
use common::text::count;
use domain::{AttemptId, JobId, Outcome, RunId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::names::{JOB_ID, ULID};

/// How far a rebuild has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RebuildResult {
    /// It waits, runs, or is being compared.
    Pending,
    /// All files are the same.
    Reproduced,
    /// Some files are not the same.
    Differs,
    /// It did not succeed, or the original's artifacts were gone when it ended.
    Failed,
}

/// A run that repeats a job to check its artifacts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RebuildView {
    /// ID of the run.
    #[schemars(extend("pattern" = ULID))]
    pub id: String,
    /// ID of the job that it repeats.
    #[schemars(extend("pattern" = JOB_ID))]
    pub of: String,
    /// Key of that job.
    pub job: String,
    /// What came of it.
    pub result: RebuildResult,
    /// Names of the nodes of the original and of the rebuild, as far as they are known.
    pub nodes: Vec<String>,
    /// Number of files that are the same.
    pub same_files: u64,
    /// Number of files that differ, or that only one of the two has.
    pub different_files: u64,
}

impl RebuildView {
    /// Returns the rebuilds of a run's jobs, or the run itself if it is one.
    pub(super) fn of_run(state: &ClusterState, id: RunId) -> Vec<Self> {
        let of_jobs = state.jobs_of(id).flat_map(|(id, job)| state.rebuilds_of(job.attempt_id(id)));
        of_jobs.chain([id]).filter_map(|run| Self::from_state(state, run)).collect()
    }

    fn from_state(state: &ClusterState, run: RunId) -> Option<Self> {
        let (origin, rebuild) = state.rebuild(run)?;
        let id = JobId { run, index: 0 };
        let job = state.jobs.get(&id)?;
        let files = rebuild.files.unwrap_or_default();
        let result = match job.outcome() {
            _ if files.is_reproduced() => RebuildResult::Reproduced,
            _ if files.different > 0 => RebuildResult::Differs,
            None => RebuildResult::Pending,
            Some(Outcome::Succeeded) if state.unsigned.contains(&job.attempt_id(id)) => {
                RebuildResult::Pending
            }
            Some(_) => RebuildResult::Failed,
        };
        let node = |id: AttemptId| Some(state.last_name_of(state.attempts.get(&id)?.node)?.to_string());
        Some(Self {
            id: run.to_string(),
            of: origin.job.to_string(),
            job: job.key.to_string(),
            result,
            nodes: [origin, job.attempt_id(id)].into_iter().filter_map(node).collect(),
            same_files: files.same,
            different_files: files.different,
        })
    }

    #[must_use]
    pub fn describe(&self) -> String {
        let files = count((self.same_files + self.different_files) as usize, "file");
        match (self.result, &self.nodes[..]) {
            (RebuildResult::Pending, _) => "not finished yet".to_owned(),
            (RebuildResult::Failed, _) => {
                "nothing to compare: the rebuild did not succeed, or the original has expired".to_owned()
            }
            (RebuildResult::Differs, _) => {
                format!("not reproduced: differences in {} of {files}", self.different_files)
            }
            (RebuildResult::Reproduced, [a, b]) if a != b => {
                format!("{files} reproduced on two nodes, {a} and {b}")
            }
            (RebuildResult::Reproduced, [a, _]) => format!("{files} reproduced, but on the same node, {a}"),
            (RebuildResult::Reproduced, _) => format!("{files} reproduced"),
        }
    }
}

//! Says which jobs are deployments, and finds the old ones.

use std::collections::BTreeSet;

use cluster_state::ClusterState;
use domain::{Job, JobForm, JobId, JobState, Outcome, RepoId, RunId, Timestamp};

use super::search::{Rows, Searcher};
use super::sql::{job_value, number, repo_value, text};

const SUCCESSES: &str = "FROM deployments INDEXED BY deployments_by_end WHERE repo = ? AND succeeded_at > 0";

/// Returns whether running this job would deploy. Some jobs only use their environment.
#[must_use]
pub fn is_deploying_job(state: &ClusterState, id: JobId, job: &Job) -> bool {
    job.environment.is_some()
        && job.form == JobForm::Job
        && state.purpose(id.run).may_get_credentials()
        && !state.skips_deployment(id)
}

/// Leaves out what was skipped or reused, and what has not reached its environment yet.
#[must_use]
pub fn is_deployment(state: &ClusterState, id: JobId, job: &Job) -> bool {
    !matches!(job.state, JobState::Waiting(_) | JobState::Finished(Outcome::Skipped))
        && is_deploying_job(state, id, job)
        && !state.reused.contains(&id)
}

impl Searcher<'_> {
    pub(super) fn deployments(
        self,
        repo: RepoId,
        environment: Option<&str>,
        end: Option<(Timestamp, JobId)>,
        limit: usize,
    ) -> Rows<i64> {
        let rows = match environment {
            Some(_) => "FROM deployments INDEXED BY deployments_by_environment WHERE environment_key = ? AND",
            None => "FROM deployments INDEXED BY deployments_in_order WHERE",
        };
        let select = |column| {
            format!(
                "SELECT {column} {rows} repo = ? AND (ended_at, id) <= (?, ?) ORDER BY ended_at DESC, id DESC LIMIT ?"
            )
        };
        let (time, job) = end.unwrap_or((Timestamp(u64::MAX), JobId { run: RunId(u128::MAX), index: 0 }));
        let mut values = Vec::from_iter(environment.map(text));
        values.extend([repo_value(Some(repo)), number(time.0), job_value(job), number(limit as u64)]);
        let environments = BTreeSet::from_iter(self.column::<String>(&select("environment_key"), &values)?);
        let mut groups = self.column::<i64>(&select("grp"), &values)?;
        groups.extend(self.current_deployments(repo, environments)?);
        Ok(groups)
    }

    pub(super) fn current_deployments(
        self,
        repo: RepoId,
        environments: impl IntoIterator<Item = String>,
    ) -> Rows<i64> {
        let last = format!(
            "SELECT grp {SUCCESSES} AND environment_key = ? ORDER BY succeeded_at DESC, id DESC LIMIT 1"
        );
        let mut groups = Vec::new();
        for name in environments {
            groups.extend(self.column::<i64>(&last, &[repo_value(Some(repo)), text(&name)])?);
        }
        Ok(groups)
    }

    /// Reads one short entry for each old deployment of the repository, and unpacks nothing.
    pub(super) fn last_deployed_environments(self, repo: RepoId, limit: usize) -> Rows<String> {
        self.column(
            &format!("SELECT environment_key {SUCCESSES} GROUP BY environment_key ORDER BY max(succeeded_at) DESC LIMIT ?"),
            &[repo_value(Some(repo)), number(limit as u64)],
        )
    }
}

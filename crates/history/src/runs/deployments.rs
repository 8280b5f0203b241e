//! Says which jobs are deployments, for those in the state and those in the index alike.

use cluster_state::ClusterState;
use domain::{Job, JobForm, JobId, JobState, Outcome};

/// Leaves out what was skipped or reused, what has not reached its environment yet, and what only uses it.
#[must_use]
pub fn is_deployment(state: &ClusterState, id: JobId, job: &Job) -> bool {
    job.environment.is_some()
        && job.form == JobForm::Job
        && !matches!(job.state, JobState::Waiting(_) | JobState::Finished(Outcome::Skipped))
        && !state.reused.contains(&id)
        && state.purpose(id.run).may_get_credentials()
        && !state.skips_deployment(id)
}

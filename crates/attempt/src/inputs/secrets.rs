//! Opens the secrets that a job may use. This is the only place where stored secrets enter a job.

use domain::{AttemptId, ClusterState, Event, JobId, JobSpec, RepoId, Resource};
use expansion::contexts::TOKEN;
use expansion::job_secrets::JobSecrets;

use super::mentions::Mentions;
use crate::node::services::NodeServices;

/// The secret that turns debug logging on, as on GitHub.
pub(super) const STEP_DEBUG: &str = "ACTIONS_STEP_DEBUG";

pub(super) async fn obtain(node: &NodeServices, attempt: AttemptId) -> Result<JobSecrets, String> {
    match node.peer.get() {
        Some(peer) if origin(&node.replica.state(), attempt.job).is_some() => peer.secrets(attempt).await,
        _ => Ok(open(node, &node.replica.state(), attempt.job)),
    }
}

/// Leaves out the secrets that the job does not mention.
pub(crate) fn for_worker(node: &NodeServices, job: JobId) -> JobSecrets {
    let state = node.replica.state();
    let (mut secrets, mentions) = (open(node, &state, job), Mentions::of_job(&state, job, "SECRETS"));
    for values in [&mut secrets.repository, &mut secrets.environment] {
        values.retain(|name, _| name == TOKEN || name == STEP_DEBUG || mentions.may_read(name));
    }
    secrets.excluded.retain(|name| mentions.may_read(name));
    secrets
}

fn open(node: &NodeServices, state: &ClusterState, job: JobId) -> JobSecrets {
    let source = node.secrets.get().zip(origin(state, job));
    source.map(|(secrets, (repo, event))| secrets(state, repo, job, event)).unwrap_or_default()
}

/// Returns None if the job gets no secrets.
fn origin(state: &ClusterState, job: JobId) -> Option<(RepoId, &Event)> {
    let run = state.runs.get(&job.run).filter(|run| run.event.may_use(Resource::Secrets))?;
    let repo = run.repo.filter(|repo| state.repos.contains(repo))?;
    let gets_secrets = state.purpose(job.run).may_get_credentials()
        && !state.is_rebuild_without_secrets(job.run)
        && codec::job_spec::<JobSpec>(state, job).ok()??.expressions;
    gets_secrets.then_some((repo, &*run.event))
}

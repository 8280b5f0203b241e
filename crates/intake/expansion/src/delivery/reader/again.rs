//! Reads a run's workflow again, because an action, a called workflow or a policy may have changed (docs/adr/0109).

use std::sync::Arc;

use cluster_state::{ClusterState, RerunScope};
use domain::{Delivery, DeliveryState, Job, JobForm, JobId, NewRun, Outcome, Refusal, RepoId, Run, RunId};

use super::DeliveryReader;
use crate::delivery::WorkflowSources;
use crate::delivery::failure::ExpansionError;
use crate::delivery::filter_range::FilterRanges;
use crate::delivery::runs::{WorkflowSet, Workflows};
use crate::delivery::subject;

#[derive(Debug, thiserror::Error)]
pub enum RereadError {
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error("cannot read the workflow now: {0}")]
    Unavailable(String),
    #[error("cannot rerun the workflow: {0}")]
    StillFails(String),
}

impl From<ExpansionError> for RereadError {
    fn from(error: ExpansionError) -> Self {
        match error {
            ExpansionError::Unavailable(_) | ExpansionError::Crashed(_) => {
                Self::Unavailable(error.to_string())
            }
            ExpansionError::Missing(_) | ExpansionError::Permanent(_) => Self::StillFails(error.to_string()),
        }
    }
}

/// Returns whether copies of the run's jobs would only fail in the same way, and the rerun reuses none of them.
#[must_use]
pub fn needs_rereading(state: &ClusterState, id: RunId, scope: Option<RerunScope>) -> bool {
    let Some(run) = state.runs.get(&id).filter(|run| run.rollback.is_none()) else { return false };
    let repeats_all = match scope {
        None => true,
        Some(RerunScope::Failed) => {
            state.jobs_of(id).all(|(_, job)| job.outcome() != Some(Outcome::Succeeded))
        }
        Some(RerunScope::Job(_)) => false,
    };
    repeats_all && (run.jobs == 0 || state.jobs_of(id).any(|(id, job)| has_lacked_action(state, id, job)))
}

fn has_lacked_action(state: &ClusterState, id: JobId, job: &Job) -> bool {
    let own = state.specs.get(&id).filter(|_| job.form == JobForm::Undecided);
    let spec = state.once_undecided.get(&id).map(|(spec, _)| spec).or(own);
    let lacks_action = || {
        spec.and_then(|spec| codec::decode(&spec.0, domain::limits::MAX_SPEC_BYTES).ok())
            .is_some_and(|spec| workflow::lacks_action(&spec))
    };
    job.outcome() == Some(Outcome::Failed) && lacks_action()
}

impl WorkflowSources {
    /// Returns the run that the same event and the same commit give today.
    pub async fn reread(&self, state: &Arc<ClusterState>, id: RunId) -> Result<NewRun, RereadError> {
        let (repo, run) = state.check_rereadable(id)?;
        let delivery = stand_in_delivery(repo, run);
        let read = self.mirrors.run_operation(|| read_again(state, self, &delivery)).await;
        let mut set = read?;

        if run.jobs > 0 {
            let first = state.first_runs.get(&id);
            let facts = &mut set.task.facts;
            facts.run_id = run.github_id(id, first);
            facts.run_number = first.map_or(run.workflow_run_number(), |first| first.number);
        }

        let mut runs = Workflows::Files(set.into()).create_runs(state, repo).await?.runs;
        state.estimate_runs(repo, &run.event, &mut runs);
        match runs.pop() {
            Some(NewRun { error: Some(error), .. }) => Err(RereadError::StillFails(error)),
            Some(new) => Ok(new),
            None => Err(RereadError::StillFails(format!("{} does not run for this event", run.path))),
        }
    }
}

/// The run's own delivery may be gone, and is for all workflows.
fn stand_in_delivery(repo: RepoId, run: &Run) -> Delivery {
    Delivery {
        repo,
        event: Arc::clone(&run.event),
        only_path: Arc::clone(&run.path),
        accepted_at: run.created_at,
        tries: 0,
        state: DeliveryState::Pending { not_before: run.created_at, reason: "".into() },
        accepted: 0.into(),
        by: None.into(),
        may_repeat: false.into(),
    }
}

async fn read_again(
    state: &ClusterState,
    sources: &WorkflowSources,
    delivery: &Delivery,
) -> Result<WorkflowSet, ExpansionError> {
    let reader = DeliveryReader::new(state, sources, delivery)?;
    let event = (*delivery.event).clone();
    let unread = || ExpansionError::Permanent("its commit was never read".into());
    let facts = event.verified.0.clone().ok_or_else(unread)?;
    let commit = String::clone(&facts.workflow_commit);
    reader.fetch_again(&commit).await?;

    let loaded = reader.load_files(&commit).await?;
    let task = reader.expand_task(event, loaded.files, &facts.default_ref, &FilterRanges::default());
    // The path filters have let the event through before.
    let commit_files = reader.commit_files(&task.event, &task.files, commit, None).without_changed_paths();

    Ok(WorkflowSet {
        task,
        commit_files: Arc::new(commit_files),
        isolation: sources.isolation.clone(),
        conflict: None,
        warnings: Vec::new(),
        unstarted: Vec::new(),
        dropped: Vec::new(),
        _reservation: loaded.reservation,
    })
}

impl DeliveryReader<'_> {
    /// Another node may have read the workflow the first time.
    async fn fetch_again(&self, commit: &str) -> Result<(), ExpansionError> {
        let event = &self.delivery.event;
        if event.is_trial() {
            subject::resolve_trial(self.state, self.mirrors, event, self.repo_source()).await?;
        }

        let source = self.source(&event.git_ref, commit);
        match event.merge.as_deref().filter(|merge| merge.commit == commit) {
            Some(merge) => Ok(self.mirrors.ensure_merge(&source, merge).await?),
            None => Ok(self.mirrors.ensure_commit(&source).await.map(drop)?),
        }
    }
}

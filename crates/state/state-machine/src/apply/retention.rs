//! Removes finished runs from the state, or only their logs.

use cluster_state::{ClusterState, Owner};
use domain::{Artifact, AttemptId, ChangeSubject, JobId, Reply, Run, RunChange, RunId};
use serde::{Deserialize, Serialize};

use super::commit_outbox::Removal;
use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Removes finished runs that are past retention, with their jobs, attempts, logs and artifacts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForgetRuns {
    /// Unfinished runs are skipped.
    pub runs: Vec<RunId>,
}

impl ApplyCommand for ForgetRuns {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let is_finished = |id: &RunId| context.state.runs.get(id).is_some_and(|run| run.outcome.is_some());
        let finished = Vec::from_iter(self.runs.iter().copied().filter(is_finished));
        context.keep_results(&finished, Removal::Expired);
        finished.into_iter().for_each(|id| context.forget_run(id));
        Ok(Reply::Done)
    }
}

/// Removes the logs of finished runs. Their annotations, summaries and test results stay.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpireLogs {
    /// Unfinished runs are skipped.
    pub runs: Vec<RunId>,
}

impl ApplyCommand for ExpireLogs {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        for id in &self.runs {
            if context.state.runs.get(id).is_some_and(|run| run.outcome.is_some()) {
                context.state.expire_logs(*id);
            }
        }
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    /// Call it before the first of these runs is removed, because a run's result can depend on the run that caused it.
    pub(super) fn keep_results(&mut self, runs: &[RunId], removal: Removal) {
        runs.iter().for_each(|id| self.keep_statuses_of(*id, removal));
        self.state.remember_results(runs.iter().copied(), None);
    }

    pub(super) fn forget_run(&mut self, id: RunId) {
        if let Some(run) = remove_run(self.state, id) {
            self.record_change(ChangeSubject::Run { run: id, repo: run.repo, how: RunChange::Removed });
        }
    }
}

fn release_blobs_of(state: &mut ClusterState, id: AttemptId) {
    let log = state.logs.get(&id).map(|log| log.blob);
    let files = state.attempts.get(&id).into_iter().flat_map(|attempt| attempt.artifacts.iter());
    for blob in Vec::from_iter(log.into_iter().chain(files.map(Artifact::blob))) {
        state.release_blob(blob);
    }
}

pub(super) fn remove_run(state: &mut ClusterState, id: RunId) -> Option<Run> {
    state.remove_artifacts(id, |_, _| true);
    let run = state.runs.remove(&id)?;
    state.run_index.remove(id, &run);
    let jobs = (0..run.jobs).map(|index| JobId { run: id, index });
    for attempt in Vec::from_iter(jobs.flat_map(|job| state.attempts_of(job)).map(|(id, _)| *id)) {
        release_blobs_of(state, attempt);
    }
    if let Some(origin) = state.purpose(id).rebuild_origin() {
        state.rebuilds.remove(&(origin, id));
    }
    state.remove_records_of(Owner::Run(id));
    // The delivery is removed with the last of its runs.
    let others = run.delivery.and_then(|delivery| state.deliveries.get(&delivery)).is_some_and(|delivery| {
        match &delivery.state {
            domain::DeliveryState::Expanded { runs, .. } => runs.iter().any(|run| state.runs.contains(run)),
            _ => true,
        }
    });
    if let Some(delivery) = run.delivery.filter(|_| !others) {
        state.remove_records_of(Owner::Delivery(delivery));
    }
    Some(run)
}

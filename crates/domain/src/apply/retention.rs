//! Removes finished runs from the state, or only their logs.

use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::ownership::Owner;
use crate::{
    Artifact, AttemptId, Authority, ChangeSubject, ClusterState, JobId, LogRemoval, Reply, Run, RunChange,
    RunId,
};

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
        let runs = &self.runs;
        for id in runs {
            if context.state.runs.get(id).is_some_and(|run| run.outcome.is_some()) {
                context.forget_run(*id);
            }
        }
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
    pub(super) fn forget_run(&mut self, id: RunId) {
        if let Some(run) = self.state.remove_run(id) {
            self.record_change(ChangeSubject::Run { run: id, repo: run.repo, how: RunChange::Removed });
        }
    }
}

impl ClusterState {
    pub(crate) fn expire_logs(&mut self, run: RunId) {
        let has_log = |id: &AttemptId| self.logs.contains(id) || self.open_logs.contains(id);
        for id in Vec::from_iter(self.attempts_of_run(run).filter(has_log)) {
            self.remove_log(id, LogRemoval::Expired);
        }
    }

    pub(super) fn remove_log(&mut self, id: AttemptId, why: LogRemoval) {
        self.deleted_logs.insert(id, why);
        self.open_logs.remove(&id);
        if let Some(log) = self.logs.remove(&id) {
            self.release_blob(log.blob);
        }
    }

    fn release_blobs_of(&mut self, id: AttemptId) {
        let log = self.logs.get(&id).map(|log| log.blob);
        let files = self.attempts.get(&id).into_iter().flat_map(|attempt| attempt.artifacts.iter());
        for blob in Vec::from_iter(log.into_iter().chain(files.map(Artifact::blob))) {
            self.release_blob(blob);
        }
    }

    pub(super) fn remove_run(&mut self, id: RunId) -> Option<Run> {
        self.remove_artifacts(id, |_, _| true);
        let run = self.runs.remove(&id)?;
        self.run_index.remove(id, &run);
        let jobs = (0..run.jobs).map(|index| JobId { run: id, index });
        for attempt in Vec::from_iter(jobs.flat_map(|job| self.attempts_of(job)).map(|(id, _)| *id)) {
            self.release_blobs_of(attempt);
        }
        if let Some(origin) = self.purpose(id).rebuild_origin() {
            self.rebuilds.remove(&(origin, id));
        }
        self.remove_records_of(Owner::Run(id));
        // The delivery is removed with the last of its runs.
        let others =
            run.delivery.and_then(|delivery| self.deliveries.get(&delivery)).is_some_and(|delivery| {
                match &delivery.state {
                    crate::DeliveryState::Expanded { runs, .. } => {
                        runs.iter().any(|run| self.runs.contains(run))
                    }
                    _ => true,
                }
            });
        if let Some(delivery) = run.delivery.filter(|_| !others) {
            self.remove_records_of(Owner::Delivery(delivery));
        }
        Some(run)
    }
}

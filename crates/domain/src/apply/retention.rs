//! Removes finished runs from the state.

use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::ownership::Owner;
use crate::{Artifact, AttemptId, Authority, ChangeSubject, JobId, Reply, RunChange, RunId};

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

impl ApplyContext<'_> {
    fn release_blobs_of(&mut self, id: AttemptId) {
        let log = self.state.logs.get(&id).map(|log| log.blob);
        let files = self.state.attempts.get(&id).into_iter().flat_map(|attempt| attempt.artifacts.iter());
        for blob in Vec::from_iter(log.into_iter().chain(files.map(Artifact::blob))) {
            self.state.release_blob(blob);
        }
    }

    pub(super) fn forget_run(&mut self, id: RunId) {
        self.state.remove_artifacts(id, |_, _| true);
        let Some(run) = self.state.runs.remove(&id) else { return };
        self.state.run_index.remove(id, &run);
        self.record_change(ChangeSubject::Run { run: id, repo: run.repo, how: RunChange::Removed });
        let jobs = (0..run.jobs).map(|index| JobId { run: id, index });
        for attempt in Vec::from_iter(jobs.flat_map(|job| self.state.attempts_of(job)).map(|(id, _)| *id)) {
            self.release_blobs_of(attempt);
        }
        if let Some(origin) = self.state.purpose(id).rebuild_origin() {
            self.state.rebuilds.remove(&(origin, id));
        }
        self.state.remove_records_of(Owner::Run(id));
        // The delivery is removed with the last of its runs.
        let others =
            run.delivery.and_then(|delivery| self.state.deliveries.get(&delivery)).is_some_and(|delivery| {
                match &delivery.state {
                    crate::DeliveryState::Expanded { runs, .. } => {
                        runs.iter().any(|run| self.state.runs.contains(run))
                    }
                    _ => true,
                }
            });
        if let Some(delivery) = run.delivery.filter(|_| !others) {
            self.state.remove_records_of(Owner::Delivery(delivery));
        }
    }
}

//! Removes finished runs from the state.

use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::{AttemptId, Authority, ChangeSubject, JobId, Reply, RunChange, RunId};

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
    fn forget_attempt(&mut self, id: AttemptId) {
        let Some(attempt) = self.state.attempts.remove(&id) else { return };
        self.state.forget_log(id);
        self.state.unsigned.remove(&id);
        self.forget_shells(id);
        for file in attempt.artifacts.iter() {
            self.state.release_blob(file.blob());
        }
    }

    fn forget_run(&mut self, id: RunId) {
        self.state.remove_artifacts(id, |_, _| true);
        let Some(run) = self.state.runs.remove(&id) else { return };
        self.state.run_index.remove(id, &run);
        self.record_change(ChangeSubject::Run { run: id, repo: run.repo, how: RunChange::Removed });
        for index in 0..run.jobs {
            let job_id = JobId { run: id, index };
            let Some(job) = self.state.jobs.remove(&job_id) else { continue };
            self.state.specs.remove(&job_id);
            self.state.contexts.remove(&job_id);
            self.state.outputs.remove(&job_id);
            self.state.reasons.remove(&job_id);
            self.state.once_undecided.remove(&job_id);
            self.state.reused.remove(&job_id);
            self.state.reviews.remove(&job_id);
            self.state.job_outbox.remove(&job_id);
            self.state.jobs_with_limited_secrets.remove(&job_id);
            for number in 1..=job.attempts {
                self.forget_attempt(AttemptId { job: job_id, number });
            }
        }
        self.state.first_runs.remove(&id);
        self.state.snapshot_builders.remove(&id);
        if let Some(origin) = self.state.rebuild_origins.remove(&id) {
            self.state.rebuilds.remove(&(origin, id));
        }
        self.state.fresh_runs.remove(&id);
        self.state.debug_runs.remove(&id);
        self.state.outbox.remove(&id);
        self.state.approved.remove(&id);
        self.state.askers.remove(&id);
        self.state.warnings.remove(&id);
        self.state.actions.remove(&id);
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
            self.state.remove_delivery(delivery);
        }
    }
}

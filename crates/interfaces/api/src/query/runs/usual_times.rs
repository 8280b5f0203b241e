//! Compares a run with the available earlier runs of its workflow: how long its jobs take, and when it will end.

use clock::now;
use cluster_state::{EarlierJobs, USUAL_TIME_SAMPLES};
use domain::{AttemptId, JobId, JobState, Run, RunId};
use history::RunSearch;

use super::RunQueries;
use super::search::same_workflow;
use crate::dto::{OverrunView, RunView};
use crate::services::Api;

/// As many as usual times are taken from.
const EARLIER_RUNS: usize = 4 * USUAL_TIME_SAMPLES;

impl RunQueries {
    pub async fn full_run_view(&self, api: &Api, id: RunId, run: &Run) -> RunView {
        if self.needs_earlier_runs(id, run) {
            RunView::full(&self.load_earlier_runs(api, id, run).await.state, id, run, now())
        } else {
            RunView::full(&self.state, id, run, now())
        }
    }

    /// Returns the view without annotations, or None if nothing has changed since the last call with `seen`. A stream
    /// calls this for every log entry, so only a change may cost a search of the index.
    pub(crate) async fn changed_run_view(
        &self,
        api: &Api,
        id: RunId,
        run: &Run,
        seen: &mut Option<RunView>,
    ) -> Option<RunView> {
        let view = RunView::without_annotations(&self.state, id, run, now());
        if seen.as_ref() == Some(&view) {
            return None;
        }
        *seen = Some(view);
        if !self.needs_earlier_runs(id, run) {
            return seen.clone();
        }
        Some(RunView::without_annotations(&self.load_earlier_runs(api, id, run).await.state, id, run, now()))
    }

    /// Returns None unless the job runs, and is far beyond its usual time.
    pub(crate) async fn overrun(&self, api: &Api, id: JobId) -> Option<OverrunView> {
        let run = self.run(id.run)?;
        let job = self.job(id).filter(|job| self.state.may_overrun(id, job, now()))?;
        let queries = Box::pin(self.load_earlier_runs(api, id.run, run)).await;
        let earlier = EarlierJobs::before(&queries.state, id.run, run.repo, &run.path);
        earlier.overrun(id, job, now()).map(Into::into)
    }

    /// Returns the last earlier success of the same job that still has its log, and a snapshot that has it.
    pub(crate) async fn last_success_with_log(&self, api: &Api, id: JobId) -> Option<(AttemptId, Self)> {
        let run = self.run(id.run)?;
        let queries = self.load_earlier_runs(api, id.run, run).await;
        let earlier = EarlierJobs::before(&queries.state, id.run, run.repo, &run.path);
        let mut attempts = earlier.with_key(&self.job(id)?.key).iter().map(|(id, job)| job.attempt_id(*id));
        let found = attempts.find(|id| queries.has_sealed_log(*id))?;
        Some((found, queries.clone()))
    }

    /// Clients ask for an open run again and again, so an estimate from the runs in memory is good enough for it. A run
    /// whose jobs all wait gets no estimate anyway.
    fn needs_earlier_runs(&self, id: RunId, run: &Run) -> bool {
        let lacks_estimate = || {
            self.jobs_of(id).any(|(_, job)| matches!(job.state, JobState::Placed | JobState::Running))
                && self.state.expected_end(id, now()).is_none()
        };
        !self.state.history.is_empty()
            && (run.outcome.is_some() || lacks_estimate() || self.lacks_times_for_overrun(id, run))
    }

    fn lacks_times_for_overrun(&self, id: RunId, run: &Run) -> bool {
        let long =
            Vec::from_iter(self.jobs_of(id).filter(|(id, job)| self.state.may_overrun(*id, job, now())));
        if long.is_empty() {
            return false;
        }
        let earlier = EarlierJobs::before(&self.state, id, run.repo, &run.path);
        long.iter().any(|(_, job)| earlier.with_key(&job.key).len() < USUAL_TIME_SAMPLES)
    }

    async fn load_earlier_runs(&self, api: &Api, id: RunId, run: &Run) -> Self {
        if self.compared.contains(&id) {
            return self.clone();
        }
        self.runs(api).load_matches(earlier_runs(id, run).as_slice()).await
    }
}

pub(super) fn earlier_runs(id: RunId, run: &Run) -> Option<RunSearch> {
    same_workflow(run, EARLIER_RUNS).map(|search| search.before(id))
}

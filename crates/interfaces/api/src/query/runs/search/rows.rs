//! What a list of runs shows besides the runs themselves. Nothing here reads a log.

use common::text::{one_line, shorten};
use domain::{AnnotationLevel, Job, JobForm, JobId, Outcome, RepoId, Run, RunId};
use history::RunSearch;

use super::{RunList, RunQueries, Runs};

const MAX_NAME_CHARS: usize = 60;
const MAX_CAUSE_CHARS: usize = 160;
/// Old runs are unpacked only to reach this many.
const MIN_SUGGESTING_RUNS: usize = 20;
const MAX_SUGGESTING_RUNS: usize = 2000;

impl RunQueries {
    /// Returns a run's first attempt and its reruns, oldest first.
    pub fn attempts_of_family(&self, id: RunId) -> Vec<(RunId, &Run)> {
        if self.run(id).is_some() { self.state.run_family(id) } else { Vec::new() }
    }

    /// Says in one line why a run has failed or is failing: the job that failed first, and its test or error.
    pub fn failure_line(&self, id: RunId) -> Option<String> {
        if let Some(error) = &self.run(id)?.error {
            return Some(shorten(&one_line(error), MAX_CAUSE_CHARS));
        }
        let failed = self.jobs_of(id).filter(|(_, job)| job.result().is_some_and(Outcome::is_failure));
        let is_group = |job: &Job| matches!(job.form, JobForm::Group { .. });
        let (first, job) = failed.min_by_key(|(_, job)| (is_group(job), job.finished_at))?;
        let name = shorten(if job.name.trim().is_empty() { &job.key } else { &job.name }, MAX_NAME_CHARS);
        let cause = shorten(&one_line(&self.recorded_cause(first, job)), MAX_CAUSE_CHARS);
        Some(format!("{name}: {cause}"))
    }

    fn recorded_cause(&self, id: JobId, job: &Job) -> String {
        let attempt = self.attempt(job.attempt_id(id));
        // The errors of an attempt that timed out or was lost did not end it.
        let failed = attempt.filter(|attempt| attempt.outcome == Some(Outcome::Failed));
        let test = failed.and_then(|_| self.state.failed_test(job.attempt_id(id)));
        let error = failed.and_then(|attempt| {
            let reported = || attempt.annotations.iter().find(|one| one.level == AnnotationLevel::Error);
            let quoted = attempt.failure_excerpt().map(|excerpt| excerpt.error.as_str());
            quoted.filter(|text| !text.is_empty()).or_else(|| Some(reported()?.message.as_str()))
        });
        if test.is_some() || error.is_some() {
            return Vec::from_iter(test.into_iter().chain(error)).join(": ");
        }
        let reason = self.state.reasons.get(&id).or(attempt.map(|attempt| &attempt.reason));
        reason.filter(|text| !text.is_empty()).map_or("failed", |text| &**text).to_owned()
    }
}

impl Runs<'_> {
    /// Returns the newest available runs, from which filters suggest their values.
    pub async fn runs_for_filters(&self, only: Option<RepoId>) -> RunList {
        let queries = self.load_matches(&[RunSearch::newest(only, MIN_SUGGESTING_RUNS)]).await;
        let ids = queries.loaded_runs(only).take(MAX_SUGGESTING_RUNS).map(|(id, _)| id).collect();
        RunList { ids, queries }
    }
}

//! Recognizes the jobs that only pass on the failures of others, so that a forge can require one status.

use domain::{Job, JobId, Outcome, StepSpec};

use super::RunQueries;

impl RunQueries {
    /// Returns whether a job needs one that has failed, and has failed only in steps that read such results.
    pub fn is_failed_gate(&self, id: JobId) -> bool {
        let Some(job) = self.job(id) else { return false };
        let needed = job.needs.iter().filter_map(|index| self.job(JobId { index: *index, ..id }));
        let failed_needs = Vec::from_iter(needed.filter(|job| job.result().is_some_and(Outcome::is_failure)));
        if failed_needs.is_empty() || self.state.failed_test(job.attempt_id(id)).is_some() {
            return false;
        }
        let Some(attempt) = self.attempt(job.attempt_id(id)) else { return false };
        let steps = attempt.steps.iter().zip(self.step_specs(id));
        let mut failed = steps.filter(|(step, _)| step.outcome == Some(Outcome::Failed)).peekable();
        failed.peek().is_some() && failed.all(|(_, spec)| reads_result(&spec, &failed_needs))
    }
}

/// The expression may be in the step's script, inputs, variables or condition.
fn reads_result(step: &StepSpec, jobs: &[&Job]) -> bool {
    let text = serde_json::to_string(step).unwrap_or_default().to_lowercase();
    // In a called workflow, a key begins with that of the caller.
    let names = jobs.iter().filter_map(|job| job.key.rsplit(['/', ' ']).next());
    text.contains("tojson(needs)")
        || names.chain(["*"]).any(|name| text.contains(&format!("needs.{}.result", name.to_lowercase())))
}

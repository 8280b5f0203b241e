//! Ends workflow jobs whose labels no member has. A job ends at once if the policy lists one of its labels as
//! missing, and otherwise after a day. Ad hoc jobs wait until they are cancelled.

use domain::{Capability, JobForm, JobId, JobState, MissingLabels, Outcome, Reply};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Fails the listed jobs if they have waited too long for a node with their labels.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpireJobs {
    pub jobs: Vec<JobId>,
}

impl ApplyCommand for ExpireJobs {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        for id in &self.jobs {
            let state = &*context.state;
            let labels =
                state.overdue_labels(*id, state.now).filter(|labels| state.no_member_has_labels(labels));
            let Some(labels) = labels else { continue };
            let why = format!(
                "no node had the labels {} for 24 hours; to skip or fail such jobs at once, list the label under \
                 [missing_labels] in `troupe queue policy`",
                labels.iter().collect::<Vec<_>>().join(", ")
            );
            context.end_unplaced(*id, Outcome::Failed, &why);
        }
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    /// Skips or fails a ready job if the policy lists one of its labels as missing and no member has its
    /// labels. Returns whether the job ended.
    pub(super) fn end_if_labels_missing(&mut self, id: JobId) -> bool {
        let state = &*self.state;
        let missing = &self.state.policy().missing_labels;
        if **missing == MissingLabels::default() || state.repo_of(id.run).is_none() {
            return false;
        }
        let job = state.jobs.get(&id).filter(|job| job.form == JobForm::Job && job.attempts == 0);
        let found =
            job.and_then(|job| missing.find(&job.labels).filter(|_| state.no_member_has_labels(&job.labels)));
        let Some((label, outcome)) = found else { return false };
        let why = format!(
            "this cluster has no node with the label {label:?} ([missing_labels] in `troupe queue policy`)"
        );
        let outcome = if state.must_deploy_again(id) { Outcome::Failed } else { outcome };
        if outcome == Outcome::Skipped {
            // The run may still succeed, so warn that some jobs did not run.
            self.add_warning(id.run, &format!("jobs were skipped: {why}"));
            if self.has(Capability::StrictStatuses) {
                self.state.unserved_jobs.insert(id, ());
            }
        }
        self.end_unplaced(id, outcome, &why);
        true
    }

    /// Applies a new policy to the jobs that are already queued.
    pub(super) fn end_queued_with_missing_labels(&mut self) {
        if *self.state.policy().missing_labels != MissingLabels::default() {
            for (key, ()) in self.state.queue.clone().iter() {
                self.end_if_labels_missing(key.job);
            }
        }
    }

    pub(super) fn end_unplaced(&mut self, id: JobId, outcome: Outcome, why: &str) {
        self.record_reason(id, why);
        self.move_job(id, JobState::Finished(outcome));
        if self.runs_to_settle.last() != Some(&id.run) {
            self.runs_to_settle.push(id.run);
        }
    }
}

//! Names a job across the runs of its workflow, and finds the jobs that a run needs next.

use std::sync::Arc;

use cluster_state::JobView;
use domain::{Job, JobForm, JobId, JobState, RepoId};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RecurringJob {
    repo: RepoId,
    workflow: Arc<str>,
    key: Arc<str>,
}

impl RecurringJob {
    /// Returns None for an ad hoc job.
    pub(crate) fn of(state: &JobView, id: JobId) -> Option<Self> {
        let run = state.runs().get(&id.run)?;
        let key = Arc::clone(&state.jobs().get(&id)?.key);
        Some(Self { repo: run.repo?, workflow: Arc::clone(&run.path), key })
    }

    /// Lists the jobs of the same run that wait for this one, and then those that wait for a slot.
    pub(crate) fn after(state: &JobView, id: JobId) -> impl Iterator<Item = Self> {
        let group_of = move |job: &Job| job.group.and_then(|index| state.jobs().get(&JobId { index, ..id }));
        let own_group = state.jobs().get(&id).and_then(|job| job.group);
        let needs_it =
            move |job: &Job| job.needs.iter().any(|need| *need == id.index || Some(*need) == own_group);
        let waiting = state.jobs_of(id.run).filter(move |(_, job)| {
            matches!(job.state, JobState::Waiting(_))
                && (needs_it(job) || group_of(job).is_some_and(needs_it))
        });
        let queued = state.jobs_of(id.run).filter(|(_, job)| job.state == JobState::Queued);
        let next = waiting.chain(queued).filter(|(_, job)| !matches!(job.form, JobForm::Group { .. }));
        next.filter_map(|(id, _)| Self::of(state, id))
    }
}

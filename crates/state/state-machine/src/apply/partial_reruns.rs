//! Reruns some jobs of a finished run as a new run, which reuses the results of the other jobs.
//!
//! The new run gets its own records for the reused jobs, and shares their log and artifact blobs. Readers
//! therefore need no special case for reruns, and retention may remove the old run.

use cluster_state::{ClusterState, RerunAction, RerunScope, Table};
use domain::{AttemptId, Capability, FirstRun, Job, JobChange, JobId, RunId};

use super::ApplyContext;
use super::artifacts::share_artifacts;
use super::copies::share_blob;
use super::jobs::count_finished_job;

impl ApplyContext<'_> {
    /// Gives a rerun the id and number that the jobs of the original run saw.
    pub(super) fn link_to_first_run(&mut self, id: RunId, of: RunId, scope: Option<RerunScope>) {
        let own = || {
            let number = self.state.runs.get(&of)?.workflow_run_number();
            Some(FirstRun { id: of, number, attempts: 0, full_rerun: None.into() })
        };
        let Some(first) = self.state.first_runs.get(&of).copied().or_else(own) else { return };
        let mut attempts = last_run_attempt(self.state, of);
        if self.has(Capability::RerunFamilies) {
            // The original run may have other reruns. Continue after the highest attempt number among them.
            let others = self.state.first_runs.iter().filter(|(_, other)| other.id == first.id);
            attempts = others.map(|(run, _)| last_run_attempt(self.state, *run)).fold(attempts, u32::max);
        }
        let full_rerun = if scope.is_none() { Some(id).into() } else { first.full_rerun };
        self.state.first_runs.insert(id, FirstRun { attempts, full_rerun, ..first });
    }

    /// Adds a job to a rerun. A reused job gets the results of the job `old`.
    pub(super) fn add_rerun_job(&mut self, id: JobId, new: Job, old: JobId, action: RerunAction) {
        if action != RerunAction::Fresh {
            copy_job_entry(&mut self.state.once_undecided, old, id);
        }
        let Some(was) = self.state.jobs.get(&old).filter(|_| action == RerunAction::Reused) else {
            return self.add_job(id, new, JobChange::State);
        };
        let job = Job { kind: new.kind, ..was.clone() };
        let state = &mut *self.state;
        for number in 1..=job.attempts {
            share_attempt(state, AttemptId { job: old, number }, AttemptId { job: id, number });
        }
        share_artifacts(state, job.attempt_id(old), job.attempt_id(id));
        copy_job_entry(&mut state.outputs, old, id);
        copy_job_entry(&mut state.reasons, old, id);
        copy_job_entry(&mut state.reviews, old, id);
        copy_job_entry(&mut state.unserved_jobs, old, id);
        state.reused.insert(id, state.reused.get(&old).copied().unwrap_or(old));
        count_finished_job(state, id.run);
        self.add_job(id, job, JobChange::Reused);
    }
}

/// Returns the highest `github.run_attempt` that the jobs of a run have seen.
fn last_run_attempt(state: &ClusterState, run: RunId) -> u32 {
    let ran = state.jobs_of(run).filter(|(job, _)| !state.reused.contains(job));
    let max = ran.map(|(_, job)| u32::from(job.attempts)).fold(1, u32::max);
    state.first_runs.get(&run).map_or(0, |first| first.attempts).saturating_add(max)
}

fn share_attempt(state: &mut ClusterState, from: AttemptId, to: AttemptId) {
    let Some(attempt) = state.attempts.get(&from).cloned() else { return };
    for file in attempt.artifacts.iter() {
        share_blob(state, file.blob());
    }
    state.attempts.insert(to, attempt);
    for (id, shell) in Vec::from_iter(state.shells_of(from).map(|(id, shell)| (id, shell.clone()))) {
        state.shells.insert((to, id), shell.into());
    }
    if let Some(influences) = state.influences.get(&from).cloned() {
        state.influences.insert(to, influences);
    }
    if let Some(why) = state.deleted_logs.get(&from).copied() {
        state.deleted_logs.insert(to, why);
    }
    if let Some(log) = state.logs.get(&from).copied() {
        share_blob(state, log.blob);
        state.logs.insert(to, log);
    }
}

pub(super) fn copy_job_entry<V: Clone + std::hash::Hash>(
    table: &mut Table<JobId, V>,
    from: JobId,
    to: JobId,
) {
    if let Some(value) = table.get(&from).cloned() {
        table.insert(to, value);
    }
}

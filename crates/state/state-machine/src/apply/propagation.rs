//! Passes the outcomes of jobs on to the jobs that need them, to their groups and to their run.

use std::ops::Range;

use cluster_state::ClusterState;
use domain::{ChangeSubject, GroupMember, Job, JobForm, JobId, JobState, Outcome, RunChange, RunId};

use super::ApplyContext;

/// Returns the first job in `indices` that is waiting, held or an open group. Scans whole tree leaves
/// instead of looking up each job, because a run may have hundreds.
fn next_unsettled(state: &ClusterState, run: RunId, mut indices: Range<u16>) -> Option<JobId> {
    while !indices.is_empty() {
        let leaf = state.jobs.leaf_from(&JobId { run, index: indices.start });
        let jobs = &leaf[..leaf.len().min(indices.len())];
        let can_move =
            |job: &Job| matches!(job.state, JobState::Waiting(_) | JobState::Held | JobState::Open);
        if let Some((id, _)) = jobs.iter().find(|(id, job)| id.run == run && can_move(job)) {
            return Some(*id);
        }
        indices.start = jobs.last().filter(|(id, _)| id.run == run)?.0.index + 1;
    }
    None
}

impl ApplyContext<'_> {
    /// Handles a job whose needs have all finished: admits it, skips it, or hands it to the leader to decide.
    pub(super) fn start_or_skip(&mut self, id: JobId) {
        if self.skip_behind_deployment_in_shadow(id) || self.skip_behind_other_environment(id) {
            return;
        }
        if self.state.jobs.get(&id).is_some_and(|job| self.state.comes_after_effects(id, job)) {
            self.state.jobs.update(&id, |job| *job.follows_effects = true);
        }
        let Some(job) = self.state.jobs.get(&id) else { return };
        if job.form == JobForm::Undecided {
            self.move_job(id, JobState::Deciding);
            return;
        }
        if self.state.condition_holds(id, job) {
            if !self.fail_if_inputs_changed(id) {
                self.admit(id);
            }
        } else if self.state.must_deploy_again(id) {
            self.fail_skipped_deployment(id);
        } else {
            self.move_job(id, JobState::Finished(Outcome::Skipped));
        }
    }

    /// Passes the outcomes of a run's jobs on to the jobs that need them, until nothing changes. Then
    /// finishes the run if all its jobs are finished.
    pub(super) fn settle(&mut self, run: RunId) {
        loop {
            let Some(jobs) = self.state.runs.get(&run).map(|run| run.jobs) else { return };
            let mut changed = false;
            let mut next = 0;
            while let Some(id) = next_unsettled(self.state, run, next..jobs) {
                changed |= self.settle_job(id);
                next = id.index + 1;
            }
            if !changed {
                break;
            }
        }
        self.finish_run(run);
        self.report_early_failure(run);
        self.report_passed_checks(run);
    }

    /// Advances a job's state as far as the run's other jobs allow. Returns whether the change may affect
    /// those jobs.
    fn settle_job(&mut self, id: JobId) -> bool {
        let Some(job) = self.state.jobs.get(&id) else { return false };
        match job.state {
            JobState::Waiting(before) => {
                let group = job.group.and_then(|index| self.state.jobs.get(&JobId { index, ..id }));
                if let Some(JobState::Finished(outcome)) = group.map(|group| group.state) {
                    // The group never opened, or it ended before this job began.
                    let cancelled = outcome == Outcome::Cancelled;
                    let outcome = if cancelled { outcome } else { Outcome::Skipped };
                    self.move_job(id, JobState::Finished(outcome));
                    return true;
                }
                let open = self.state.count_unmet_needs(id, job);
                if open == 0 {
                    self.start_or_skip(id);
                } else if open != before {
                    self.move_job(id, JobState::Waiting(open));
                }
                open == 0
            }
            JobState::Held => {
                self.admit(id);
                self.state.jobs.get(&id).is_some_and(|job| job.state != JobState::Held)
            }
            JobState::Open => self.settle_group(id),
            _ => false,
        }
    }

    /// Cancels the remaining members of a fail-fast group after a failure, and finishes the group once all
    /// members have finished. Returns whether the group finished.
    fn settle_group(&mut self, id: JobId) -> bool {
        let form = self.state.jobs.get(&id).map(|job| job.form);
        let members: Vec<_> =
            self.state.members(id.run, id.index).map(|(id, job)| (id, job.outcome())).collect();
        // Ignore failures that a partial rerun reused, or they would cancel the member being rerun.
        let first = members.iter().find(|(id, _)| {
            self.result(*id).is_some_and(Outcome::is_failure) && !self.state.reused.contains(id)
        });
        if matches!(form, Some(JobForm::Group { fail_fast: true, .. }))
            && let Some(first) = first.and_then(|(id, _)| self.state.jobs.get(id))
        {
            let why = format!("{} failed, and its matrix has fail-fast", first.name);
            for (member, _) in members.iter().filter(|(_, outcome)| outcome.is_none()) {
                self.cancel_job(*member, &why);
            }
        }
        let results: Option<Vec<_>> = members.iter().map(|(id, _)| self.result(*id)).collect();
        let Some(results) = results else { return false };
        self.move_job(id, JobState::Finished(worst_outcome(results.into_iter())));
        true
    }

    fn finish_run(&mut self, id: RunId) {
        let open = |run: &&domain::Run| run.open_jobs == 0 && run.outcome.is_none();
        let Some(run) = self.state.runs.get(&id).filter(open).cloned() else { return };
        // The outcome of a group already includes its members.
        let of_all = self.state.jobs_of(id).filter(|(_, job)| job.group.is_none());
        let outcomes: Vec<_> = of_all.filter_map(|(_, job)| job.result()).collect();
        let outcome = if run.error.is_some() { Outcome::Failed } else { worst_outcome(outcomes.into_iter()) };
        let now = self.state.now;
        self.state.unindex_targets(id);
        self.state.runs.update(&id, |run| {
            run.outcome = Some(outcome);
            run.finished_at = now;
        });
        self.state.paused_runs.remove(&id);
        self.state.unapproved.remove(&id);
        self.record_change(ChangeSubject::Run { run: id, repo: run.repo, how: RunChange::Finished(outcome) });
        if self.state.purpose(id).notifies() {
            self.notify(id, &run, outcome);
        }
        if self.state.purpose(id).reports_result() {
            self.queue_run_status(id, Some(outcome));
        }
        self.trigger_workflow_runs(id, Some(outcome));
        if run.event.warm_up.is_some() {
            self.release_snapshot_builders();
        }
        self.state.possible_repeats.remove(&id);
        self.state.failing_runs.remove(&id);
        if let Some(of) = &run.concurrency {
            self.leave_group(GroupMember { run: id, job: None }, of);
        }
    }

    /// Returns the job's outcome as dependent jobs see it: with `may_fail`, a failure counts as a success.
    fn result(&self, id: JobId) -> Option<Outcome> {
        self.state.jobs.get(&id)?.result()
    }
}

/// Returns the worst outcome. From worst to best: failed, timed out, lost, cancelled, succeeded, skipped.
fn worst_outcome(outcomes: impl Iterator<Item = Outcome>) -> Outcome {
    let badness = |outcome: &Outcome| match outcome {
        Outcome::Skipped => 0,
        Outcome::Succeeded => 1,
        Outcome::Cancelled => 2,
        Outcome::Lost => 3,
        Outcome::TimedOut => 4,
        Outcome::Failed => 5,
    };
    outcomes.max_by_key(badness).unwrap_or(Outcome::Skipped)
}

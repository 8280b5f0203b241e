//! Changes job states, and keeps the queue, the `held` table and the counters consistent with them.

use cluster_state::ClusterState;
use domain::{ChangeSubject, GroupMember, Job, JobChange, JobId, JobState, QueueKey, RepoId, RunId, Sign};

use super::ApplyContext;
use super::occupancy::vacate;
use crate::Effect;

pub(super) fn dequeue(state: &mut ClusterState, key: &QueueKey) {
    state.queue.remove(key);
    state.reservations.remove(&key.job);
    state.tally.approved_or_rollback.remove(&key.job);
}

/// Adds new jobs to the cluster's and the repository's open job counts. The caller updates the run's
/// count.
pub(super) fn add_open_jobs(state: &mut ClusterState, repo: Option<RepoId>, jobs: u16) {
    state.open_jobs += u32::from(jobs);
    state.count_open(Sign::Plus, repo, jobs.into());
}

pub(super) fn count_finished_job(state: &mut ClusterState, run: RunId) {
    state.open_jobs -= 1;
    let repo = state.runs.update(&run, |run| {
        run.open_jobs -= 1;
        run.repo
    });
    state.count_open(Sign::Minus, repo.flatten(), 1);
}

impl ApplyContext<'_> {
    pub(super) fn add_job(&mut self, id: JobId, job: Job, how: JobChange) {
        self.record_change(job.to_change(id, how));
        self.state.put_job(id, job);
        self.queue_job_status(id);
    }

    /// Moves an unfinished job to another state, except `Placed`. Does not update the jobs that need it: see
    /// [`ApplyContext::settle`].
    pub(super) fn move_job(&mut self, id: JobId, to: JobState) {
        let now = self.state.now;
        let Some(was) = self.state.jobs.update(&id, |job| {
            let was = job.clone();
            job.state = to;
            match to {
                JobState::Queued => job.queued_at = now,
                JobState::Finished(_) => job.finished_at = now,
                _ => {}
            }
            was
        }) else {
            return;
        };
        debug_assert!(!matches!(was.state, JobState::Finished(_)), "a finished job never changes: {id}");
        match was.state {
            JobState::Queued => dequeue(self.state, &was.queue_key(id)),
            JobState::Deciding => {
                self.state.undecided.remove(&id);
            }
            JobState::Placed | JobState::Running if to != JobState::Running => vacate(self.state, id, &was),
            _ => {}
        }
        if !matches!((was.state, to), (JobState::Waiting(_), JobState::Waiting(_))) {
            let attempt = was.attempts;
            let node = was.node;
            self.record_change(ChangeSubject::Job {
                job: id,
                state: to,
                attempt,
                node,
                how: JobChange::State,
            });
        }
        match to {
            JobState::Queued => {
                self.state.queue.insert(Job { queued_at: now, ..was }.queue_key(id), ());
                self.state.count_queued(id);
                let is_of_workflow =
                    self.has(domain::Capability::RunsOnTable) && self.state.repo_of(id.run).is_some();
                if is_of_workflow && self.state.lacks_node(id) {
                    self.queue_waiting_statuses(id);
                }
            }
            JobState::Finished(outcome) => {
                count_finished_job(self.state, id.run);
                self.effects.push(Effect::JobFinished { job: id, outcome });
                self.queue_job_status(id);
                self.queue_deployment(id);
                self.state.backoffs.remove(&id);
                self.state.wait_timers.remove(&id);
                self.end_review(id);
                if let Some(of) = &was.concurrency {
                    self.leave_group(GroupMember { run: id.run, job: Some(id.index) }, of);
                }
            }
            JobState::Deciding => {
                self.state.undecided.insert(id, ());
                self.effects.push(Effect::WakeDecider);
            }
            JobState::Running => self.queue_deployment(id),
            JobState::Waiting(_) | JobState::Held | JobState::Open | JobState::Placed => {}
        }
    }
}

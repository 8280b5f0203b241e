//! Changes job states, and keeps the queue, the `held` table and the counters consistent with them.

use super::ApplyContext;
use crate::queue::Sign;
use crate::{
    ChangeSubject, ClusterState, Effect, GroupMember, Job, JobChange, JobId, JobState, QueueKey, RepoId,
    RunId, Timestamp,
};

impl Job {
    pub(crate) fn queue_key(&self, job: JobId) -> QueueKey {
        let rank = (127 - i16::from(self.priority)) as u8;
        let since = if self.waits_since.0 == Timestamp(0) {
            self.queued_at
        } else {
            self.queued_at.min(*self.waits_since)
        };
        QueueKey { rank, back: u8::from(self.attempts == 0), since, job }
    }
}

impl ClusterState {
    pub(super) fn dequeue(&mut self, key: &QueueKey) {
        self.queue.remove(key);
        self.reservations.remove(&key.job);
    }

    /// Adds new jobs to the cluster's and the repository's open job counts. The caller updates the run's
    /// count.
    pub(super) fn add_open_jobs(&mut self, repo: Option<RepoId>, jobs: u16) {
        self.open_jobs += u32::from(jobs);
        self.count_open(Sign::Plus, repo, jobs.into());
    }

    pub(super) fn count_finished_job(&mut self, run: RunId) {
        self.open_jobs -= 1;
        let repo = self.runs.update(&run, |run| {
            run.open_jobs -= 1;
            run.repo
        });
        self.count_open(Sign::Minus, repo.flatten(), 1);
    }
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
            JobState::Queued => self.state.dequeue(&was.queue_key(id)),
            JobState::Deciding => {
                self.state.undecided.remove(&id);
            }
            JobState::Placed | JobState::Running if to != JobState::Running => self.state.vacate(id, &was),
            _ => {}
        }
        if !matches!((was.state, to), (JobState::Waiting(_), JobState::Waiting(_))) {
            let (attempt, node) = (was.attempts, was.node);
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
            }
            JobState::Finished(outcome) => {
                self.state.count_finished_job(id.run);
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

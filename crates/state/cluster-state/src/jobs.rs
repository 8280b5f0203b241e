//! Looks up the jobs and attempts of a run or a node, and counts open jobs.

use domain::{Attempt, AttemptId, HeldAttempt, Job, JobId, JobState, NodeId, Resources, Run, RunId};

use crate::{ClusterState, JobView};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct JobCounts {
    /// Includes undecided jobs, and groups with unfinished members.
    pub waiting: u64,
    pub queued: u64,
    pub held: u64,
    pub placed: u64,
    pub running: u64,
}

impl JobView {
    /// Returns the job, followed by its enclosing groups from the innermost to the outermost.
    pub fn job_and_enclosing_groups(&self, id: JobId) -> impl Iterator<Item = JobId> {
        std::iter::successors(Some(id), |id| self.jobs().get(id)?.group.map(|index| JobId { index, ..*id }))
    }

    /// Returns the jobs of a run, in order.
    pub fn jobs_of(&self, run: RunId) -> impl Iterator<Item = (JobId, &Job)> {
        let jobs = self.runs().get(&run).map_or(0, |run| run.jobs);
        (0..jobs).filter_map(move |index| {
            let id = JobId { run, index };
            Some((id, self.jobs().get(&id)?))
        })
    }

    /// Returns the attempts of a job, first to last.
    pub fn attempts_of(&self, job: JobId) -> impl Iterator<Item = (&AttemptId, &Attempt)> {
        self.attempts().range(AttemptId { job, number: 0 }..=AttemptId { job, number: u16::MAX })
    }

    /// Returns the direct members of the group at index `group` in the run.
    pub fn members(&self, run: RunId, group: u16) -> impl Iterator<Item = (JobId, &Job)> {
        self.jobs_of(run).filter(move |(_, job)| job.group == Some(group))
    }
}

impl ClusterState {
    /// Returns the attempts that a node should be running. The flag is true if the attempt was cancelled or
    /// preempted and must stop.
    pub fn expected_attempts(&self, node: NodeId) -> impl Iterator<Item = (HeldAttempt, bool)> {
        self.held_jobs(node).map(|(job, record)| {
            (
                HeldAttempt { job, number: record.attempts, fence: record.fence },
                record.cancel_requested || self.preempted.contains(&job),
            )
        })
    }

    /// Returns the run, followed by the runs that have caused it by `workflow_run`, as far as they are kept.
    pub fn run_and_causes(&self, id: RunId) -> impl Iterator<Item = (RunId, &Run)> {
        let with_record = |id: RunId| Some((id, self.runs.get(&id)?));
        std::iter::successors(with_record(id), move |(_, run)| with_record(run.event.cause?))
            .take(domain::limits::MAX_WORKFLOW_RUN_DEPTH + 1)
    }

    /// Returns the jobs that are placed or running on a node.
    pub fn held_jobs(&self, node: NodeId) -> impl Iterator<Item = (JobId, &Job)> {
        let first = JobId { run: RunId(0), index: 0 };
        let last = JobId { run: RunId(u128::MAX), index: u16::MAX };
        self.held
            .range((node, first)..=(node, last))
            .filter_map(|((_, job), ())| Some((*job, self.jobs.get(job)?)))
    }

    /// Returns the resources and the number of slots that a node's jobs occupy.
    #[must_use]
    pub fn used(&self, node: NodeId) -> (Resources, u16) {
        let used = self.tally.used(node);
        let least = Resources::DEFAULT.memory_mib;
        let fair = self.nodes.get(&node).map_or(least, |node| node.capacity.fair_memory_mib());
        let memory_mib = used.memory_mib + used.fair_parts * i64::from(fair - least);
        (Resources { cpu_millis: used.cpu_millis as u32, memory_mib: memory_mib as u32 }, used.slots as u16)
    }

    /// Counts open jobs by state. Cost: O(jobs).
    #[must_use]
    pub fn job_counts(&self) -> JobCounts {
        let mut counts = JobCounts::default();
        for (_, job) in self.jobs.iter() {
            match job.state {
                JobState::Waiting(_) | JobState::Deciding | JobState::Open => counts.waiting += 1,
                JobState::Queued => counts.queued += 1,
                JobState::Held => counts.held += 1,
                JobState::Placed => counts.placed += 1,
                JobState::Running => counts.running += 1,
                JobState::Finished(_) => {}
            }
        }
        counts
    }
}

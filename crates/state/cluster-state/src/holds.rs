//! Finds out what keeps a job from being queued: its needs, its matrix, a concurrency group or an approval.

use std::collections::BTreeSet;

use domain::{
    Concurrency, Condition, GroupId, GroupMember, Job, JobForm, JobId, JobState, Outcome, RepoId, RunId,
};

use crate::ClusterState;

/// Why a job is held.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HoldReason {
    Paused,
    /// Nobody has approved the run yet.
    Approval,
    /// Another run or job holds the run's concurrency group.
    RunGroup,
    /// The job's environment requires a review.
    Review,
    /// The job's environment has a wait timer.
    WaitTimer,
    /// The job would build a snapshot that a warm-up may make needless.
    WarmUp,
    /// The job failed and waits for its next try.
    Backoff,
    /// The job's matrix has reached `max-parallel`.
    Parallel,
    /// The job waits for another job or run in its concurrency group.
    JobGroup,
}

impl HoldReason {
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Paused => "its run is paused",
            Self::Approval => "its run comes from a fork and waits for approval",
            Self::RunGroup => "its run waits for another of its concurrency group",
            Self::Review => "it waits until somebody approves it for its environment",
            Self::WaitTimer => "it waits for the timer of its environment",
            Self::WarmUp => "it waits for a warm-up of its base, which may build the same snapshot",
            Self::Backoff => "it failed and is tried again after a while",
            Self::Parallel => "as many jobs of its matrix run as max-parallel allows",
            Self::JobGroup => "it waits for another of its concurrency group",
        }
    }
}

impl ClusterState {
    /// Returns whether a job is held, and a reviewer's approval is what it needs next.
    #[must_use]
    pub fn needs_review(&self, id: JobId) -> bool {
        self.jobs.get(&id).is_some_and(|job| job.state == JobState::Held)
            && self.hold_reason(id) == Some(HoldReason::Review)
    }

    /// Returns why a job whose needs have finished is held, or None if it may start.
    #[must_use]
    pub fn hold_reason(&self, id: JobId) -> Option<HoldReason> {
        let job = self.jobs.get(&id)?;
        let run = self.runs.get(&id.run)?;
        let own = GroupMember { run: id.run, job: Some(id.index) };
        if self.paused_runs.contains(&id.run) {
            return Some(HoldReason::Paused);
        }
        if self.unapproved.contains(&id.run) {
            return Some(HoldReason::Approval);
        }
        if self.waits_in_concurrency_group(id.run) {
            return Some(HoldReason::RunGroup);
        }
        if self.waits_for_review(id, job, run) {
            return Some(HoldReason::Review);
        }
        if self.backoffs.contains(&id) {
            return Some(match job.attempts {
                0 if self.snapshot_builders.contains(&id.run) => HoldReason::WarmUp,
                0 => HoldReason::WaitTimer,
                _ => HoldReason::Backoff,
            });
        }
        if self.is_matrix_full(id, job) {
            return Some(HoldReason::Parallel);
        }
        // A job that has not joined its group yet is not held by it.
        let waits = |group: &domain::GroupId| {
            self.groups.get(group).is_some_and(|group| group.waiting.contains(&own))
        };
        job.concurrency
            .as_deref()
            .is_some_and(|of| waits(&self.group_id(id.run, of)))
            .then_some(HoldReason::JobGroup)
    }

    /// Returns whether the job's matrix has reached `max-parallel`.
    fn is_matrix_full(&self, id: JobId, job: &Job) -> bool {
        !self.blocking_matrix_members(id, job).is_empty()
    }

    /// Returns the other active members of the job's matrix if they have reached `max-parallel`. Otherwise
    /// returns an empty list.
    pub fn blocking_matrix_members(&self, id: JobId, job: &Job) -> Vec<JobId> {
        let Some(group) = job.group else { return Vec::new() };
        let of = self.jobs.get(&JobId { index: group, ..id }).map(|group| group.form);
        let Some(JobForm::Group { max_parallel: max @ 1.., .. }) = of else { return Vec::new() };
        let active = |job: &Job| {
            matches!(job.state, JobState::Queued | JobState::Placed | JobState::Running | JobState::Open)
        };
        let others = self.members(id.run, group).filter(|(other, job)| *other != id && active(job));
        let others: Vec<_> = others.map(|(other, _)| other).collect();
        if others.len() >= usize::from(max) { others } else { Vec::new() }
    }

    /// Returns whether a job still runs after its run is cancelled. True for undecided jobs and those with `survives_cancel`,
    /// and for jobs inside such a group.
    pub fn runs_after_cancel(&self, id: JobId) -> bool {
        self.job_and_enclosing_groups(id).any(|id| {
            self.jobs.get(&id).is_some_and(|job| job.survives_cancel || job.form == JobForm::Undecided)
        })
    }

    /// Returns why a run has needed approval as a whole.
    #[must_use]
    pub fn approval_cause(&self, id: RunId) -> Option<domain::ApprovalCause> {
        if self.only_asks_for_approval(id) {
            return Some(domain::ApprovalCause::DroppedWorkflow);
        }

        let run = self.runs.get(&id)?;
        let repo = run.repo.and_then(|repo| self.repos.get(&repo));
        run.event.approval_cause(repo.is_some_and(|repo| crate::options::APPROVE_FORKS.get(repo)))
    }

    /// Returns whether the run stands for a workflow that its pull request drops.
    #[must_use]
    pub fn only_asks_for_approval(&self, run: RunId) -> bool {
        self.jobs.get(&JobId { run, index: 0 }).is_some_and(|job| job.condition == Condition::Approval)
    }

    /// Returns whether a run or one of its jobs cannot go on without an approval.
    #[must_use]
    pub fn needs_approval(&self, run: RunId) -> bool {
        self.unapproved.contains(&run) || self.jobs_needing_review(run).next().is_some()
    }

    pub fn jobs_needing_review(&self, id: RunId) -> impl Iterator<Item = JobId> {
        let run = self.runs.get(&id);
        let needs_review = move |(id, job): &(JobId, &Job)| {
            matches!(job.state, JobState::Waiting(_) | JobState::Held)
                && run.is_some_and(|run| self.waits_for_review(*id, job, run))
        };
        self.jobs_of(id).filter(needs_review).map(|(id, _)| id)
    }

    /// Returns the key of a run's concurrency group in the `groups` table.
    pub fn group_id(&self, run: RunId, of: &Concurrency) -> GroupId {
        let record = self.runs.get(&run);
        let name = of.group.to_lowercase();
        // A trial has groups of its own, so that it neither cancels nor delays a real run.
        let is_trial = record.is_some_and(|run| run.event.is_trial());
        let name = if is_trial { format!("trial {run} {name}") } else { name };
        let id: GroupId = (record.and_then(|run| run.repo).unwrap_or(RepoId(0)), name.into());
        // A run in shadow that has joined a real group under release 0.4 must also leave that one.
        let has_joined = |group: &domain::ConcurrencyGroup| {
            group.holder.run == run || group.waiting.iter().any(|member| member.run == run)
        };
        if record.is_some_and(|run| self.isolates_shadow(&run.event))
            && !self.groups.get(&id).is_some_and(has_joined)
        {
            // The names of real groups are in lower case, so none has this prefix.
            return (id.0, format!("Shadow {}", id.1).into());
        }
        id
    }

    /// Returns whether another run or job holds this run's concurrency group.
    pub fn waits_in_concurrency_group(&self, run: RunId) -> bool {
        let of = self.runs.get(&run).and_then(|run| run.concurrency.as_deref());
        let group = of.and_then(|of| self.groups.get(&self.group_id(run, of)));
        group.is_some_and(|group| group.holder != GroupMember { run, job: None })
    }

    /// Counts a job's unmet dependencies: the unfinished jobs it needs, plus one if its group has not opened
    /// yet.
    pub fn count_unmet_needs(&self, id: JobId, job: &Job) -> u16 {
        let of = |index: u16| self.jobs.get(&JobId { index, ..id });
        let needs = job.needs.iter().filter(|need| of(**need).is_some_and(|job| job.outcome().is_none()));
        let opens = |group: &Job| group.state == JobState::Open || group.outcome().is_some();
        let group = job.group.and_then(of).is_some_and(|group| !opens(group));
        needs.count() as u16 + u16::from(group)
    }

    /// Returns whether the job's condition is true, given the outcomes of its direct and indirect
    /// dependencies.
    pub fn condition_holds(&self, id: JobId, job: &Job) -> bool {
        is_condition_met(
            job.condition,
            self.ancestors(id.run, job).into_iter().filter_map(|id| self.jobs.get(&id)?.result()),
        )
    }

    /// Returns all jobs that a job or one of its groups needs, directly or not.
    pub(crate) fn needed_jobs(&self, id: JobId) -> BTreeSet<JobId> {
        let enclosing = self.job_and_enclosing_groups(id).filter_map(|id| self.jobs.get(&id));
        enclosing.flat_map(|job| self.ancestors(id.run, job)).collect()
    }

    fn ancestors(&self, run: RunId, job: &Job) -> BTreeSet<JobId> {
        let mut found = BTreeSet::new();
        let mut open = job.needs.to_vec();
        while let Some(index) = open.pop() {
            let id = JobId { run, index };
            if found.insert(id)
                && let Some(needed) = self.jobs.get(&id)
            {
                open.extend_from_slice(&needed.needs);
            }
        }
        found
    }
}

/// Evaluates a condition against the outcomes of a job's ancestors. Like GitHub's status functions, this
/// considers indirect dependencies too.
pub fn is_condition_met(condition: Condition, mut ancestors: impl Iterator<Item = Outcome>) -> bool {
    match condition {
        Condition::Always | Condition::Approval => true,
        Condition::Never => false,
        Condition::Success => ancestors.all(|outcome| outcome == Outcome::Succeeded),
        Condition::Failure => ancestors.any(Outcome::is_failure),
    }
}

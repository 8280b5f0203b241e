//! Decides whether a run can run again, and which of its jobs would.

use std::collections::BTreeSet;

use domain::{
    ALL_WORKFLOWS, Capability, Job, JobForm, JobId, Outcome, Refusal, RepoId, Run, RunId, RunPurpose,
    not_found, wrong_state,
};
use serde::{Deserialize, Serialize};

use crate::ClusterState;

const CONFLICT: &str = "without jobs (resolve the pull request's conflicts, and push again)";

/// Selects the jobs to rerun. Jobs that depend on them are rerun too.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RerunScope {
    /// Jobs that failed, timed out, were lost or were cancelled.
    Failed,
    /// The job with this index. For a group, all its members.
    Job(u16),
}

/// What becomes of a job in the new run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RerunAction {
    Reused,
    /// Starts from the beginning. A job that was undecided is decided again.
    Fresh,
    /// A group that keeps its members, some of which run again.
    Reopened,
    /// Left out of the new run, because its enclosing job is decided again and then gets new members.
    Dropped,
}

impl ClusterState {
    /// Returns the jobs that a partial rerun would run again, subject to their conditions. Omits groups.
    /// Fails with the same refusals as `StartRerun`.
    pub fn jobs_to_rerun(&self, run: RunId, scope: RerunScope) -> Result<Vec<JobId>, Refusal> {
        if let Some(job) = self.implied_rollback(run, scope) {
            return Ok(self.plan_rollback(job, "")?.jobs);
        }
        let (run, scope) = self.on_newest_run(run, scope)?;
        Ok(self.jobs_run_again(run, &self.plan_rerun(run, scope)?))
    }

    pub(crate) fn jobs_run_again(&self, run: RunId, actions: &[RerunAction]) -> Vec<JobId> {
        let again = self.jobs_of(run).zip(actions).filter(|((_, job), action)| {
            **action != RerunAction::Reused && !matches!(job.form, JobForm::Group { .. })
        });
        again.map(|((id, _), _)| id).collect()
    }

    /// Returns what the rerun does with each job, in the order of the jobs' indices.
    pub fn plan_rerun(&self, run: RunId, scope: RerunScope) -> Result<Vec<RerunAction>, Refusal> {
        if self.check_rerunnable(run)?.repo.is_some_and(|repo| !self.repos.contains(&repo)) {
            return Err(wrong_state(format!("run {run}"), "of a removed repository", "a partial rerun"));
        }
        let chosen = match scope {
            RerunScope::Failed => self.failed_jobs(run)?,
            RerunScope::Job(index) => BTreeSet::from([self.check_startable(JobId { run, index })?]),
        };
        let actions = self.rerun_actions(run, chosen);

        let renews_input = |((id, _), action): ((JobId, &Job), &RerunAction)| {
            *action == RerunAction::Fresh && self.reused.contains(&id)
        };
        if self.rollback_of(run).is_some() && self.jobs_of(run).zip(&actions).any(renews_input) {
            let wanted = "running a job that it has reused; rerun that job in its own run";
            return Err(wrong_state(format!("run {run}"), "a rollback", wanted));
        }
        Ok(actions)
    }

    /// Like [`Self::plan_rerun`], for these jobs and all that depend on them.
    pub(crate) fn rerun_actions(&self, run: RunId, mut fresh: BTreeSet<u16>) -> Vec<RerunAction> {
        let jobs: Vec<_> = self.jobs_of(run).collect();
        let mut changing = BTreeSet::new();
        loop {
            let known = fresh.len() + changing.len();
            for (id, job) in &jobs {
                if fresh.contains(&id.index)
                    || job.needs.iter().any(|need| changing.contains(need))
                    || job.group.is_some_and(|group| fresh.contains(&group))
                {
                    fresh.insert(id.index);
                    changing.extend(self.job_and_enclosing_groups(*id).map(|id| id.index));
                }
            }
            if fresh.len() + changing.len() == known {
                break;
            }
        }
        let is_decided_again = |id: JobId| fresh.contains(&id.index) && self.once_undecided.contains(&id);
        let action = |id: JobId| match (fresh.contains(&id.index), changing.contains(&id.index)) {
            (true, _) if self.job_and_enclosing_groups(id).skip(1).any(is_decided_again) => {
                RerunAction::Dropped
            }
            (true, _) => RerunAction::Fresh,
            (false, true) => RerunAction::Reopened,
            (false, false) => RerunAction::Reused,
        };
        jobs.iter().map(|(id, _)| action(*id)).collect()
    }

    /// Returns the jobs that neither succeeded nor were skipped. Includes a group only if none of its members
    /// is included. Fails if there are no such jobs.
    fn failed_jobs(&self, run: RunId) -> Result<BTreeSet<u16>, Refusal> {
        let is_bad = |job: &Job| !matches!(job.outcome(), Some(Outcome::Succeeded | Outcome::Skipped));
        let bad = || self.jobs_of(run).filter(|(_, job)| is_bad(job));
        let explained: BTreeSet<_> = bad().filter_map(|(_, job)| job.group).collect();
        let failed = &bad().map(|(id, _)| id.index).collect::<BTreeSet<_>>() - &explained;
        if failed.is_empty() {
            return Err(wrong_state(
                format!("run {run}"),
                "finished and has no failed jobs",
                "this rerun; rerun all jobs or one",
            ));
        }
        Ok(failed)
    }

    /// Returns the job's index. Fails if the rerun would skip the job because of its condition or an
    /// enclosing group's condition.
    fn check_startable(&self, id: JobId) -> Result<u16, Refusal> {
        let job = self.jobs.get(&id).ok_or_else(|| not_found("job", id))?;
        let may_start = |id| {
            self.jobs
                .get(&id)
                .is_some_and(|job| job.form == JobForm::Undecided || self.condition_holds(id, job))
        };
        if self.job_and_enclosing_groups(id).all(may_start) {
            return Ok(id.index);
        }
        let state = "ruled out by its `if`, or by the outcome of the jobs that it needs";
        Err(wrong_state(format!("job {:?}", job.key), state, "running it again alone"))
    }

    /// Returns the run's record. Fails if the run is unfinished, has no jobs, or belongs to a removed
    /// repository.
    pub fn check_rerunnable(&self, id: RunId) -> Result<&Run, Refusal> {
        let run = self.runs.get(&id).ok_or_else(|| not_found("run", id))?;
        if run.jobs == 0 {
            let state =
                if run.event.has_conflict() { CONFLICT } else { "without jobs (rerun the whole run)" };
            return Err(wrong_state(format!("run {id}"), state, "running it again"));
        }
        self.check_repeatable(id, run)
    }

    /// Like [`Self::check_rerunnable`], for a rerun that reads the workflow again, and so needs no jobs.
    pub fn check_rereadable(&self, id: RunId) -> Result<(RepoId, &Run), Refusal> {
        let run = self.runs.get(&id).ok_or_else(|| not_found("run", id))?;
        let refuse = |state| wrong_state(format!("run {id}"), state, "running it again");
        if run.event.has_conflict() {
            return Err(refuse(CONFLICT));
        }

        let was_read = run.event.verified.as_ref().is_some_and(|facts| !facts.workflow_commit.is_empty());
        let repo = run.repo.filter(|_| was_read && *run.path != *ALL_WORKFLOWS);
        let repo = repo.ok_or_else(|| refuse("without jobs, and its commit was never read (push again)"))?;
        Ok((repo, self.check_repeatable(id, run)?))
    }

    fn check_repeatable<'a>(&self, id: RunId, run: &'a Run) -> Result<&'a Run, Refusal> {
        if run.outcome.is_none() {
            return Err(wrong_state(format!("run {id}"), "not finished", "running it again"));
        }
        let side_run = match self.purpose(id) {
            RunPurpose::Snapshot(_) => Some("the build of a snapshot (rerun its job with --fresh)"),
            RunPurpose::Rebuild(_) => Some("a rebuild (use `troupe rebuild` again)"),
            RunPurpose::WarmUp(_) => Some("a warm-up"),
            RunPurpose::Build | RunPurpose::Trial | RunPurpose::Shadow | RunPurpose::Rollback => None,
        };
        if let Some(state) = side_run {
            return Err(wrong_state(format!("run {id}"), state, "running it again"));
        }
        if self.release.has(Capability::RepoReplacement)
            && run.repo.is_some_and(|repo| !self.repos.contains(&repo))
        {
            let state = "of a repository that was removed, or replaced by another source";
            return Err(wrong_state(format!("run {id}"), state, "running it again"));
        }
        self.check_active(run.repo, "a rerun")?;
        if !run.event.is_trial() && run.repo.is_some_and(|repo| self.is_workflow_disabled(repo, &run.path)) {
            let state = "disabled (`troupe workflow enable` switches it on)";
            return Err(wrong_state(format!("workflow {}", run.path), state, "a rerun"));
        }
        Ok(run)
    }
}

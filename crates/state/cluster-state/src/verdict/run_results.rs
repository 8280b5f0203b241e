//! Reduces a run to what it adds to its commit's verdict.

use std::sync::Arc;

use domain::replay::OldRule;
use domain::{
    Capability, Condition, Event, EventKind, Job, JobForm, JobId, JobResult, Outcome, Repo, RepoId, Run,
    RunId, RunResult, StatusResult,
};

use super::names::{hash_name, hash_text, status_name};
use crate::ClusterState;
use crate::ownership::owned_records;

/// The run that a result comes from. It may have left the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ResultRun {
    pub id: RunId,
    pub number: u64,
    pub outcome: Option<Outcome>,
    /// Whether the run was deleted or has expired. An archived run is not gone.
    pub is_gone: bool,
}

fn is_bad(job: &Job) -> bool {
    job.result().is_some_and(|outcome| !matches!(outcome, Outcome::Succeeded | Outcome::Skipped))
}

impl ClusterState {
    /// Returns false once a job of the run has failed for good, or the run has ended without passing.
    #[must_use]
    pub fn can_still_succeed(&self, run: RunId) -> bool {
        match self.runs.get(&run).and_then(|run| run.outcome) {
            Some(outcome) => matches!(outcome, Outcome::Succeeded | Outcome::Skipped),
            None => self.lasting_failures(run).next().is_none(),
        }
    }

    /// Returns the jobs and groups whose failure fails their run. A job with a retry left has not finished.
    pub fn lasting_failures(&self, run: RunId) -> impl Iterator<Item = (JobId, &Job)> {
        let jobs = owned_records(&self.jobs, run).map(|(id, job)| (*id, job));
        jobs.filter(move |(id, job)| {
            job.outcome().is_some_and(Outcome::is_failure) && !self.is_failure_allowed(*id)
        })
    }

    pub(crate) fn is_failure_allowed(&self, id: JobId) -> bool {
        self.job_and_enclosing_groups(id).filter_map(|id| self.jobs.get(&id)).any(Job::excuses_failure)
    }

    /// Returns the results of a commit's runs, both in the state and remembered.
    pub(super) fn results_of_commit(&self, repo: RepoId, commit: &str) -> Vec<Arc<RunResult>> {
        let stored = self.commit_record(repo, commit).into_iter().flat_map(|record| &record.results);
        // An overlay shows archived runs again.
        let absent = stored.filter(|result| !self.runs.contains(&result.id)).cloned();
        let present = self.runs_reporting_on(Some(repo), commit).filter_map(|(id, _)| self.run_result(id));
        present.map(Arc::new).chain(absent).collect()
    }

    pub(super) fn run_of_result(&self, result: &RunResult) -> ResultRun {
        let is_archived = result.segment.is_some_and(|segment| self.history.contains(&segment));
        let is_gone = !is_archived && !self.runs.contains(&result.id);
        ResultRun { id: result.id, number: result.number, outcome: result.outcome, is_gone }
    }

    /// Returns the commit that a run reports on, with its repository.
    #[must_use]
    pub fn reported_commit(&self, id: RunId) -> Option<(RepoId, &str)> {
        let run = self.runs.get(&id)?;
        let repo = run.repo.filter(|repo| self.repos.contains(repo))?;
        let commit = run.event.status_commit();
        (!commit.is_empty() && self.purpose(id).reports_result()).then_some((repo, commit))
    }

    /// Returns None if the run reports on no commit.
    pub(super) fn run_result(&self, id: RunId) -> Option<RunResult> {
        let repo = self.repos.get(&self.reported_commit(id)?.0)?;
        let run = self.runs.get(&id)?;
        Some(RunResult {
            id,
            number: run.number,
            delivery: run.delivery,
            is_rerun: run.rerun_of.is_some(),
            first: self.first_run_id(id),
            github_run_number: self.github_run_number(id, run).unwrap_or(run.workflow_run_number()),
            github_run_attempt: self.github_run_attempt(id),
            path: Arc::clone(&run.path),
            name: Arc::clone(if run.name.is_empty() { &run.path } else { &run.name }),
            event: run.event.kind,
            git_ref: run.event.git_ref.as_str().into(),
            request: hash_text(&self.request_of_event(run.repo?, &run.event)),
            built: hash_text(run.event.ref_and_commit().1),
            counts_for_ref: run.event.counts_for_ref(),
            has_conflict: run.event.has_conflict(),
            has_error: run.error.is_some(),
            outcome: run.outcome,
            is_failing: self.failing_runs.contains(&id)
                || run.outcome.is_none()
                    && !self.run_follows(id, OldRule::LateFailures)
                    && self.is_excused_on_ref(id),
            is_declined: (run.event.is_among_many_tags() || self.is_held_review(id, run))
                && run.outcome == Some(Outcome::Cancelled)
                && run.rerun_of.is_none()
                && !self.approved.contains(&id),
            segment: None,
            jobs: self.job_results(repo, id, run),
        })
    }

    fn is_held_review(&self, id: RunId, run: &Run) -> bool {
        self.release.has(Capability::DroppedWorkflows)
            && run.event.kind.is_review()
            && self.approval_cause(id).is_some()
    }

    /// Returns the ref of the run that an event follows, also if that run was deleted.
    fn ref_of_cause(&self, repo: RepoId, event: &Event) -> Option<&str> {
        let cause = event.cause?;
        if let Some(run) = self.runs.get(&cause) {
            return Some(&run.event.git_ref);
        }
        let stored = &self.commit_record(repo, &event.before)?.results;
        stored.iter().find(|result| result.id == cause).map(|result| &*result.git_ref)
    }

    fn request_of_event(&self, repo: RepoId, event: &Event) -> String {
        let field = |path: &str| {
            let payload = serde_json::from_str::<serde_json::Value>(&event.payload).unwrap_or_default();
            payload.pointer(path).map(ToString::to_string).unwrap_or_default()
        };
        match event.kind {
            EventKind::WorkflowDispatch => field("/inputs"),
            EventKind::RepositoryDispatch => field("/action"),
            EventKind::Schedule => field("/schedule"),
            // The title is the environment.
            EventKind::Deployment | EventKind::DeploymentStatus => event.title.clone(),
            // The title is the name of the workflow that the run follows. Once that run is forgotten, its ref is unknown.
            EventKind::WorkflowRun => {
                let cause = event
                    .cause
                    .map(|id| self.ref_of_cause(repo, event).map_or(id.to_string(), str::to_owned));
                format!("{} {}", event.title, cause.unwrap_or_default())
            }
            _ => String::new(),
        }
    }

    fn job_results(&self, repo: &Repo, id: RunId, run: &Run) -> Vec<JobResult> {
        let has_bad_job = self.jobs_of(id).any(|(_, job)| is_bad(job));
        let bad_needs_of = |(id, _): (JobId, &Job)| if has_bad_job { self.bad_needs(id) } else { Vec::new() };
        let bad_needs = Vec::from_iter(self.jobs_of(id).map(bad_needs_of));
        let is_first_cause = |index: &u16| bad_needs.get(usize::from(*index)).is_some_and(Vec::is_empty);
        let results = self.jobs_of(id).zip(&bad_needs).map(|((id, job), needs)| {
            let result = self.result_of_job(id, job, !needs.is_empty());
            let causes = needs.iter().map(|need| need.index).filter(is_first_cause);
            JobResult {
                key: hash_text(&job.key),
                status: hash_name(&status_name(repo, run, Some(&*job.key))),
                group: job.group,
                result,
                outcome: job.result(),
                is_group: matches!(job.form, JobForm::Group { .. }),
                is_reused: self.reused.contains(&id),
                needs_unserved_job: self.needs_unserved_job(id),
                causes: if result.is_none_or(StatusResult::passes) {
                    Box::default()
                } else {
                    causes.collect()
                },
            }
        });
        results.collect()
    }

    /// Returns None for a group that has opened.
    fn result_of_job(&self, id: JobId, job: &Job, follows_bad_job: bool) -> Option<StatusResult> {
        let mut enclosing = self.job_and_enclosing_groups(id).filter_map(|id| self.jobs.get(&id));
        if enclosing.any(|job| job.condition == Condition::Never) {
            return Some(StatusResult::Skipped);
        }
        Some(match job.outcome() {
            Some(Outcome::Skipped) if self.unserved_jobs.contains(&id) => StatusResult::Unserved,
            Some(Outcome::Skipped) if follows_bad_job => StatusResult::Blocked,
            Some(Outcome::Skipped) => StatusResult::Skipped,
            _ if matches!(job.form, JobForm::Group { .. }) && self.has_member_like(id, job) => return None,
            None => StatusResult::Unfinished,
            Some(Outcome::Succeeded) => StatusResult::Succeeded,
            Some(outcome) if outcome.is_failure() && self.is_failure_allowed(id) => StatusResult::Succeeded,
            Some(Outcome::Cancelled) => StatusResult::Cancelled,
            Some(Outcome::Lost) => StatusResult::Lost,
            Some(Outcome::Failed | Outcome::TimedOut) => StatusResult::Failed,
        })
    }

    fn needs_unserved_job(&self, id: JobId) -> bool {
        let mut enclosing = self.job_and_enclosing_groups(id).filter_map(|id| self.jobs.get(&id));
        if self.count_unserved_jobs(id.run) == 0 || enclosing.any(|job| job.condition == Condition::Never) {
            return false;
        }
        let needed = self.needed_jobs(id);
        let mut with_groups = self.unserved_jobs_of(id.run).flat_map(|id| self.job_and_enclosing_groups(id));
        with_groups.any(|id| needed.contains(&id))
    }

    fn unserved_jobs_of(&self, run: RunId) -> impl Iterator<Item = JobId> {
        self.unserved_jobs.range(JobId { run, index: 0 }..=JobId { run, index: u16::MAX }).map(|(id, ())| *id)
    }

    /// Returns whether a member accounts for the group's outcome. None does if the group failed before it opened.
    fn has_member_like(&self, id: JobId, group: &Job) -> bool {
        self.members(id.run, id.index).any(|(_, member)| member.result() == group.outcome())
    }

    /// Returns the jobs that this one has waited for, and that have not succeeded.
    fn bad_needs(&self, id: JobId) -> Vec<JobId> {
        let is_bad_id = |id: &JobId| self.jobs.get(id).is_some_and(is_bad);
        // The members of a group that fails before it opens are skipped.
        let is_skipped = self.jobs.get(&id).is_some_and(|job| job.outcome() == Some(Outcome::Skipped));
        let has_failed_unopened = |group: &JobId| {
            is_skipped
                && self.jobs.get(group).is_some_and(|job| is_bad(job) && !self.has_member_like(*group, job))
        };
        let groups = self.job_and_enclosing_groups(id).skip(1).filter(has_failed_unopened);
        self.needed_jobs(id).into_iter().filter(is_bad_id).chain(groups).collect()
    }

    /// Counts the jobs of a run that were skipped because no node has their labels.
    #[must_use]
    pub fn count_unserved_jobs(&self, run: RunId) -> usize {
        self.unserved_jobs_of(run).count()
    }
}

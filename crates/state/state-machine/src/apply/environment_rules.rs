//! Enforces environment rules: fails jobs whose ref is not allowed, and holds jobs for the wait timer.

use cluster_state::ClusterState;
use domain::replay::OldRule;
use domain::{Environment, Job, JobId, JobState, RepoId, Run, full_refs};

use super::ApplyContext;
use crate::Effect;

fn wait_millis(state: &ClusterState, job: &Job, run: &Run) -> u64 {
    state.environment_of(job, run).map_or(0, |environment| u64::from(*environment.wait_seconds) * 1000)
}

impl ApplyContext<'_> {
    /// Fails the job if its environment does not allow the run's ref. Returns whether it did.
    pub(super) fn fail_unless_ref_is_listed(&mut self, id: JobId) -> bool {
        let Some((job, run)) = self.state.jobs.get(&id).zip(self.state.runs.get(&id.run)) else {
            return false;
        };
        let Some(environment) = self.state.environment_of(job, run) else { return false };
        if job.outcome().is_some() || run.event.matches_refs(&environment.refs) {
            return false;
        }
        let user = match run.event.ref_and_commit().0 {
            _ if run.event.is_trial() => "a trial",
            "" => "a run without a ref",
            name => name,
        };
        let name = &environment.name;
        let refs = full_refs(&environment.refs);
        let reason = format!("{user} may not use the environment {name:?}, which lists only {refs}");
        self.refuse_job(id, &reason);
        true
    }

    /// Fails a job whose environment has lost its name, because that may have been one with rules.
    /// Returns whether the job has failed.
    pub(super) fn fail_if_environment_is_empty(&mut self, id: JobId) -> bool {
        let job =
            self.state.jobs.get(&id).filter(|job| *job.has_empty_environment && job.outcome().is_none());
        let Some((job, repo)) = job.zip(self.state.repo_of(id.run)) else { return false };
        if !self.state.environments_of(repo).any(Environment::has_rules) {
            return false;
        }

        let remedy = "if no environment is meant, end the expression with `|| ''`";
        if self.state.repo_follows(repo, OldRule::EmptyEnvironments) {
            let warning = format!(
                "job {} ran without rules, because the name of its environment is empty; {remedy}",
                job.key
            );
            self.add_warning(id.run, &warning);
            return false;
        }
        self.refuse_job(
            id,
            &format!("the name of its environment is empty, so no rules would apply; {remedy}"),
        );
        true
    }

    /// Fails the repository's queued and held jobs whose environment no longer allows their ref.
    pub(super) fn fail_jobs_with_unlisted_ref(&mut self, repo: RepoId) {
        let open = self.state.runs.iter().filter(|(_, run)| run.repo == Some(repo) && run.outcome.is_none());
        let jobs = open.flat_map(|(run, _)| self.state.jobs_of(*run));
        let ready = jobs.filter(|(_, job)| matches!(job.state, JobState::Queued | JobState::Held));
        for id in Vec::from_iter(ready.map(|(id, _)| id)) {
            if self.fail_unless_ref_is_listed(id) {
                self.runs_to_settle.push(id.run);
            }
        }
    }

    /// Shortens running wait timers that exceed their environment's current setting.
    pub(super) fn shorten_wait_timers(&mut self) {
        for id in Vec::from_iter(self.state.wait_timers.iter().map(|(id, ())| *id)) {
            let Some((job, run)) = self.state.jobs.get(&id).zip(self.state.runs.get(&id.run)) else {
                continue;
            };
            let latest = self.state.now.plus_millis(wait_millis(self.state, job, run));
            if job.attempts > 0 || self.state.backoffs.get(&id).is_none_or(|until| *until <= latest) {
                continue;
            }
            if latest == self.state.now {
                self.state.backoffs.remove(&id);
                self.runs_to_settle.push(id.run);
            } else {
                self.state.backoffs.insert(id, latest);
                self.effects.push(Effect::WakeClock);
            }
        }
    }

    /// Starts the environment's wait timer, once, before a job's first attempt. As on GitHub, the timer also
    /// runs while the job waits for a review.
    pub(super) fn start_wait_timer(&mut self, id: JobId) {
        let Some((job, run)) = self.state.jobs.get(&id).zip(self.state.runs.get(&id.run)) else { return };
        let millis = wait_millis(self.state, job, run);
        if millis == 0 || job.attempts > 0 || job.outcome().is_some() || self.state.wait_timers.contains(&id)
        {
            return;
        }
        self.state.wait_timers.insert(id, ());
        self.state.backoffs.insert(id, self.state.now.plus_millis(millis));
        self.effects.push(Effect::WakeClock);
    }
}

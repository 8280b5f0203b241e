//! Looks up environments, and whether a job may use its environment yet.

use std::sync::Arc;

use domain::planted_bugs::{Rule, is_lifted};
use domain::{
    Capability, Environment, Job, JobForm, JobId, JobState, Outcome, RepoId, Review, Run, RunId, shared_str,
};

use crate::ClusterState;

/// Every release has written this into the reason of a rejected deployment, and has stored no other sign of it.
pub const REJECTION_WORDS: &str = "did not approve it for the environment";

/// Returns an environment's key in the `environments` table. Names are case-insensitive.
pub fn environment_key(repo: RepoId, name: &str) -> (RepoId, Arc<str>) {
    (repo, name.to_lowercase().into())
}

fn visible_text(name: &str) -> String {
    let is_invisible = |c: char| {
        c.is_whitespace()
            || c.is_control()
            || matches!(c, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}')
    };
    name.replace(is_invisible, "").to_lowercase()
}

impl ClusterState {
    /// Returns the job's review, unless the job still waits for it.
    #[must_use]
    pub fn approval_of(&self, job: JobId) -> Option<&Review> {
        self.reviews.get(&job).filter(|review| !review.is_open())
    }

    /// Returns whether a reviewer has rejected a job for its environment, or all failed members of a group.
    #[must_use]
    pub fn is_rejected_job(&self, id: JobId) -> bool {
        match self.jobs.get(&id).filter(|job| job.outcome() == Some(Outcome::Failed) && job.attempts == 0) {
            Some(job) if matches!(job.form, JobForm::Group { .. }) => {
                self.has_only_rejections(id.run, Some(id.index))
            }
            Some(_) => self.reasons.get(&id).is_some_and(|reason| reason.contains(REJECTION_WORDS)),
            None => false,
        }
    }

    /// Returns whether rejections are the only reason why a run has failed or is failing.
    #[must_use]
    pub fn is_rejected_run(&self, id: RunId) -> bool {
        self.runs.get(&id).is_some_and(|run| matches!(run.outcome, None | Some(Outcome::Failed)))
            && self.has_only_rejections(id, None)
    }

    fn has_only_rejections(&self, run: RunId, group: Option<u16>) -> bool {
        let members = self.jobs_of(run).filter(|(_, job)| job.group == group);
        let mut failed = members.filter(|(_, job)| job.result().is_some_and(Outcome::is_failure)).peekable();
        failed.peek().is_some() && failed.all(|(id, _)| self.is_rejected_job(id))
    }

    /// Returns the job's environment, or None if the job names no registered environment.
    pub fn environment_of(&self, job: &Job, run: &Run) -> Option<&Environment> {
        self.environments.get(&environment_key(run.repo?, job.environment.as_deref()?))
    }

    /// Returns the registered environment from which a name differs only in spaces and invisible characters, or else
    /// the name. A job with such a name must not pass by that environment's rules.
    pub(crate) fn meant_environment(&self, repo: Option<RepoId>, name: &str) -> Arc<str> {
        let is_unknown = |repo: &RepoId| {
            self.release.has(Capability::SeparateDeployments)
                && !self.environments.contains(&environment_key(*repo, name))
        };
        let mut known = repo.filter(is_unknown).into_iter().flat_map(|repo| self.environments_of(repo));
        let meant = known.find(|one| visible_text(&one.name) == visible_text(name));
        shared_str(meant.map_or(name, |one| &one.name))
    }

    #[must_use]
    pub fn has_environment_rules(&self, repo: RepoId, name: &str) -> bool {
        self.environments.get(&environment_key(repo, name)).is_some_and(Environment::has_rules)
    }

    /// Returns a repository's environments, sorted by name.
    pub fn environments_of(&self, repo: RepoId) -> impl Iterator<Item = &Environment> {
        let all = self.environments.range((repo, shared_str(""))..);
        all.take_while(move |((of, _), _)| *of == repo).map(|(_, environment)| environment)
    }

    /// Returns whether a job lacks an approval that its environment or a restore requires.
    pub(crate) fn waits_for_review(&self, id: JobId, job: &Job, run: &Run) -> bool {
        let is_required =
            self.environment_of(job, run).is_some_and(|rule| rule.approval) || self.is_risky_repeat(id);
        match self.reviews.get(&id) {
            None => is_required,
            // A review that was asked for outlasts the rule that asked for it.
            Some(review) => {
                review.is_open()
                    && (is_required
                        || self.release.has(Capability::StrictReviews) && !is_lifted(Rule::OnlyApprovals))
            }
        }
    }

    /// Returns the environment whose secrets a job may use, or None while the job still needs a review.
    #[must_use]
    pub fn granted_environment(&self, id: JobId) -> Option<&str> {
        let job = self.jobs.get(&id)?;
        let run = self.runs.get(&id.run)?;
        // A placed job had every approval that was required when it was placed.
        let is_placed = matches!(job.state, JobState::Placed | JobState::Running);
        job.environment.as_deref().filter(|_| is_placed || !self.waits_for_review(id, job, run))
    }
}

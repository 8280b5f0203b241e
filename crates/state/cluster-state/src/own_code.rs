//! Decides who may run code of their own with what a repository's jobs get: in a shell, or as a trial.
//!
//! Nobody gets more that way than a push would give them. A service token cannot push.

use domain::replay::OldRule;
use domain::{
    Capability, IDENTITY_PERMISSION, JobId, Refusal, Repo, RepoId, Resource, Right, Run, Subject, TokenId,
};

use crate::ClusterState;
use crate::options::{DOCKER, SHELLS, TRIALS};

const ROOTFUL: &str = "allowed a Docker engine that runs as root";

fn refusal(what: String, state: &str, wanted: &str) -> Refusal {
    Refusal::WrongState { what, state: state.to_owned(), wanted: wanted.to_owned() }
}

impl ClusterState {
    /// Checks what a shell needs beyond the right `submit`.
    pub fn check_shell_right(&self, id: JobId, token: TokenId) -> Result<(), Refusal> {
        let refuse = |state, wanted| Err(refusal(format!("job {id}"), state, wanted));
        let repo = self.repo_of(id.run).and_then(|repo| self.repos.get(&repo));
        if repo.is_some_and(|repo| !SHELLS.get(repo)) {
            return refuse("in a repository whose shells are turned off", "opening one");
        }
        if self.has_approved_open_job(token, id.run) {
            return refuse("in a run with a job that you have approved", "changing that run yourself");
        }
        if self.token_allows(token, Right::Admin, Subject::Run(id.run)).is_ok() {
            return Ok(());
        }
        if let Some(why) = self.why_shell_needs_maintainer(id) {
            return refuse(why, "a shell of anybody but a maintainer");
        }
        match repo.filter(|repo| self.cannot_push(token, repo)).and_then(|repo| self.credential_of(id, repo))
        {
            Some(why) => refuse(why, "a shell of a service token without the right admin"),
            None => Ok(()),
        }
    }

    /// Checks what a trial needs beyond the right that its command names.
    pub fn check_trial_right(&self, id: RepoId, token: Option<TokenId>) -> Result<(), Refusal> {
        let Some(repo) = self.repos.get(&id) else { return Ok(()) };
        let refuse = |state, wanted| Err(refusal(format!("repository {}", repo.name), state, wanted));
        let is_limited = |token| {
            self.cannot_push(token, repo)
                && self.token_allows(token, Right::Admin, Subject::Repo(id)).is_err()
        };
        if !TRIALS.get(repo) {
            refuse("set to take no trials", "starting one")
        } else if DOCKER.get(repo) && token.is_some_and(is_limited) {
            refuse(ROOTFUL, "a trial of a service token without the right admin")
        } else {
            Ok(())
        }
    }

    fn cannot_push(&self, token: TokenId, repo: &Repo) -> bool {
        !repo.preset().follows(OldRule::PushingTokens) && self.person_of_token(token).is_none()
    }

    /// Completes "the job is ..." if it gets anything that needs the right to push.
    pub(crate) fn credential_of(&self, id: JobId, repo: &Repo) -> Option<&'static str> {
        let run = self.runs.get(&id.run)?;
        let may_write =
            self.stated_permissions(id).is_some_and(|all| all.values().any(|level| level == "write"));
        if run.event.may_use(Resource::Secrets) && !self.secrets_for(run.repo?, None).is_empty() {
            Some("allowed secrets")
        } else if may_write && run.event.may_use(Resource::WritingToken) {
            Some("allowed a token that writes")
        } else {
            (DOCKER.get(repo) && run.event.may_use(Resource::Engine)).then_some(ROOTFUL)
        }
    }

    /// Completes "the job is ..." if a shell would show secrets that the right to push does not give.
    #[must_use]
    pub fn why_shell_needs_maintainer(&self, job: JobId) -> Option<&'static str> {
        if self.jobs.get(&job)?.environment.is_some() {
            return Some("for an environment");
        }
        let asks_for_identity = if self.release.has(Capability::StatedPermissions) {
            self.stated_permissions(job).is_some_and(|stated| stated.contains_key(IDENTITY_PERMISSION))
        } else {
            crate::stated::mentions_identity(self, job)
        };
        let event = &self.runs.get(&job.run)?.event;
        if asks_for_identity && event.verified.as_ref().is_some_and(|verified| verified.is_protected) {
            return Some("allowed the identity of a protected ref");
        }
        if asks_for_identity
            && self.release.has(Capability::StatedPermissions)
            && self.is_from_other_repository(job)
        {
            return Some("allowed the identity of another repository's workflow");
        }
        // The record covers a secret that was removed since. The limits cover `github.token`, and what a restarted
        // node has added.
        let is_limited = self.jobs_with_limited_secrets.contains(&job)
            || self.gets_limited_secret(self.runs.get(&job.run)?);
        is_limited.then_some("allowed a secret that only some runs get")
    }

    /// Takes a limit to some workflows as met.
    fn gets_limited_secret(&self, run: &Run) -> bool {
        let Some(repo) = run.repo.filter(|_| run.event.may_use(Resource::Secrets)) else { return false };
        self.secrets_for(repo, None).iter().filter_map(|(_, secret)| secret.limits).any(|limits| {
            run.event.matches_refs(&limits.refs)
                && (limits.events.is_empty() || limits.events.contains(&run.event.kind))
        })
    }
}

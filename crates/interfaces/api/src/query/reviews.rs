//! Warns of what weakens a review, and of reviewers who cannot approve.

use clock::now;
use cluster_state::{Approvers, Authors};
use domain::{Environment, JobId, Principal, RepoId, Right, Subject};

use super::Queries;
use crate::dto::{describe_missing_approver, describe_unable_reviewers};

impl Queries {
    /// Returns the warnings for somebody who has just stored an environment's rules.
    pub(crate) fn environment_warnings(&self, repo: RepoId, name: &str) -> Vec<String> {
        let Some(environment) = self.environment(repo, name) else { return Vec::new() };
        let mut warnings = self.reviewer_warnings(repo, environment);
        if !environment.approval && *environment.prevent_self_review {
            warnings.push(
                "preventing self-review has no effect until the environment requires approval".to_owned(),
            );
        } else if *environment.prevent_self_review {
            warnings.extend(self.state.connections_with_other_names(repo).map(|connection| {
                format!(
                    "the people of {connection} cannot be told from those who push, so they cannot approve its jobs for a \
                     push; if they have the same names in the forge, an administrator can say so with `troupe connection \
                     add {connection} --forge-names true`"
                )
            }));
        }
        if !environment.approval {
            let waiting = self.jobs_in_review(repo, name);
            warnings.extend(waiting.iter().map(|job| format!("job {job} still waits for its approval")));
        }
        warnings
    }

    /// Says which of an environment's reviewers cannot approve, and whether that leaves jobs without an approver.
    pub(super) fn reviewer_warnings(&self, repo: RepoId, environment: &Environment) -> Vec<String> {
        if !environment.approval || !self.may_see_reviewers(Subject::Repo(repo)) {
            return Vec::new();
        }

        let approvers = self.state.approvers(repo, environment, Authors::default(), now());
        let mut warnings = Vec::from_iter(self.describe_shortage(environment, &approvers));
        warnings.extend(describe_unable_reviewers(&self.state, &approvers));
        warnings
    }

    fn describe_shortage(&self, environment: &Environment, approvers: &Approvers) -> Option<String> {
        let able = Vec::from_iter(&approvers.able);
        let has_person = able.iter().any(|one| matches!(one, Principal::Person(_)));
        let is_open_to_all = environment.reviewers.is_empty();

        match able[..] {
            [] => Some("nobody can approve its jobs now; add a reviewer who is a developer of the repository".to_owned()),
            _ if !*environment.prevent_self_review => None,
            _ if is_open_to_all && !has_person => Some(
                "nobody can approve its jobs for a push until a developer signs in, or a service token is listed as a \
                 reviewer"
                    .to_owned(),
            ),
            [only] if environment.reviewers.contains(only) => Some(format!(
                "nobody can approve what {} pushes, reruns or rolls back, because that is the only reviewer who can \
                 approve; add another",
                self.state.principal_name(only)
            )),
            [_] => Some(
                "only one person who has signed in can approve, so nobody can approve what that person pushes, reruns or \
                 rolls back; add a reviewer"
                    .to_owned(),
            ),
            _ => None,
        }
    }

    /// Says why nobody can approve a job, or None if somebody can. For a finished job, that is about the rerun or the
    /// rollback that the caller would start.
    pub fn missing_approver(&self, id: JobId, is_new_rollback: bool) -> Option<String> {
        if !self.can_see_run(id.run) {
            return None;
        }
        let approvers = if self.is_open_job(id) {
            self.state.approvers_of_job(id, now())?
        } else {
            self.state.approvers_of_repeat(id, is_new_rollback, self.viewer, now())?
        };

        let mut parts = vec![describe_missing_approver(&self.state, id, &approvers)?];
        if self.may_see_reviewers(Subject::Run(id.run)) {
            parts.extend(describe_unable_reviewers(&self.state, &approvers));
        }
        Some(parts.join("; "))
    }

    /// That a repository is public shows nobody its people.
    pub(super) fn may_see_reviewers(&self, subject: Subject) -> bool {
        self.has_right(Right::Read, subject)
    }
}

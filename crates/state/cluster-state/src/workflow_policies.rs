//! Finds the workflow policies that apply to a repository, and what they forbid.

use std::collections::BTreeMap;

use domain::{EventKind, PolicyViolation, RepoName, WorkflowPolicy, names};

use crate::JobView;

impl JobView {
    /// All of them apply.
    pub fn workflow_policies_of(&self, repo: &RepoName) -> impl Iterator<Item = (&str, &WorkflowPolicy)> {
        let all = self.workflow_policies().iter().map(|(repos, policy)| (&**repos, &**policy));
        all.filter(|(repos, _)| names::matches(repos, repo.as_str()))
    }

    /// `uses` has the actions and called workflows of other repositories, as `REPOSITORY@REF`.
    #[must_use]
    pub fn policy_violations(
        &self,
        repo: &RepoName,
        event: EventKind,
        uses: &[String],
    ) -> Vec<PolicyViolation> {
        let mut found = Vec::new();
        for (repos, policy) in self.workflow_policies_of(repo) {
            let is_allowed = policy.events.as_ref().is_none_or(|all| all.contains(&event));
            let of_event = (!is_allowed).then(|| format!("the event {}", event.as_str()));
            let all = of_event.into_iter().chain(uses.iter().filter_map(|one| policy.forbidden_action(one)));
            found.extend(all.map(|what| policy.violation(repos, &what)));
        }
        found
    }

    /// Lowers a job's permissions, which are `read` or `write`, to what the enforced policies allow.
    pub fn limit_permissions(
        &self,
        repo: &RepoName,
        permissions: &mut BTreeMap<String, String>,
    ) -> Vec<PolicyViolation> {
        let mut found = Vec::new();
        for (repos, policy) in self.workflow_policies_of(repo) {
            let Some(allowed) = &policy.permissions else { continue };
            permissions.retain(|name, level| {
                let may_write = allowed.get(name).copied();
                if may_write.is_some_and(|may_write| may_write || level == "read") {
                    return true;
                }
                found.push(policy.violation(repos, &format!("the permission `{name}: {level}`")));
                if policy.is_enforced {
                    "read".clone_into(level);
                }
                !policy.is_enforced || may_write.is_some()
            });
        }
        found
    }
}

//! Policies that limit the events, actions and permissions of the workflows of some repositories.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult, invalid, not_found};
use crate::limits::{self, MAX_WORKFLOW_POLICIES};
use crate::{
    ActionDenial, AllowedActions, Authority, EventKind, JobView, Refusal, Reply, RepoName, Right, Subject,
    names,
};

/// A part that is None limits nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct WorkflowPolicy {
    pub events: Option<Vec<EventKind>>,
    /// The repositories of actions and called workflows, as `OWNER/NAME` or `OWNER/*`.
    pub actions: Option<Vec<String>>,
    /// Whether those must be named by a commit id, or by `actions.lock`.
    pub needs_pins: bool,
    /// The permissions that a job may have, each with whether it may write.
    pub permissions: Option<BTreeMap<String, bool>>,
    /// If false, violations are only reported.
    pub is_enforced: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PolicyViolation {
    /// For the user.
    pub message: String,
    pub is_enforced: bool,
}

/// `repos` is a repository's name, or a prefix followed by `*`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutWorkflowPolicy {
    pub repos: String,
    pub policy: Arc<WorkflowPolicy>,
}

impl ApplyCommand for PutWorkflowPolicy {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Cluster)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        names::check_patterns(std::slice::from_ref(&self.repos)).map_err(|why| invalid("repos", why))?;
        self.policy.check()?;
        let (table, key) = (&mut context.state.workflow_policies, self.repos.as_str().into());
        if table.len() >= MAX_WORKFLOW_POLICIES && !table.contains(&key) {
            return Err(invalid(
                "repos",
                format!("there are {MAX_WORKFLOW_POLICIES} policies, which is the limit"),
            ));
        }
        table.insert(key, Arc::clone(&self.policy));
        Ok(Reply::Done)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveWorkflowPolicy {
    pub repos: String,
}

impl ApplyCommand for RemoveWorkflowPolicy {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Cluster)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let removed = context.state.workflow_policies.remove(&self.repos.as_str().into());
        removed.map(|_| Reply::Done).ok_or_else(|| not_found("policy", &self.repos))
    }
}

impl WorkflowPolicy {
    fn check(&self) -> Result<(), Refusal> {
        let actions = self.actions.as_deref().unwrap_or_default();
        limits::check_list(actions).map_err(|why| invalid("actions", why))?;
        match AllowedActions::malformed_pattern(actions) {
            Some(wrong) => {
                Err(invalid("actions", format!("expected OWNER/NAME or OWNER/*, found {wrong:.80?}")))
            }
            None => Ok(()),
        }
    }

    /// Returns an enforced policy that allows only what both allow.
    fn intersect(&self, other: &Self) -> Self {
        fn both<T: Clone>(one: &Option<T>, other: &Option<T>, common: impl Fn(&T, &T) -> T) -> Option<T> {
            one.as_ref()
                .zip(other.as_ref())
                .map(|(one, other)| common(one, other))
                .or_else(|| one.clone())
                .or_else(|| other.clone())
        }
        let covered = |patterns: &[String], by: &[String]| {
            let allowed = AllowedActions { repositories: Some(by), needs_pins: false };
            Vec::from_iter(patterns.iter().filter(|pattern| allowed.check(pattern, "").is_ok()).cloned())
        };
        Self {
            events: both(&self.events, &other.events, |one, other| {
                one.iter().filter(|event| other.contains(event)).copied().collect()
            }),
            actions: both(&self.actions, &other.actions, |one, other| {
                Vec::from_iter(BTreeSet::from_iter([covered(one, other), covered(other, one)].concat()))
            }),
            needs_pins: self.needs_pins || other.needs_pins,
            permissions: both(&self.permissions, &other.permissions, |one, other| {
                let lower = |(name, may_write): (&String, &bool)| {
                    Some((name.clone(), *other.get(name)? && *may_write))
                };
                one.iter().filter_map(lower).collect()
            }),
            is_enforced: true,
        }
    }

    /// Completes "the policy does not allow ..." for `REPOSITORY@REF`.
    fn forbidden_action(&self, uses: &str) -> Option<String> {
        let (repository, git_ref) = uses.rsplit_once('@')?;
        let allowed = AllowedActions { repositories: self.actions.as_deref(), needs_pins: self.needs_pins };
        Some(match allowed.check(repository, git_ref).err()? {
            ActionDenial::NotPinned => format!("{uses}; name a commit, or list it in actions.lock"),
            ActionDenial::NotListed => repository.to_owned(),
            ActionDenial::NeitherListedNorPinned => {
                format!("{repository}, nor a ref such as {git_ref} that is not pinned")
            }
        })
    }

    fn violation(&self, repos: &str, what: &str) -> PolicyViolation {
        let verb = if self.is_enforced { "does not allow" } else { "only reports, but would not allow" };
        PolicyViolation {
            message: format!("the policy for {repos} {verb} {what}"),
            is_enforced: self.is_enforced,
        }
    }
}

impl ApplyContext<'_> {
    pub(super) fn enforced_policies_of(&self, repo: &RepoName) -> Vec<WorkflowPolicy> {
        let all = self.state.workflow_policies_of(repo).map(|(_, policy)| policy);
        all.filter(|policy| policy.is_enforced).cloned().collect()
    }

    /// Adds the rules that a repository has left behind with its old name to its own policy. Whoever may rename or transfer
    /// it must not get rid of them that way.
    pub(super) fn keep_policies(&mut self, repo: &RepoName, earlier: Vec<WorkflowPolicy>) {
        let present = self.enforced_policies_of(repo);
        let key = Arc::<str>::from(repo.as_str());
        for policy in earlier.into_iter().filter(|policy| !present.contains(policy)) {
            let own = self.state.workflow_policies.get(&key).filter(|own| own.is_enforced);
            let kept = own.map(|own| own.intersect(&policy)).unwrap_or(policy);
            self.state.workflow_policies.insert(Arc::clone(&key), Arc::new(kept));
        }
    }
}

impl JobView {
    /// All of them apply.
    fn workflow_policies_of(&self, repo: &RepoName) -> impl Iterator<Item = (&str, &WorkflowPolicy)> {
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

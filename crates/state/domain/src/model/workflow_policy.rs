//! The rules that administrators set for workflows, and their violations.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::limits;
use crate::{ActionDenial, AllowedActions, EventKind, Refusal, invalid};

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

impl WorkflowPolicy {
    pub fn check(&self) -> Result<(), Refusal> {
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
    pub fn intersect(&self, other: &Self) -> Self {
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
    pub fn forbidden_action(&self, uses: &str) -> Option<String> {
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

    pub fn violation(&self, repos: &str, what: &str) -> PolicyViolation {
        let verb = if self.is_enforced { "does not allow" } else { "only reports, but would not allow" };
        PolicyViolation {
            message: format!("the policy for {repos} {verb} {what}"),
            is_enforced: self.is_enforced,
        }
    }
}

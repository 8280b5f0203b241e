//! The checks that the commands for secrets and variables have in common.

use std::hash::Hash;

use cluster_state::{PrefixKey, Table, ValueScope, environment_key};
use domain::limits::MAX_PREFIX_SETTINGS;
use domain::{Refusal, Right, Subject, invalid, names, not_found};

use super::ApplyContext;
use crate::Authority;

/// A prefix is not a [`Subject`], so `check_scope_right` checks the right for it.
pub(super) fn authority_over(scope: &ValueScope) -> Authority {
    Authority::Person(Right::Admin, scope.repo().map_or(Subject::Own, Subject::Repo))
}

impl ApplyContext<'_> {
    /// Refuses a prefix unless whoever asks maintains all of it.
    pub(super) fn check_scope_right(&self, scope: &ValueScope) -> Result<(), Refusal> {
        let Some(prefix) = scope.prefix() else { return Ok(()) };
        names::check_patterns(&[format!("{prefix}*")]).map_err(|why| invalid("prefix", why))?;
        if self.permissions().right_for_prefix(prefix) != Some(Right::Admin) {
            return Err(invalid("prefix", "this needs the role maintainer for the whole prefix"));
        }
        Ok(())
    }

    pub(super) fn check_scope_exists(&self, scope: &ValueScope) -> Result<(), Refusal> {
        match scope {
            ValueScope::Repo(repo) if !self.state.repos.contains(repo) => Err(not_found("repository", repo)),
            ValueScope::Environment(repo, name)
                if !self.state.environments.contains(&environment_key(*repo, name)) =>
            {
                Err(not_found("environment", name))
            }
            _ => Ok(()),
        }
    }
}

/// Refuses a name that no secret or variable can have.
pub(super) fn check_name(name: &str) -> Result<(), Refusal> {
    let is_allowed = |(place, c): (usize, char)| match c {
        'A'..='Z' | '_' => true,
        '0'..='9' => place > 0,
        _ => false,
    };
    if (1..=255).contains(&name.len()) && name.chars().enumerate().all(is_allowed) {
        return Ok(());
    }
    Err(invalid("name", "1 to 255 upper-case letters, digits and _ are allowed, not first a digit"))
}

/// Adds a record to a table of prefixes, unless all prefixes together have too many.
pub(super) fn insert_for_prefix<V: Clone + Hash>(
    table: &mut Table<PrefixKey, V>,
    key: PrefixKey,
    value: V,
) -> Result<(), Refusal> {
    if table.len() >= MAX_PREFIX_SETTINGS && !table.contains(&key) {
        let why = format!("all prefixes together have {MAX_PREFIX_SETTINGS}, which is the limit");
        return Err(invalid("name", why));
    }
    table.insert(key, value);
    Ok(())
}

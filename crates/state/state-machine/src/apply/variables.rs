//! Variables for workflows (`vars`). They are not secret.

use cluster_state::{ClusterState, ValueScope, key_in_environment, prefix_key};
use domain::{Refusal, Reply, invalid, limits, not_found, shared_str};
use serde::{Deserialize, Serialize};

use super::value_scopes::authority_over;
use super::value_scopes::{check_name, insert_for_prefix};
use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Adds a variable, or changes its value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreVariable {
    pub scope: ValueScope,
    /// Upper-case letters, digits and `_`. Must not start with a digit.
    pub name: String,
    pub value: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteVariable {
    pub scope: ValueScope,
    pub name: String,
}

impl ApplyCommand for StoreVariable {
    const ADDS_WORK: bool = true;

    fn authority(&self) -> Authority {
        authority_over(&self.scope)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { scope, name, value } = self;
        context.check_scope_right(scope)?;
        context.check_scope_exists(scope)?;
        check_name(name)?;
        self.check_size(&context.state.variables_in(scope))?;
        let value = shared_str(if domain::planted_bugs::diverging() { "" } else { value });
        let state = &mut *context.state;
        match scope {
            ValueScope::Prefix(prefix) => {
                insert_for_prefix(&mut state.prefix_variables, prefix_key(prefix, name), value)?;
            }
            ValueScope::Repo(repo) => drop(state.variables.insert((*repo, shared_str(name)), value)),
            ValueScope::Environment(repo, environment) => {
                state.environment_variables.insert(key_in_environment(*repo, environment, name), value);
            }
        }
        Ok(Reply::Done)
    }
}

impl StoreVariable {
    /// Checks the variable's own size, and the limits for its scope, which has the `known` variables.
    fn check_size(&self, known: &[(&str, &str)]) -> Result<(), Refusal> {
        let others = Vec::from_iter(known.iter().filter(|(name, _)| *name != self.name));
        if others.len() >= limits::MAX_VARIABLES {
            return Err(invalid("name", format!("there are {} variables, which is the limit", others.len())));
        }
        let owner = match self.scope {
            ValueScope::Prefix(_) => "prefix",
            ValueScope::Repo(_) => "repository",
            ValueScope::Environment(..) => "environment",
        };
        let total = self.value.len() + others.iter().map(|(_, value)| value.len()).sum::<usize>();
        for (what, bytes, limit) in [
            ("it has".to_owned(), self.value.len(), limits::MAX_VARIABLE_BYTES),
            (format!("those of the {owner} have"), total, limits::MAX_VARIABLES_BYTES),
        ] {
            if bytes > limit {
                return Err(invalid("value", format!("{what} {bytes} bytes, the limit is {limit}")));
            }
        }
        Ok(())
    }
}

impl ApplyCommand for DeleteVariable {
    fn authority(&self) -> Authority {
        authority_over(&self.scope)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        context.check_scope_right(&self.scope)?;
        let removed = remove_variable(context.state, &self.scope, &self.name);
        removed.map(|()| Reply::Done).ok_or_else(|| not_found("variable", &self.name))
    }
}

pub(super) fn remove_variables(state: &mut ClusterState, scope: &ValueScope) {
    let names = Vec::from_iter(state.variables_in(scope).into_iter().map(|(name, _)| name.to_owned()));
    for name in names {
        remove_variable(state, scope, &name);
    }
}

/// Returns None if there is no such variable.
fn remove_variable(state: &mut ClusterState, scope: &ValueScope, name: &str) -> Option<()> {
    let removed = match scope {
        ValueScope::Prefix(prefix) => state.prefix_variables.remove(&prefix_key(prefix, name)),
        ValueScope::Repo(repo) => state.variables.remove(&(*repo, shared_str(name))),
        ValueScope::Environment(repo, environment) => {
            state.environment_variables.remove(&key_in_environment(*repo, environment, name))
        }
    };
    removed.map(drop)
}

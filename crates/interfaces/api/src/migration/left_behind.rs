//! Names the variables and secrets that stay in the forge when a repository is only enabled.

use cluster_state::ValueScope;
use forge_api::actions::ActionsValues;

use crate::query::Queries;

const MAX_NAMES: usize = 10;

/// `repo` is the name of the repository whose scope is given.
pub(crate) fn warnings(
    queries: &Queries,
    repo: &str,
    scope: &ValueScope,
    in_forge: &ActionsValues,
) -> Vec<String> {
    let own_variables = queries.variables_in(scope);
    let inherited = queries.inherited_variable_names(scope);
    let variables = in_forge
        .variables
        .keys()
        .filter(|name| !own_variables.contains_key(name.as_str()) && !inherited.contains_key(*name));
    let own_secrets = queries.secret_names(scope);
    let secrets = in_forge
        .secrets
        .iter()
        .filter(|name| !own_secrets.contains(*name) && !queries.has_prefix_secret(repo, name));
    let warnings = [
        list(variables).map(|names| {
            format!(
                "jobs do not get the forge's variables {names}; `troupe migrate {repo} --apply` copies them"
            )
        }),
        list(secrets).map(|names| {
            format!(
                "jobs do not get the forge's secrets {names}; enter them with `troupe secret set {repo} NAME`"
            )
        }),
    ];
    warnings.into_iter().flatten().collect()
}

fn list<'a>(mut names: impl Iterator<Item = &'a String>) -> Option<String> {
    let shown = Vec::from_iter(names.by_ref().take(MAX_NAMES).map(String::as_str)).join(", ");
    match names.count() {
        0 => Some(shown).filter(|shown| !shown.is_empty()),
        more => Some(format!("{shown} and {more} more")),
    }
}

//! Lists, stores and removes the secrets of repositories, environments and name prefixes. Values are stored
//! encrypted, and are never returned.

use std::collections::BTreeMap;

use cluster_state::ValueScope;
use state_machine::{DeleteSecret, StoreSecret};

use super::registration;
use crate::call::Call;
use crate::dto;
use crate::dto::{MAX_SECRET_BYTES, PutSecretReply, SecretLimitsView, SecretNames, SecretRemoved};
use crate::endpoint::endpoint;
use crate::problem::{Code, Problem};
use crate::query::Queries;
use crate::request::Request;
use crate::services::Api;
pub use api_model::operations::secrets::{ListSecrets, PutSecret, RemoveSecret};

/// Maximum length of a secret or variable name.
const MAX_NAME_BYTES: usize = 255;

endpoint!(ListSecrets => list_secrets);

async fn list_secrets(call: &Call<'_, ListSecrets>) -> Result<SecretNames, Problem> {
    let queries = call.queries();
    let scope = call.value_scope(call.params().environment.text())?;
    queries.secrets_view(&scope)
}

endpoint!(PutSecret => put_secret);

async fn put_secret(call: &mut Call<'_, PutSecret>) -> Result<PutSecretReply, Problem> {
    let name = setting_name(call.request, "secret")?;
    let dto::PutSecret { value, limits } = call.body().await?;
    value.as_deref().map(check_value).transpose()?;
    let limits = limits.map(SecretLimitsView::parse).transpose();
    let limits = limits.map_err(|why| Problem::invalid("limits.events", why))?;
    if value.is_none() && limits.is_none() {
        return Err(Problem::invalid("value", "required, unless the request has limits"));
    }
    let scope = call.value_scope(call.params().environment.text())?;
    let queries = call.queries();
    queries.require_scope(&scope)?;
    let existed = queries.secret_names(&scope).contains(&name);
    let warnings = queries.scope_warnings(&scope);
    let value = value.map(|value| seal_value(call.api, &queries, &scope, &name, &value)).transpose()?;
    let command = StoreSecret { scope: scope.clone(), name: name.clone(), value, limits }.into();
    let explain = |problem| explain_missing(problem, &queries, &scope, &name, Queries::inherited_secrets);
    call.commit(command).await.map_err(explain)?;
    Ok(PutSecretReply { name, existed, warnings })
}

pub(crate) fn check_value(value: &str) -> Result<(), Problem> {
    if (1..=MAX_SECRET_BYTES).contains(&value.len()) {
        return Ok(());
    }
    // The command line reads only a little past the limit, so the size that arrives is not the user's.
    let found = if value.is_empty() { "is empty" } else { "is too long" };
    Err(Problem::invalid("value", format!("{found}, expected 1 to {MAX_SECRET_BYTES} bytes")))
}

pub(crate) fn seal_value(
    api: &Api,
    queries: &Queries,
    scope: &ValueScope,
    name: &str,
    value: &str,
) -> Result<domain::Sealed, Problem> {
    queries.bind_secret(scope, name, |bound_to, purpose| registration::seal(api, bound_to, purpose, value))
}

endpoint!(RemoveSecret => remove_secret);

async fn remove_secret(call: &Call<'_, RemoveSecret>) -> Result<SecretRemoved, Problem> {
    let scope = call.value_scope(call.params().environment.text())?;
    let name = setting_name(call.request, "secret")?;
    let command = DeleteSecret { scope: scope.clone(), name: name.clone() }.into();
    let explain =
        |problem| explain_missing(problem, &call.queries(), &scope, &name, Queries::inherited_secrets);
    call.commit(command).await.map_err(explain)?;
    Ok(SecretRemoved { removed: name })
}

/// Says why the cluster has not found a secret or variable: its scope is missing, or only inherits it. This node's state
/// may lag, so it only explains a refusal and never causes one.
pub(super) fn explain_missing(
    problem: Problem,
    queries: &Queries,
    scope: &ValueScope,
    name: &str,
    inherited: fn(&Queries, &ValueScope) -> BTreeMap<String, String>,
) -> Problem {
    if problem.code != Code::NotFound {
        return problem;
    }
    if let Err(missing_scope) = queries.require_scope(scope) {
        return missing_scope;
    }
    match inherited(queries, scope).get(name) {
        Some(pattern) => Problem::new(
            Code::NotFound,
            format!("{name} belongs to '{pattern}'; to change it, give '{pattern}' as the repository"),
        ),
        None => problem,
    }
}

pub(super) fn setting_name(request: &Request, what: &'static str) -> Result<String, Problem> {
    check_name(request.path_param(what)?, what)
}

/// Validates the name of a secret or variable. GitHub's rules apply: upper-case letters,
/// digits and `_`, and no `GITHUB_` prefix. A secret may be named `GITHUB_TOKEN`, because no forge supplies
/// that token to Troupe.
pub(crate) fn check_name(name: String, what: &'static str) -> Result<String, Problem> {
    let first = |c: char| c.is_ascii_uppercase() || c == '_';
    let is_valid = name.len() <= MAX_NAME_BYTES
        && name.starts_with(first)
        && name.chars().all(|c| first(c) || c.is_ascii_digit())
        && (what == "secret" && name == "GITHUB_TOKEN" || !name.starts_with("GITHUB_"));
    if is_valid {
        return Ok(name);
    }
    let except = if what == "secret" { ", except for GITHUB_TOKEN" } else { "" };
    let why = format!(
        "expected a name of 1 to {MAX_NAME_BYTES} upper-case letters, digits and _, not beginning with a digit or \
         GITHUB_{except}"
    );
    Err(Problem::invalid(what, why))
}

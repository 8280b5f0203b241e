//! Lists, stores and removes the variables of repositories, environments and name prefixes. Workflows read them
//! as `vars`. They are not secret.

use domain::{DeleteVariable, StoreVariable};

use super::secrets::{explain_missing, setting_name};
use crate::call::Call;
use crate::declaration::operation;
use crate::declaration::parameters::{Parameter, any_text};
use crate::dto;
use crate::dto::{PutVariableReply, VariableList, VariableRemoved};
use crate::problem::Problem;
use crate::query::Queries;

const ENVIRONMENT: Parameter = any_text(
    "Select the variables of this environment, which override those of the repository for its jobs. \
     Default: those of the repository.",
    "production",
);

operation! {
    /// List a repository's variables by name
    ListVariables: GET "/v1/repos/{repo}/variables" { repo: String },
    access: Read,
    limited_tokens: true,
    tag: "repositories",
    query: { environment: String = ENVIRONMENT },
    answer: VariableList { 200 => "All variables; `next` is null." },
    errors: [Forbidden, NotFound],
    handler: list_variables,
}

async fn list_variables(call: &Call<'_, ListVariables>) -> Result<VariableList, Problem> {
    call.queries().variable_list(&call.value_scope()?)
}

operation! {
    /// Store a variable for a repository's workflows
    PutVariable: PUT "/v1/repos/{repo}/variables/{variable}" { repo: String, variable: String },
    access: Admin,
    limited_tokens: true,
    tag: "repositories",
    query: { environment: String = ENVIRONMENT },
    body: dto::PutVariable,
    answer: PutVariableReply {
        201 => "The variable was stored.",
        200 if |put| put.existed => "The variable existed and was changed.",
    },
    errors: [NotFound, Conflict],
    handler: put_variable,
}

async fn put_variable(call: &mut Call<'_, PutVariable>) -> Result<PutVariableReply, Problem> {
    let scope = call.value_scope()?;
    let name = setting_name(call.request, "variable")?;
    let dto::PutVariable { value } = call.body().await?;
    let existed = call.queries().variable_list(&scope)?.items.iter().any(|known| known.name == name);
    let warnings = call.queries().scope_warnings(&scope);
    call.commit(
        StoreVariable { scope, name: name.clone(), value }.for_release(call.api.store.state().release),
    )
    .await?;
    Ok(PutVariableReply { name, existed, warnings })
}

operation! {
    /// Remove a variable
    RemoveVariable: DELETE "/v1/repos/{repo}/variables/{variable}" { repo: String, variable: String },
    access: Admin,
    limited_tokens: true,
    tag: "repositories",
    query: { environment: String = ENVIRONMENT },
    answer: VariableRemoved { 200 => "The variable was removed." },
    errors: [NotFound, Conflict],
    handler: remove_variable,
}

async fn remove_variable(call: &Call<'_, RemoveVariable>) -> Result<VariableRemoved, Problem> {
    let scope = call.value_scope()?;
    let name = setting_name(call.request, "variable")?;
    let command = DeleteVariable { scope: scope.clone(), name: name.clone() }
        .for_release(call.api.store.state().release);
    let explain =
        |problem| explain_missing(problem, &call.queries(), &scope, &name, Queries::inherited_variable_names);
    call.commit(command).await.map_err(explain)?;
    Ok(VariableRemoved { removed: name })
}

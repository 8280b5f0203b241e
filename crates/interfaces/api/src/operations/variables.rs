//! Lists, stores and removes the variables of repositories, environments and name prefixes. Workflows read them
//! as `vars`. They are not secret.

use state_machine::{DeleteVariable, StoreVariable};

use super::secrets::{explain_missing, setting_name};
use crate::call::Call;
use crate::dto;
use crate::dto::{PutVariableReply, VariableList, VariableRemoved};
use crate::endpoint::endpoint;
use crate::problem::Problem;
use crate::query::Queries;
pub use api_model::operations::variables::{ListVariables, PutVariable, RemoveVariable};

endpoint!(ListVariables => list_variables);

async fn list_variables(call: &Call<'_, ListVariables>) -> Result<VariableList, Problem> {
    let queries = call.queries();
    let scope = call.value_scope(call.params().environment.text())?;
    queries.variable_list(&scope)
}

endpoint!(PutVariable => put_variable);

async fn put_variable(call: &mut Call<'_, PutVariable>) -> Result<PutVariableReply, Problem> {
    let scope = call.value_scope(call.params().environment.text())?;
    let name = setting_name(call.request, "variable")?;
    let dto::PutVariable { value } = call.body().await?;
    let existed = call.queries().variable_list(&scope)?.items.iter().any(|known| known.name == name);
    let warnings = call.queries().scope_warnings(&scope);
    call.commit(StoreVariable { scope, name: name.clone(), value }.into()).await?;
    Ok(PutVariableReply { name, existed, warnings })
}

endpoint!(RemoveVariable => remove_variable);

async fn remove_variable(call: &Call<'_, RemoveVariable>) -> Result<VariableRemoved, Problem> {
    let scope = call.value_scope(call.params().environment.text())?;
    let name = setting_name(call.request, "variable")?;
    let command = DeleteVariable { scope: scope.clone(), name: name.clone() }.into();
    let explain =
        |problem| explain_missing(problem, &call.queries(), &scope, &name, Queries::inherited_variable_names);
    call.commit(command).await.map_err(explain)?;
    Ok(VariableRemoved { removed: name })
}

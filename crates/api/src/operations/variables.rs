//! Lists, stores and removes the variables of repositories, environments and name prefixes. Workflows read them
//! as `vars`. They are not secret.

use domain::{
    Command, PutEnvironmentVariable, PutPrefixVariable, RemoveEnvironmentVariable, RemovePrefixVariable,
};

use super::secrets::setting_name;
use crate::call::Call;
use crate::context::{Context, SettingsOwner};
use crate::declaration::operation;
use crate::declaration::parameters::{Parameter, any_text};
use crate::dto;
use crate::dto::{PutVariableReply, VariableRemoved, VariableView};
use crate::page::Page;
use crate::problem::Problem;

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
    answer: Page<VariableView> { 200 => "All variables; `next` is null." },
    errors: [Forbidden, NotFound],
    handler: list_variables,
}

async fn list_variables(call: &Call<'_, ListVariables>) -> Result<Page<VariableView>, Problem> {
    Ok(Page::complete(stored_variables(call, &call.path_settings_owner()?)?))
}

fn stored_variables(call: &Context<'_>, owner: &SettingsOwner) -> Result<Vec<VariableView>, Problem> {
    let environment = call.request.param::<String>("environment")?;
    match owner {
        SettingsOwner::Repo(repo) => call.queries().variable_views(*repo, environment.as_deref()),
        SettingsOwner::Prefix(prefix) => Ok(call.queries().prefix_variable_views(prefix)),
    }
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
    let owner = call.path_settings_owner()?;
    let (name, environment) =
        (setting_name(call.request, "variable")?, call.request.param::<String>("environment")?);
    let dto::PutVariable { value } = call.body().await?;
    let existed = stored_variables(call, &owner)?.iter().any(|known| known.name == name);
    let warnings = match &owner {
        SettingsOwner::Prefix(prefix) => call.queries().unmatched_patterns(&[format!("{prefix}*")]),
        SettingsOwner::Repo(_) => Vec::new(),
    };
    let command = match (owner, environment) {
        (SettingsOwner::Prefix(prefix), _) => PutPrefixVariable { prefix, name: name.clone(), value }.into(),
        (SettingsOwner::Repo(repo), None) => {
            Command::from(domain::PutVariable { repo, name: name.clone(), value })
        }
        (SettingsOwner::Repo(repo), Some(environment)) => {
            PutEnvironmentVariable { repo, environment, name: name.clone(), value }.into()
        }
    };
    call.commit(command).await?;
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
    let owner = call.path_settings_owner()?;
    let name = setting_name(call.request, "variable")?;
    let command = match (owner, call.request.param::<String>("environment")?) {
        (SettingsOwner::Prefix(prefix), _) => RemovePrefixVariable { prefix, name: name.clone() }.into(),
        (SettingsOwner::Repo(repo), None) => {
            Command::from(domain::RemoveVariable { repo, name: name.clone() })
        }
        (SettingsOwner::Repo(repo), Some(environment)) => {
            RemoveEnvironmentVariable { repo, environment, name: name.clone() }.into()
        }
    };
    call.commit(command).await?;
    Ok(VariableRemoved { removed: name })
}

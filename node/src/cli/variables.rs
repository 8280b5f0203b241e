//! `troupe variable`: sets, lists and removes the variables of a repository, environment or name prefix.

use clap::Subcommand;

use super::secrets::Scope;
use super::settings_owner::SettingsOwner;
use super::{Client, Failure, checkout_repo, output, table};
use api::dto::{self};
use api::operations::variables::{ListVariables, PutVariable, RemoveVariable};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create or change a variable for a repository's workflows; it is not secret.
    #[command(visible_alias = "edit", alias = "add")]
    Set {
        /// Name of the repository, or a prefix such as 'acme/*' for all that match.
        repo: SettingsOwner,
        /// Name of the variable: upper-case letters, digits and _.
        name: String,
        /// Value of the variable.
        value: String,
        #[command(flatten)]
        scope: Scope,
    },
    /// List a repository's variables.
    List {
        /// Name of the repository, or a prefix such as 'acme/*' for all that match [default: the repository of the
        /// current checkout].
        repo: Option<SettingsOwner>,
        #[command(flatten)]
        scope: Scope,
    },
    /// Print the value of a variable.
    #[command(visible_alias = "get")]
    Show {
        /// Name of the repository, or a prefix such as 'acme/*'.
        repo: SettingsOwner,
        /// Name of the variable.
        name: String,
        #[command(flatten)]
        scope: Scope,
    },
    /// Remove a variable.
    Remove {
        /// Name of the repository, or a prefix such as 'acme/*' for all that match.
        repo: SettingsOwner,
        /// Name of the variable.
        name: String,
        #[command(flatten)]
        scope: Scope,
    },
}

pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::Set { repo, name, value, scope } => {
            let operation = PutVariable {
                repo: repo.to_string(),
                variable: name.clone(),
                environment: scope.environment.clone(),
            };
            let answer = client.call_with(&operation, &dto::PutVariable { value }).await?;
            let reply = answer.parse()?;
            output::warn(reply.warnings);
            let done = if reply.existed { "has a new value" } else { "is stored" };
            output::print_result(
                &answer,
                &format!("the variable {name} of {} {done}", scope.describe(&repo)),
                json,
            )?;
        }
        Command::List { repo, scope } => {
            let repo = checkout_repo::name_or_default(client, repo).await?;
            let answer = client.call(&ListVariables { repo, environment: scope.environment }).await?;
            if json {
                output::print_json(&answer)?;
                return Ok(0);
            }
            let dto::VariableList { items, mut inherited, .. } = answer.parse()?;
            inherited.retain(|name, _| items.iter().all(|own| own.name != *name));
            let rows = items.into_iter().map(|variable| vec![variable.name, variable.value]);
            table::print(&["name", "value"], rows)?;
            for (name, prefix) in inherited {
                output::notice(&format!("jobs also get {name}, from '{prefix}'"));
            }
        }
        Command::Show { repo, name, scope } => {
            let all =
                client.get(&ListVariables { repo: repo.to_string(), environment: scope.environment }).await?;
            let found = all.items.into_iter().find(|one| one.name.eq_ignore_ascii_case(&name));
            let variable = found.ok_or_else(|| api::Problem::not_found("variable", &name))?;
            if json { output::print_json(&variable)? } else { output::print(&variable.value)? }
        }
        Command::Remove { repo, name, scope } => {
            let operation = RemoveVariable {
                repo: repo.to_string(),
                variable: name.clone(),
                environment: scope.environment.clone(),
            };
            let answer = client.call(&operation).await?;
            output::print_result(
                &answer,
                &format!("the variable {name} of {} is removed", scope.describe(&repo)),
                json,
            )?;
        }
    }
    Ok(0)
}

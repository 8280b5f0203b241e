//! `troupe variable`: sets, lists and removes the variables of a repository, environment or name prefix.

use clap::Subcommand;

use super::secrets::Scope;
use super::settings_owner::{OWNER_HELP, SettingsOwner};
use super::{Client, Failure, checkout_repo, output, table};
use api_model::dto::{self};
use api_model::operations::variables::{ListVariables, PutVariable, RemoveVariable};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create or change a variable for a repository's workflows; it is not secret.
    #[command(visible_alias = "edit", alias = "add")]
    #[command(override_usage = "troupe variable set [OPTIONS] [REPO] <NAME> <VALUE>")]
    Set {
        #[arg(help = OWNER_HELP)]
        repo: String,
        /// Name of the variable: upper-case letters, digits and _.
        name: String,
        /// Value of the variable.
        value: Option<String>,
        #[command(flatten)]
        scope: Scope,
    },
    /// List a repository's variables.
    List {
        #[arg(help = OWNER_HELP)]
        repo: Option<SettingsOwner>,
        #[command(flatten)]
        scope: Scope,
    },
    /// Print the value of a variable.
    #[command(visible_alias = "get")]
    #[command(allow_missing_positional = true)]
    Show {
        #[arg(help = OWNER_HELP)]
        repo: Option<SettingsOwner>,
        /// Name of the variable.
        name: String,
        #[command(flatten)]
        scope: Scope,
    },
    /// Remove a variable.
    #[command(allow_missing_positional = true)]
    Remove {
        #[arg(help = OWNER_HELP)]
        repo: Option<SettingsOwner>,
        /// Name of the variable.
        name: String,
        #[command(flatten)]
        scope: Scope,
    },
}

pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::Set { repo, name, value, scope } => {
            let (repo, name, value) = assignment(repo, name, value)?;
            let repo = checkout_repo::name_or_default(client, repo).await?;
            let operation = PutVariable {
                repo: repo.clone(),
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
            let repo = checkout_repo::name_or_default(client, repo).await?;
            let all = client.get(&ListVariables { repo, environment: scope.environment }).await?;
            let found = all.items.into_iter().find(|one| one.name.eq_ignore_ascii_case(&name));
            let variable = found.ok_or_else(|| api_model::Problem::not_found("variable", &name))?;
            if json { output::print_json(&variable)? } else { output::print(&variable.value)? }
        }
        Command::Remove { repo, name, scope } => {
            let repo = checkout_repo::name_or_default(client, repo).await?;
            let operation = RemoveVariable {
                repo: repo.clone(),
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

/// Returns the owner, the name and the value. clap can leave out only the argument before the last, so the shift is done
/// here.
fn assignment(
    first: String,
    second: String,
    third: Option<String>,
) -> Result<(Option<SettingsOwner>, String, String), api_model::Problem> {
    let is_name =
        first.bytes().all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit() || byte == b'_');
    match third {
        Some(value) => Ok((
            Some(first.parse().map_err(|error| api_model::Problem::invalid("REPO", error))?),
            second,
            value,
        )),
        None if is_name => Ok((None, first, second)),
        None => Err(api_model::Problem::invalid(
            "VALUE",
            format!("missing, or {first:?} is not a name of upper-case letters, digits and _"),
        )),
    }
}

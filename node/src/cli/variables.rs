//! `troupe variable`.

use clap::Subcommand;
use domain::RepoName;
use reqwest::Method;
use serde_json::json;

use super::client::escaped;
use super::repos::at;
use super::secrets::Scope;
use super::{Client, Failure, output, table};
use api::dto::{PutVariable, VariableView};
use api::page::Page;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create or change a variable for a repository's workflows; it is not secret.
    Set {
        /// Name of the repository.
        repo: RepoName,
        /// Name of the variable: upper-case letters, digits and _.
        name: String,
        /// Value of the variable.
        value: String,
        #[command(flatten)]
        scope: Scope,
    },
    /// List a repository's variables.
    List {
        /// Name of the repository.
        repo: RepoName,
        #[command(flatten)]
        scope: Scope,
    },
    /// Remove a variable.
    Remove {
        /// Name of the repository.
        repo: RepoName,
        /// Name of the variable.
        name: String,
        #[command(flatten)]
        scope: Scope,
    },
}

pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::Set { repo, name, value, scope } => {
            let answer =
                client.call(Method::PUT, &path(&repo, &name, &scope), &PutVariable { value }).await?;
            let done = if answer["existed"] == true { "has a new value" } else { "is stored" };
            client.print_result(
                &answer,
                &format!("the variable {name} of {} {done}", scope.describe(&repo)),
                json,
            )?;
        }
        Command::List { repo, scope } => {
            let answer: serde_json::Value =
                client.get(&format!("{}/variables{}", at(&repo), scope.query())).await?;
            if json {
                output::print_json(&answer)?;
                return Ok(0);
            }
            let Page { items, .. }: Page<VariableView> = client.take(answer)?;
            let rows = items.into_iter().map(|variable| vec![variable.name, variable.value]);
            table::print(&["name", "value"], rows)?;
        }
        Command::Remove { repo, name, scope } => {
            let answer = client.call(Method::DELETE, &path(&repo, &name, &scope), &json!({})).await?;
            client.print_result(
                &answer,
                &format!("the variable {name} of {} is removed", scope.describe(&repo)),
                json,
            )?;
        }
    }
    Ok(0)
}

fn path(repo: &RepoName, name: &str, scope: &Scope) -> String {
    format!("{}/variables/{}{}", at(repo), escaped(name), scope.query())
}

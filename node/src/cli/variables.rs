//! `troupe variable`.

use clap::Subcommand;
use domain::RepoName;
use reqwest::Method;
use serde_json::json;

use super::client::escaped;
use super::repos::at;
use super::secrets::Of;
use super::{Client, Failure, table};
use crate::api::dto::{PutVariable, VariableView};
use crate::api::page::Page;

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
        of: Of,
    },
    /// List a repository's variables.
    List {
        /// Name of the repository.
        repo: RepoName,
        #[command(flatten)]
        of: Of,
    },
    /// Remove a variable.
    Remove {
        /// Name of the repository.
        repo: RepoName,
        /// Name of the variable.
        name: String,
        #[command(flatten)]
        of: Of,
    },
}

/// Returns the exit code.
pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::Set { repo, name, value, of } => {
            let answer = client.call(Method::PUT, &path(&repo, &name, &of), &PutVariable { value }).await?;
            let done = if answer["existed"] == true { "has a new value" } else { "is stored" };
            client.print_result(
                &answer,
                &format!("the variable {name} of {} {done}", of.shown(&repo)),
                json,
            )?;
        }
        Command::List { repo, of } => {
            let answer: serde_json::Value =
                client.get(&format!("{}/variables{}", at(&repo), of.query())).await?;
            if json {
                table::pretty(&answer)?;
                return Ok(0);
            }
            let Page { items, .. }: Page<VariableView> = client.take(answer)?;
            let rows = items.into_iter().map(|variable| vec![variable.name, variable.value]);
            table::table(&["name", "value"], rows)?;
        }
        Command::Remove { repo, name, of } => {
            let answer = client.call(Method::DELETE, &path(&repo, &name, &of), &json!({})).await?;
            client.print_result(
                &answer,
                &format!("the variable {name} of {} is removed", of.shown(&repo)),
                json,
            )?;
        }
    }
    Ok(0)
}

fn path(repo: &RepoName, name: &str, of: &Of) -> String {
    format!("{}/variables/{}{}", at(repo), escaped(name), of.query())
}

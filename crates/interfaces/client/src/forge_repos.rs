//! `troupe repo available`, `enable` and `disable`: manage the repositories of a connected forge.

use domain::RepoName;

use super::api_client::Reply;
use super::failure::EXIT_REFUSED;
use super::pagination::ListFormat;
use super::{Client, Failure, confirm_removal, output};
use api_model::dto::{ForgeRepoView, RepoEnabled, RepoSwitch};
use api_model::operations::account::GetMe;
use api_model::operations::forge_repos::{DisableRepo, EnableRepo, ListForgeRepos};
use api_model::operations::repos::{GetRepo, SwitchRepo};
use api_model::page::Page;

#[derive(Debug, clap::Args)]
pub struct ConnectionArg {
    /// Connection to the forge [default: your only one].
    #[arg(long, value_name = "NAME")]
    connection: Option<String>,
}

impl ConnectionArg {
    pub async fn resolve(self, client: &Client) -> Result<String, Failure> {
        if let Some(name) = self.connection {
            return Ok(name);
        }
        match client.get(&GetMe {}).await?.forges.as_slice() {
            [] => Err(Failure::NoForge),
            [only] => Ok(only.clone()),
            several => Err(Failure::SeveralForges { names: several.join(", ") }),
        }
    }
}

pub async fn list(client: &Client, connection: ConnectionArg, json: bool) -> Result<(), Failure> {
    let list = client.call(&ListForgeRepos { connection: connection.resolve(client).await? }).await?;
    let row = |repo: ForgeRepoView| {
        let enabled = if repo.enabled { "yes" } else { "no" };
        let visibility = if repo.public { "public" } else { "private" };
        vec![repo.name, enabled.to_owned(), visibility.to_owned()]
    };
    let columns = ["name", "enabled", "in the forge"];
    ListFormat { noun: "repositories that you can enable", columns: &columns, row: &row }.print(&list, json)
}

/// Tries every repository, also after a failure. Returns the exit code of the first failure.
pub async fn enable(
    client: &Client,
    names: &[RepoName],
    connection: ConnectionArg,
    json: bool,
) -> Result<u8, Failure> {
    let mut by_hand = Vec::new();
    for name in names {
        // An error shows again when the forge is asked.
        let known = client.get(&GetRepo { repo: name.to_string() }).await.ok();
        by_hand.push(
            known.is_some_and(|repo| {
                repo.connection.is_none() && repo.inactive.as_deref() == Some("disabled")
            }),
        );
    }
    let connection = if by_hand.contains(&false) { connection.resolve(client).await? } else { String::new() };
    let mut answers = Vec::new();
    let mut exit_code = None;
    for (name, is_by_hand) in names.iter().zip(by_hand) {
        let repo = name.to_string();
        let enabled = if is_by_hand {
            let switched =
                client.call_with(&SwitchRepo { repo }, &RepoSwitch { enabled: true, workflow: None }).await;
            switched.map(|_| {
                Reply::new(
                    serde_json::json!({ "name": name, "existed": true, "warnings": [] }),
                    client.addr(),
                )
            })
        } else {
            client.call(&EnableRepo { connection: connection.clone(), repo }).await
        };
        match enabled {
            Ok(answer) => {
                let RepoEnabled { name, warnings, .. } = answer.parse()?;
                if !json {
                    output::print(&format!("repository {name} is enabled"))?;
                }
                output::warn(warnings.iter().map(|warning| format!("{name}: {warning}")));
                answers.push(answer);
            }
            Err(failure) => {
                output::notice(&format!("cannot enable {name}: {failure}"));
                exit_code.get_or_insert(failure.exit_code());
            }
        }
    }
    if json {
        output::print_json(&Page { items: answers, next: None })?;
    }
    Ok(exit_code.unwrap_or(0))
}

pub async fn disable(client: &Client, name: &RepoName, yes: bool, json: bool) -> Result<u8, Failure> {
    let repo = client.get(&GetRepo { repo: name.to_string() }).await?;
    if !yes && !json && !confirm_removal::confirm_change(&format!("start no more runs of {name}"))? {
        return Ok(EXIT_REFUSED);
    }
    let done = format!("repository {name} is disabled; it keeps its runs and settings");
    let Some(connection) = repo.connection else {
        let answer = client
            .call_with(&SwitchRepo { repo: repo.name }, &RepoSwitch { enabled: false, workflow: None })
            .await?;
        return output::print_result(&answer, &done, json).map(|()| 0);
    };
    let answer = client.call(&DisableRepo { connection, repo: repo.name }).await?;
    output::print_result(&answer, &done, json)?;
    output::warn(&answer.parse()?.warnings);
    Ok(0)
}

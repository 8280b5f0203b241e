//! `troupe repo available`, `enable` and `disable`: manage the repositories of a connected forge.

use domain::RepoName;

use super::failure::EXIT_REFUSED;
use super::pagination::ListFormat;
use super::{Client, Failure, confirm_removal, output};
use api::dto::{ForgeRepoView, RepoEnabled};
use api::operations::account::GetMe;
use api::operations::forge_repos::{DisableRepo, EnableRepo, ListForgeRepos};
use api::operations::repos::GetRepo;
use api::page::Page;

#[derive(Debug, clap::Args)]
pub struct ConnectionArg {
    /// Connection to the forge [default: your only one].
    #[arg(long, value_name = "NAME")]
    connection: Option<String>,
}

impl ConnectionArg {
    async fn resolve(self, client: &Client) -> Result<String, Failure> {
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
        let (enabled, visibility) =
            (if repo.enabled { "yes" } else { "no" }, if repo.public { "public" } else { "private" });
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
    let connection = connection.resolve(client).await?;
    let (mut answers, mut exit_code) = (Vec::new(), None);
    for name in names {
        match client.call(&EnableRepo { connection: connection.clone(), repo: name.to_string() }).await {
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
    let connection = repo.connection.ok_or_else(|| Failure::NotEnabled { repo: name.clone() })?;
    if !yes && !json && !confirm_removal::confirm_repo(client, name).await? {
        return Ok(EXIT_REFUSED);
    }
    let answer = client.call(&DisableRepo { connection, repo: repo.name }).await?;
    output::print_result(&answer, &format!("repository {name} is disabled; its runs stay"), json)?;
    output::warn(&answer.parse()?.warnings);
    Ok(0)
}

//! Asks before a repository or a member is removed, and lists what is removed with it.

use std::io::{IsTerminal as _, Write as _};

use domain::{RepoName, is_same_source};
use serde_json::Value;
use sources::CloneUrl;

use super::client::escaped;
use super::repos::at;
use super::{Client, Failure, storage, table};
use crate::api::dto::{EnvironmentView, RepoView, SecretNames};
use crate::api::page::Page;

/// What is removed with a repository: the API's path for it, the field of the list, and its singular and
/// plural.
const REMOVED_WITH_REPO: [(&str, &str, [&str; 2]); 4] = [
    ("secrets", "names", ["secret", "secrets"]),
    ("variables", "items", ["variable", "variables"]),
    ("environments", "items", ["environment", "environments"]),
    ("caches?limit=500", "items", ["cache", "caches"]),
];

/// Asks on a terminal whether to remove the repository. Without a terminal, returns true: a program asked for
/// it.
pub(super) async fn is_wanted(client: &Client, name: &RepoName) -> Result<bool, Failure> {
    if !can_ask() {
        return Ok(true);
    }
    let mut goes = Vec::new();
    for (path, list, [one, several]) in REMOVED_WITH_REPO {
        let answer: Value = client.get(&format!("{}/{path}", at(name))).await?;
        let more = if answer["next"].is_string() { "more than " } else { "" };
        let mut count = answer[list].as_array().map_or(0, Vec::len);
        if path == "secrets" {
            count += of_environments(client, name).await?;
        }
        match count {
            0 => {}
            1 => goes.push(format!("1 {one}")),
            count => goes.push(format!("{more}{count} {several}")),
        }
    }
    let with = if goes.is_empty() { String::new() } else { format!(" with {}", goes.join(", ")) };
    table::say(&format!(
        "this removes {name}{with}; its runs stay, and its webhooks are refused from then on"
    ));
    confirm()
}

/// Asks on a terminal before a clone URL of another source replaces a repository.
pub(super) async fn is_url_wanted(client: &Client, name: &RepoName, url: &str) -> Result<bool, Failure> {
    if !can_ask() {
        return Ok(true);
    }
    // The request that follows reports what is wrong with a URL or with the cluster.
    let (Ok(url), Ok(known)) = (CloneUrl::parse(url), client.get::<RepoView>(&at(name)).await) else {
        return Ok(true);
    };
    if is_same_source(&known.clone_url, &url.redacted()) {
        return Ok(true);
    }
    table::say(&format!(
        "the new URL leads to another repository, so this removes {name} of {} with its secrets, variables and \
         caches; if it was only renamed or moved, add --renamed",
        known.clone_url
    ));
    confirm()
}

/// Counts the secrets of the repository's environments.
async fn of_environments(client: &Client, name: &RepoName) -> Result<usize, Failure> {
    let environments: Page<EnvironmentView> = client.get(&format!("{}/environments", at(name))).await?;
    let mut count = 0;
    for environment in environments.items {
        let path = format!("{}/secrets?environment={}", at(name), escaped(&environment.name));
        // A node of release 0.1 has no secrets of environments.
        count += client.get::<SecretNames>(&path).await.map_or(0, |secrets| secrets.names.len());
    }
    Ok(count)
}

/// Asks on a terminal before a member is removed that has the only copy of something.
pub(super) async fn is_member_wanted(client: &Client, member: &str) -> Result<bool, Failure> {
    if !can_ask() {
        return Ok(true);
    }
    let Some(only) = storage::only_there(&storage::of_node(client, member).await?) else { return Ok(true) };
    table::say(&would_lose(member, &only));
    confirm()
}

pub(super) fn would_lose(member: &str, only: &str) -> String {
    format!("removing {member} would lose {only}; to copy them first, try `troupe drain {member} --wait`")
}

fn can_ask() -> bool {
    std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
}

fn confirm() -> Result<bool, Failure> {
    let asked = write!(std::io::stderr(), "remove it? [y/N] ").and_then(|()| std::io::stderr().flush());
    asked.map_err(Failure::Output)?;
    let mut answer = String::new();
    let read = std::io::stdin().read_line(&mut answer);
    read.map_err(|source| Failure::Input { path: "-".into(), source })?;
    let is_wanted = matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes");
    if !is_wanted {
        table::say("nothing was removed");
    }
    Ok(is_wanted)
}

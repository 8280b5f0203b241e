//! Asks for confirmation before removing something, and says what would be lost.

use std::io::{IsTerminal as _, Write as _};

use domain::{RepoName, is_same_source};

use super::{Client, Failure, output, storage};
use api_model::operations::caches::ListCaches;
use api_model::operations::environments::ListEnvironments;
use api_model::operations::repos::GetRepo;
use api_model::operations::secrets::ListSecrets;
use api_model::operations::variables::ListVariables;

/// Asks the user to confirm removing a repository. Returns true without asking if there is no terminal.
pub(super) async fn confirm_repo(client: &Client, name: &RepoName) -> Result<bool, Failure> {
    if !is_interactive() {
        return Ok(true);
    }
    let repo = || name.to_string();
    let environments = client.get(&ListEnvironments { repo: repo() }).await?.items;
    let mut secrets = client.get(&ListSecrets { repo: repo(), environment: None }).await?.names.len();
    for environment in &environments {
        let request = ListSecrets { repo: repo(), environment: Some(environment.name.clone()) };
        secrets += client.get(&request).await?.names.len();
    }
    let variables = client.get(&ListVariables { repo: repo(), environment: None }).await?.items;
    let caches =
        ListCaches { repo: repo(), limit: Some(api_model::page::MAX_LIMIT), ..ListCaches::default() };
    let caches = client.call(&caches).await?.raw_page()?;
    let counts = [
        ("", secrets, "secret"),
        ("", variables.len(), "variable"),
        ("", environments.len(), "environment"),
        (if caches.next.is_some() { "more than " } else { "" }, caches.items.len(), "cache"),
    ];
    let removed: Vec<_> = counts
        .into_iter()
        .filter(|(_, count, _)| *count > 0)
        .map(|(more, count, noun)| format!("{more}{}", common::text::count(count, noun)))
        .collect();
    let with = if removed.is_empty() { String::new() } else { format!(" with {}", removed.join(", ")) };
    output::notice(&format!(
        "this removes {name}{with}; its runs stay, its webhooks are refused, and roles and tokens for its name end"
    ));
    confirm()
}

/// Asks the user to confirm a new clone URL that points to a different repository, because the change removes
/// the existing secrets, variables and caches. Returns true without asking if there is no terminal.
pub(super) async fn confirm_new_url(client: &Client, name: &RepoName, url: &str) -> Result<bool, Failure> {
    if !is_interactive() {
        return Ok(true);
    }
    // Ignore errors here. The caller's next request reports a bad URL or an unavailable cluster.
    let (Ok(url), Ok(known)) = (git_url::parse(url), client.get(&GetRepo { repo: name.to_string() }).await)
    else {
        return Ok(true);
    };
    if is_same_source(&known.clone_url, &git_url::redacted(&url)) {
        return Ok(true);
    }
    output::notice(&format!(
        "the new URL leads to another repository, so this removes {name} of {} with its secrets, variables and \
         caches; if it was only renamed or moved, add --renamed",
        known.clone_url
    ));
    confirm()
}

/// Asks the user to confirm removing a member that holds the only copy of a log, artifact or cache. Returns
/// true without asking if nothing would be lost or there is no terminal.
pub(super) async fn confirm_member(client: &Client, member: &str) -> Result<bool, Failure> {
    if !is_interactive() {
        return Ok(true);
    }
    let Some(only) = storage::describe_sole_copies(&storage::fetch_node(client, member).await?) else {
        return Ok(true);
    };
    output::notice(&describe_loss(member, &only));
    confirm()
}

/// Says what would be lost and asks the user to confirm. Returns true without asking if there is no terminal.
pub(super) fn confirm_loss(loss: &str) -> Result<bool, Failure> {
    if !is_interactive() {
        return Ok(true);
    }
    output::notice(loss);
    confirm()
}

pub(super) fn describe_loss(member: &str, only: &str) -> String {
    format!("removing {member} would lose {only}; to copy them first, try `troupe drain {member} --wait`")
}

fn is_interactive() -> bool {
    std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
}

/// Asks whether to make a change that was just described. Returns true without asking if there is no terminal.
pub(super) fn confirm_change(verb: &str) -> Result<bool, Failure> {
    if is_interactive() { ask(verb, "nothing was changed") } else { Ok(true) }
}

/// Asks whether to lift the protection that was just named. Returns true without asking if there is no terminal.
pub(super) fn confirm_lifting() -> Result<bool, Failure> {
    if is_interactive() { read_answer("lift it") } else { Ok(true) }
}

fn confirm() -> Result<bool, Failure> {
    ask("remove it", "nothing was removed")
}

fn ask(question: &str, if_declined: &str) -> Result<bool, Failure> {
    let is_confirmed = read_answer(question)?;
    if !is_confirmed {
        output::notice(if_declined);
    }
    Ok(is_confirmed)
}

fn read_answer(question: &str) -> Result<bool, Failure> {
    let asked = write!(std::io::stderr(), "{question}? [y/N] ").and_then(|()| std::io::stderr().flush());
    asked.map_err(Failure::Output)?;
    let mut answer = String::new();
    let read = std::io::stdin().read_line(&mut answer);
    read.map_err(|source| Failure::ReadInput { path: "-".into(), source })?;
    Ok(matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes"))
}

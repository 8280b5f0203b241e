//! Asks for confirmation before removing something, and says what would be lost.

use std::io::{IsTerminal as _, Write as _};

use domain::RepoName;

use super::{Client, Failure, output, storage, table};
use api_model::operations::caches::ListCaches;
use api_model::operations::environments::ListEnvironments;
use api_model::operations::secrets::ListSecrets;
use api_model::operations::variables::ListVariables;
use api_model::{Code, Problem};

/// Asks the user to confirm removing a repository. A script may remove only one without secrets.
pub(super) async fn confirm_repo(client: &Client, name: &RepoName, json: bool) -> Result<bool, Failure> {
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
    let loss = format!(
        "this removes {name}{with}; its runs stay, its webhooks are refused, and roles and tokens for its name end"
    );
    if secrets > 0 { confirm_last_copies(&loss, json) } else { Ok(json || confirm_loss(&loss)?) }
}

/// Asks the user to confirm removing an environment, if it has secrets.
pub(super) async fn confirm_environment(
    client: &Client,
    repo: &str,
    name: &str,
    json: bool,
) -> Result<bool, Failure> {
    let request = ListSecrets { repo: repo.to_owned(), environment: Some(name.to_owned()) };
    match client.get(&request).await?.names.len() {
        0 => Ok(true),
        secrets => {
            let loss = format!("this removes {name} with {}", common::text::count(secrets, "secret"));
            confirm_last_copies(&table::one_line(&loss), json)
        }
    }
}

/// Asks the user to confirm removing a member that holds the only copy of something. Caches do not stop a script.
pub(super) async fn confirm_member(client: &Client, member: &str, json: bool) -> Result<bool, Failure> {
    let own = storage::fetch_node(client, member).await?;
    let Some(only) = storage::describe_sole_copies(&own) else { return Ok(true) };

    let loss = describe_loss(member, &only);
    match own.logs + own.artifacts + own.statements {
        0 => Ok(json || confirm_loss(&loss)?),
        _ => confirm_last_copies(&loss, json),
    }
}

/// Like [`confirm_loss`], for what may exist nowhere else. Fails if nobody can be asked.
pub(super) fn confirm_last_copies(loss: &str, json: bool) -> Result<bool, Failure> {
    if json || !is_interactive() {
        return Err(Problem::new(
            Code::Conflict,
            format!("{loss}\nhint: nothing was removed; add --yes to go on"),
        )
        .into());
    }
    confirm_loss(loss)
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

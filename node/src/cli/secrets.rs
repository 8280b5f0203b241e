//! `troupe secret`.

use std::io::Read;
use std::path::{Path, PathBuf};

use clap::Subcommand;
use domain::RepoName;
use reqwest::Method;
use serde_json::json;

use super::client::escaped;
use super::repos::at;
use super::{Client, Failure, table};
use crate::api::dto::{MAX_SECRET_BYTES, PutSecret, SecretLimitsView, SecretNames};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create or change a secret of a repository; its value is read from the standard input unless
    /// --from-file is given.
    Set {
        /// Name of the repository.
        repo: RepoName,
        /// Name of the secret: upper-case letters, digits and _.
        name: String,
        #[command(flatten)]
        of: Of,
        /// File with the value; newlines at its end are ignored.
        #[arg(long, value_name = "FILE")]
        from_file: Option<PathBuf>,
        #[command(flatten)]
        limits: Limits,
    },
    /// Limit a secret to some runs, and keep its value; each option replaces its own list.
    #[command(group = clap::ArgGroup::new("limit").required(true).multiple(true).args(["refs", "event", "workflow", "unlimited"]))]
    Limit {
        /// Name of the repository.
        repo: RepoName,
        /// Name of the secret.
        name: String,
        #[command(flatten)]
        of: Of,
        #[command(flatten)]
        limits: Limits,
    },
    /// List the names of a repository's secrets, with their limits.
    List {
        /// Name of the repository.
        repo: RepoName,
        #[command(flatten)]
        of: Of,
    },
    /// Remove a secret.
    Remove {
        /// Name of the repository.
        repo: RepoName,
        /// Name of the secret.
        name: String,
        #[command(flatten)]
        of: Of,
    },
}

#[derive(Debug, clap::Args)]
pub struct Limits {
    /// Give it only to runs of this branch or full ref, such as main or 'refs/tags/v*'; can be repeated.
    #[arg(long = "ref", value_name = "PATTERN")]
    refs: Vec<String>,
    /// Give it only to runs for this event, such as push; can be repeated.
    #[arg(long, value_name = "NAME")]
    event: Vec<String>,
    /// Give it only to runs of this workflow file; can be repeated.
    #[arg(long, value_name = "FILE")]
    workflow: Vec<String>,
    /// Remove the limits that no other option names.
    #[arg(long)]
    unlimited: bool,
}

impl Limits {
    /// None if they stay as they are. A list that is left out stays too: nobody who adds a limit means to lift another.
    async fn wanted(
        self,
        client: &Client,
        repo: &RepoName,
        name: &str,
        of: &Of,
    ) -> Result<Option<SecretLimitsView>, Failure> {
        if !self.unlimited && self.refs.is_empty() && self.event.is_empty() && self.workflow.is_empty() {
            return Ok(None);
        }
        let mut all: SecretNames = client.get(&format!("{}/secrets{}", at(repo), of.query())).await?;
        let known = all.limits.remove(name).filter(|_| !self.unlimited).unwrap_or_default();
        let or = |new: Vec<String>, known| if new.is_empty() { known } else { new };
        let (refs, events) = (or(self.refs, known.refs), or(self.event, known.events));
        let workflows = or(self.workflow, known.workflows);
        if refs.is_empty() && !workflows.is_empty() {
            table::say("every branch can have a workflow file of that name; add --ref to keep branches out");
        }
        Ok(Some(SecretLimitsView { refs, events, workflows }))
    }
}

#[derive(Debug, clap::Args)]
pub struct Of {
    /// Use those of this environment. Only its jobs get them, after approval if it requires that.
    #[arg(long, value_name = "NAME")]
    environment: Option<String>,
}

impl Of {
    /// Returns the query for the API path; empty for the repository's own.
    pub(super) fn query(&self) -> String {
        self.environment.as_ref().map(|name| format!("?environment={}", escaped(name))).unwrap_or_default()
    }

    /// Names the owner in words.
    pub(super) fn shown(&self, repo: &RepoName) -> String {
        match &self.environment {
            None => repo.to_string(),
            Some(name) => format!("the environment {name} of {repo}"),
        }
    }
}

/// Returns the exit code.
pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::Set { repo, name, of, from_file, limits } => {
            let value = match from_file {
                Some(path) => value_in(&path)?,
                None => value_of(std::io::stdin(), Path::new("-"))?,
            };
            warn_of_short(&name, &value);
            let body =
                PutSecret { value: Some(value), limits: limits.wanted(client, &repo, &name, &of).await? };
            let answer = client.call(Method::PUT, &path(&repo, &name, &of), &body).await?;
            let limits = body.limits.map(|limits| format!(" ({limits})")).unwrap_or_default();
            let done = if answer["existed"] == true { "has a new value" } else { "is stored" };
            client.print_result(
                &answer,
                &format!("the secret {name} of {} {done}{limits}", of.shown(&repo)),
                json,
            )?;
        }
        Command::Limit { repo, name, of, limits } => {
            let limits = limits.wanted(client, &repo, &name, &of).await?.unwrap_or_default();
            let done = format!("the secret {name} of {} is changed ({limits})", of.shown(&repo));
            let body = PutSecret { value: None, limits: Some(limits) };
            client.print_result(
                &client.call(Method::PUT, &path(&repo, &name, &of), &body).await?,
                &done,
                json,
            )?;
        }
        Command::List { repo, of } => {
            let answer: serde_json::Value =
                client.get(&format!("{}/secrets{}", at(&repo), of.query())).await?;
            if json {
                table::pretty(&answer)?;
                return Ok(0);
            }
            let SecretNames { names, limits } = client.take(answer)?;
            for name in names {
                table::print(
                    &limits.get(&name).map_or(name.clone(), |limits| format!("{name}  ({limits})")),
                )?;
            }
        }
        Command::Remove { repo, name, of } => {
            let answer = client.call(Method::DELETE, &path(&repo, &name, &of), &json!({})).await?;
            client.print_result(
                &answer,
                &format!("the secret {name} of {} is removed", of.shown(&repo)),
                json,
            )?;
        }
    }
    Ok(0)
}

/// Shorter secrets occur in many words by chance.
const SHORT: usize = 4;

/// Warns that a secret is so short that masking it makes logs unreadable.
pub(super) fn warn_of_short(name: &str, value: &str) {
    let count = value.chars().count();
    if (1..SHORT).contains(&count) {
        let characters = if count == 1 { "character" } else { "characters" };
        table::say(&format!(
            "the secret {name} has only {count} {characters}: logs show *** wherever the same text occurs"
        ));
    }
}

/// Reads a file without the byte order mark and the last newlines, which editors add.
pub(super) fn value_in(path: &Path) -> Result<String, Failure> {
    let file = std::fs::File::open(path);
    value_of(file.map_err(|source| Failure::Input { path: path.to_owned(), source })?, path)
}

fn value_of(from: impl Read, path: &Path) -> Result<String, Failure> {
    let mut text = String::new();
    // Read slightly more than the limit, so that the API can refuse the value and name the limit.
    let most = MAX_SECRET_BYTES as u64 + 6;
    let read = from.take(most).read_to_string(&mut text);
    read.map_err(|source| Failure::Input { path: path.to_owned(), source })?;
    Ok(text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']).to_owned())
}

fn path(repo: &RepoName, name: &str, of: &Of) -> String {
    format!("{}/secrets/{}{}", at(repo), escaped(name), of.query())
}

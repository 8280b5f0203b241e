//! `troupe environment`.

use clap::Subcommand;
use domain::RepoName;
use reqwest::Method;
use serde_json::json;

use super::client::escaped;
use super::repos::at;
use super::{Client, Failure, span, table};
use crate::api::dto::{EnvironmentView, PutEnvironment};
use crate::api::page::Page;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create or change an environment of a repository.
    Set {
        /// Name of the repository.
        repo: RepoName,
        /// Name of the environment, as jobs refer to it; case does not matter.
        name: String,
        /// Hold its jobs until somebody approves them (troupe job approve).
        #[arg(long)]
        approval: bool,
        /// Need no approval from now on. Without any option, that is the default.
        #[arg(long, conflicts_with = "approval")]
        no_approval: bool,
        /// Refuse approval with the token that started the run; unchanged if omitted.
        #[arg(long, requires = "approval", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
        prevent_self_review: Option<bool>,
        /// Branch or full ref whose runs may use it, such as main or 'refs/tags/v*'; can be repeated, and replaces the list.
        #[arg(long = "ref", value_name = "PATTERN")]
        refs: Vec<String>,
        /// Let every ref use it, as a new environment does.
        #[arg(long, conflicts_with = "refs")]
        any_ref: bool,
        /// Hold its jobs for this long, such as 30m or 2h; 0 for no timer.
        #[arg(long, value_name = "TIME", value_parser = span::short_seconds)]
        wait: Option<u32>,
    },
    /// List a repository's environments.
    List {
        /// Name of the repository.
        repo: RepoName,
    },
    /// Remove an environment and its secrets; jobs that wait for its approval start.
    Remove {
        /// Name of the repository.
        repo: RepoName,
        /// Name of the environment.
        name: String,
    },
}

/// Returns the exit code.
pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::Set { repo, name, approval, no_approval, prevent_self_review, refs, any_ref, wait } => {
            let refs = (any_ref || !refs.is_empty()).then_some(refs);
            // Nobody who adds a rule means to remove the approval.
            let approval = (approval || no_approval || refs.is_none() && wait.is_none()).then_some(approval);
            let wanted = PutEnvironment { approval, prevent_self_review, refs, wait_seconds: wait };
            let answer = client.call(Method::PUT, &path(&repo, &name), &wanted).await?;
            let all: Page<EnvironmentView> = client.get(&format!("{}/environments", at(&repo))).await?;
            let rules = all.items.iter().find(|one| one.name == name).map(rules).unwrap_or_default();
            client.print_result(
                &answer,
                &format!("jobs for the environment {name} of {repo} {rules}"),
                json,
            )?;
        }
        Command::List { repo } => {
            let answer: serde_json::Value = client.get(&format!("{}/environments", at(&repo))).await?;
            if json {
                table::pretty(&answer)?;
                return Ok(0);
            }
            let Page { items, .. }: Page<EnvironmentView> = client.take(answer)?;
            let row = |one: EnvironmentView| {
                let refs = if one.refs.is_empty() { "any".to_owned() } else { domain::full_refs(&one.refs) };
                vec![
                    one.name.clone(),
                    one.approval_in_words().to_owned(),
                    refs,
                    table::or_dash(wait(&one).as_deref()),
                ]
            };
            table::table(&["name", "approval", "refs", "wait"], items.into_iter().map(row))?;
        }
        Command::Remove { repo, name } => {
            let answer = client.call(Method::DELETE, &path(&repo, &name), &json!({})).await?;
            client.print_result(&answer, &format!("the environment {name} of {repo} is removed"), json)?;
        }
    }
    Ok(0)
}

fn wait(environment: &EnvironmentView) -> Option<String> {
    (environment.wait_seconds > 0).then(|| pages::text::duration(u64::from(environment.wait_seconds) * 1000))
}

/// Continues a sentence about its jobs.
fn rules(environment: &EnvironmentView) -> String {
    let approval = match (environment.approval, environment.prevent_self_review) {
        (true, true) => "wait for approval by somebody else",
        (true, false) => "wait for approval",
        (false, _) => "need no approval",
    };
    let timer = wait(environment).map(|time| format!(", and wait for {time}")).unwrap_or_default();
    let refs =
        if environment.refs.is_empty() { "any ref".to_owned() } else { domain::full_refs(&environment.refs) };
    format!("{approval}{timer}; they can come from {refs}")
}

fn path(repo: &RepoName, name: &str) -> String {
    format!("{}/environments/{}", at(repo), escaped(name))
}

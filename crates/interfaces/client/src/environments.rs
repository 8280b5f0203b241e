//! `troupe environment`: manages a repository's deployment environments and their protection rules.

use std::collections::BTreeSet;

use clap::Subcommand;
use common::duration;
use domain::RepoName;

use super::failure::EXIT_REFUSED;
use super::pagination::{self, Limit, ListFormat};
use super::{Client, Failure, checkout_repo, confirm_removal, output, run_view, table, times};
use api_model::Problem;
use api_model::dto::{self, DeploymentView, EnvironmentView};
use api_model::operations::deployments::ListDeployments;
use api_model::operations::environments::{ListEnvironments, PutEnvironment, RemoveEnvironment};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create an environment of a repository, or change the rules that you name.
    #[command(alias = "add")]
    Set(SetArgs),
    /// Change the rules that you name, of an environment that exists.
    Edit(SetArgs),
    /// Show an environment's rules and its last deployments.
    #[command(allow_missing_positional = true)]
    Show {
        #[arg(help = checkout_repo::REPO_HELP)]
        repo: Option<RepoName>,
        /// Name of the environment.
        name: String,
        #[command(flatten)]
        limit: Limit,
    },
    /// Repeat an earlier deployment with its inputs, commits and files; shows what would change first.
    Rollback(super::rollback::Args),
    /// List a repository's environments.
    List {
        #[arg(help = checkout_repo::REPO_HELP)]
        repo: Option<RepoName>,
    },
    /// Remove an environment and its secrets; if it has rules, its jobs that have not started fail.
    #[command(allow_missing_positional = true)]
    Remove {
        #[arg(help = checkout_repo::REPO_HELP)]
        repo: Option<RepoName>,
        /// Name of the environment.
        name: String,
        /// Remove it without asking, even if it has secrets.
        #[arg(long, short)]
        yes: bool,
    },
}

#[derive(Debug, clap::Args)]
#[command(allow_missing_positional = true)]
pub struct SetArgs {
    #[arg(help = checkout_repo::REPO_HELP)]
    repo: Option<RepoName>,
    /// Name of the environment, as jobs refer to it; case does not matter.
    name: String,
    /// Hold its jobs until somebody approves them (troupe job approve).
    #[arg(long)]
    approval: bool,
    /// Stop requiring approval; jobs that wait for one go on waiting.
    #[arg(long, conflicts_with = "approval")]
    no_approval: bool,
    /// Person, group:NAME or token:NAME that may approve its jobs; implies --approval, can be repeated, and
    /// replaces the list.
    #[arg(long = "reviewer", value_name = "WHO", conflicts_with = "no_approval")]
    reviewers: Vec<String>,
    /// Let every developer approve its jobs, which is the default for a new one.
    #[arg(long, conflicts_with = "reviewers")]
    no_reviewer: bool,
    /// Refuse approval by whoever pushed, dispatched or reran the run, or had a shell in it.
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    prevent_self_review: Option<bool>,
    /// Branch or full ref whose runs may use it, such as main or 'refs/tags/v*'; can be repeated, and
    /// replaces the list.
    #[arg(long = "ref", value_name = "PATTERN")]
    refs: Vec<String>,
    /// Let every ref use the environment, which is the default for a new one.
    #[arg(long, conflicts_with = "refs")]
    any_ref: bool,
    /// Hold its jobs for this long, such as 30m or 2h; 0 for no timer.
    #[arg(long, value_name = "TIME", value_parser = duration::parse_seconds::<u32>)]
    wait: Option<u32>,
}

pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::Set(args) => set(client, args, json).await?,
        Command::Edit(args) => {
            let repo = checkout_repo::name_or_default(client, args.repo.as_ref()).await?;
            find(client, &repo, &args.name).await?.ok_or_else(|| missing(&repo, &args.name))?;
            set(client, args, json).await?;
        }
        Command::Show { repo, name, limit } => {
            show(client, &checkout_repo::name_or_default(client, repo).await?, &name, limit, json).await?
        }
        Command::Rollback(args) => return super::rollback::run(client, args, json).await,
        Command::List { repo } => {
            let repo = checkout_repo::name_or_default(client, repo).await?;
            let answer = client.call(&ListEnvironments { repo: repo.clone() }).await?;
            if json {
                output::print_json(&answer)?;
                return Ok(0);
            }
            let items = answer.parse()?.items;
            let unregistered = unregistered(client, repo, &items).await;
            let warnings = Vec::from_iter(items.iter().flat_map(named_warnings));
            let row = |one: EnvironmentView| {
                let refs = if one.refs.is_empty() { "any".to_owned() } else { domain::full_refs(&one.refs) };
                vec![
                    one.name.clone(),
                    one.describe_approval().to_owned(),
                    refs,
                    table::or_dash(wait_timer(&one).as_deref()),
                    table::or_dash(one.approval.then(|| one.reviewers.join(",")).as_deref()),
                ]
            };
            table::print(&["name", "approval", "refs", "wait", "reviewers"], items.into_iter().map(row))?;
            output::warn(warnings);
            if !unregistered.is_empty() {
                output::notice(&table::one_line(&format!(
                    "jobs also deploy to these, which have no rules: {}",
                    unregistered.join(", ")
                )));
            }
        }
        Command::Remove { repo, name, yes } => {
            let repo = checkout_repo::name_or_default(client, repo).await?;
            if !yes && !confirm_removal::confirm_environment(client, &repo, &name, json).await? {
                return Ok(EXIT_REFUSED);
            }
            let answer =
                client.call(&RemoveEnvironment { repo: repo.clone(), environment: name.clone() }).await?;
            output::print_result(&answer, &format!("the environment {name} of {repo} is removed"), json)?;
            output::warn(answer.parse()?.warnings);
        }
    }
    Ok(0)
}

fn named_warnings(environment: &EnvironmentView) -> impl Iterator<Item = String> {
    environment.warnings.iter().map(|warning| format!("{}: {warning}", environment.name))
}

async fn set(client: &Client, args: SetArgs, json: bool) -> Result<(), Failure> {
    let SetArgs {
        repo,
        name,
        approval,
        no_approval,
        reviewers,
        no_reviewer,
        prevent_self_review,
        refs,
        any_ref,
        wait,
    } = args;
    let repo = checkout_repo::name_or_default(client, repo).await?;
    let refs = (any_ref || !refs.is_empty()).then_some(refs);
    let reviewers = (no_reviewer || !reviewers.is_empty()).then_some(reviewers);
    let approval = (approval || no_approval).then_some(approval);
    let body = dto::PutEnvironment { approval, prevent_self_review, refs, wait_seconds: wait, reviewers };
    let answer =
        client.call_with(&PutEnvironment { repo: repo.clone(), environment: name.clone() }, &body).await?;
    let all = client.get(&ListEnvironments { repo: repo.clone() }).await?;
    output::warn(answer.parse()?.warnings);
    let rules = all.items.iter().find(|one| one.name == name).map(describe_rules).unwrap_or_default();
    output::print_result(&answer, &format!("jobs for the environment {name} of {repo} {rules}"), json)?;
    Ok(())
}

async fn find(client: &Client, repo: &str, name: &str) -> Result<Option<EnvironmentView>, Failure> {
    let all = client.get(&ListEnvironments { repo: repo.to_owned() }).await?.items;
    Ok(all.into_iter().find(|one| one.name.to_lowercase() == name.to_lowercase()))
}

/// Returns the other environments of the newest deployments. They are only a hint, so errors are ignored.
async fn unregistered(client: &Client, repo: String, known: &[EnvironmentView]) -> Vec<String> {
    let request = ListDeployments { repo, limit: None, cursor: None, environment: None };
    let used = client.get(&request).await.map(|page| page.items).unwrap_or_default();
    let mut names = BTreeSet::from_iter(used.iter().map(|one| one.environment.to_lowercase()));
    names.retain(|name| known.iter().all(|one| one.name.to_lowercase() != *name));
    names.into_iter().collect()
}

fn missing(repo: &str, name: &str) -> Problem {
    Problem::not_found("environment", &format!("{name:?} in {repo}; add it with `troupe environment set`"))
}

/// A job may also name an environment that nobody has registered.
async fn show(client: &Client, repo: &str, name: &str, limit: Limit, json: bool) -> Result<(), Failure> {
    let environment = find(client, repo, name).await?;
    let request = |limit, cursor| ListDeployments {
        repo: repo.to_owned(),
        limit,
        cursor,
        environment: Some(name.to_owned()),
    };
    let deployments = pagination::fetch(client, limit, request).await?;
    let items = deployments.raw_page()?.items;
    if environment.is_none() && items.is_empty() {
        return Err(missing(repo, name).into());
    }
    if json {
        return output::print_json(&serde_json::json!({ "environment": environment, "deployments": items }));
    }
    let rules = environment.as_ref().map_or_else(|| "have no rules".to_owned(), describe_rules);
    output::print(&table::sanitize(&format!("jobs for the environment {name} of {repo} {rules}")))?;
    output::warn(environment.map(|one| one.warnings).unwrap_or_default());
    let row = |one: DeploymentView| {
        vec![
            format!("{repo}#{}", one.run_number),
            one.record.full_name.clone(),
            describe_state(&one),
            run_view::short_commit(one.deployed_commit()),
            one.git_ref.trim_start_matches("refs/heads/").to_owned(),
            table::or_dash(Some(&one.sender)),
            table::or_dash(one.approved_by.as_deref()),
            times::relative(one.finished_at),
            table::or_dash(one.rollback.map(|it| it.reason).or(one.fate.map(|it| it.message)).as_deref()),
            one.record.build.to_string(),
            table::or_dash(Some(&one.record.describe_values().join(", "))),
        ]
    };
    let columns =
        &["run", "job", "state", "commit", "ref", "by", "approved by", "finished", "reason", "build", "with"];
    ListFormat { noun: "deployments", columns, row: &row }.print(&deployments, false)
}

fn describe_state(deployment: &DeploymentView) -> String {
    let mut words = vec![deployment.status.clone()];
    words.extend(deployment.is_current.then(|| "current".to_owned()));
    words.extend(deployment.rollback.as_ref().map(|_| "rollback".to_owned()));
    words.extend(deployment.is_partial.then(|| "partial".to_owned()));
    words.extend(deployment.has_failed_check.then(|| "a later check failed".to_owned()));
    words.extend(deployment.fate.as_ref().map(|fate| fate.code.replace('_', " ")));
    words.extend(deployment.rollback_refusal.as_ref().map(|_| "cannot be repeated".to_owned()));
    words.join(", ")
}

fn wait_timer(environment: &EnvironmentView) -> Option<String> {
    (environment.wait_seconds > 0).then(|| duration::format(u64::from(environment.wait_seconds) * 1000))
}

/// Describes an environment's protection rules. The text completes the sentence "jobs for the environment
/// NAME of REPO ...".
fn describe_rules(environment: &EnvironmentView) -> String {
    let approval = match (environment.approval, environment.prevent_self_review) {
        (true, true) => "wait for approval by somebody else",
        (true, false) => "wait for approval",
        (false, _) => "need no approval",
    };
    let reviewers = match environment.describe_unused_rules() {
        Some(unused) => format!(" (so {unused})"),
        None if environment.reviewers.is_empty() => String::new(),
        None => format!(" (reviewers: {})", environment.reviewers.join(", ")),
    };
    let timer = wait_timer(environment).map(|time| format!(", and wait for {time}")).unwrap_or_default();
    let refs =
        if environment.refs.is_empty() { "any ref".to_owned() } else { domain::full_refs(&environment.refs) };
    format!("{approval}{reviewers}{timer}; they can come from {refs}")
}

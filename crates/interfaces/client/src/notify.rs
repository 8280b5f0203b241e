//! `troupe notify`: manages notification rules.

use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand};

use super::pagination::ListFormat;
use super::{Client, Failure, input, output, personal_mail, table, times};
use api_model::dto::{NotifyOn, PutRule, PutRuleReply, RuleTestResult, RuleView};
use api_model::operations::notifications::{
    ListNotificationRules, PutNotificationRule, RemoveNotificationRule, TestNotificationRule,
};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Add a rule or replace it; prints the secret that signs its webhooks, if one is created.
    #[command(visible_alias = "edit")]
    Add(Box<AddArgs>),
    /// List rules, with their waiting messages and last errors.
    List {
        #[command(flatten)]
        owner: Owner,
    },
    /// Show a rule.
    Show {
        /// Name of the rule.
        name: String,
        #[command(flatten)]
        owner: Owner,
    },
    /// Show or choose which mail you get about your own runs and reviews.
    Me(personal_mail::Args),
    /// Remove a rule and its waiting messages.
    Remove {
        /// Name of the rule.
        name: String,
        #[command(flatten)]
        owner: Owner,
    },
    /// Send a test message now; the exit code is 1 if the receiver does not accept it.
    Test {
        /// Name of the rule.
        name: String,
        #[command(flatten)]
        owner: Owner,
    },
}

#[derive(Debug, Args)]
pub struct Owner {
    /// Use this repository's own rules, which its maintainers manage [default: the cluster's rules].
    #[arg(long, value_name = "REPO")]
    in_repo: Option<String>,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("receiver").required(true))]
pub struct AddArgs {
    /// Name of the rule: letters, digits, . _ and -.
    name: String,
    /// Send webhooks to this URL.
    #[arg(long, visible_alias = "url", value_name = "URL", group = "receiver")]
    webhook: Option<String>,
    /// Send the webhooks in the format of this chat service [default: standard, Troupe's own JSON].
    #[arg(long, conflicts_with = "mail", ignore_case = true, value_parser = domain::WebhookFormat::NAMES)]
    format: Option<String>,
    /// Send mail to this address; can be repeated.
    #[arg(long, value_name = "ADDRESS", group = "receiver")]
    mail: Vec<String>,
    /// File with the secret that signs the webhooks, in the form whsec_BASE64.
    #[arg(long, value_name = "FILE", conflicts_with = "mail")]
    secret_file: Option<PathBuf>,
    /// Report only runs of these repositories, separated by commas.
    #[arg(long, value_delimiter = ',')]
    repo: Vec<String>,
    /// Report only runs of these branches or patterns, separated by commas.
    #[arg(long, value_delimiter = ',')]
    branch: Vec<String>,
    /// Report runs of pull requests, too.
    #[arg(long)]
    pull_requests: bool,
    /// What to report: failure, recovery, or approval for a job that waits for its reviewers [default: failure,recovery].
    #[arg(long, value_name = "WHEN", value_delimiter = ',', value_parser = parse_trigger)]
    on: Option<Vec<NotifyOn>>,
    #[command(flatten)]
    owner: Owner,
}

pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    let owner = match &command {
        Command::Add(rule) => &rule.owner,
        Command::List { owner }
        | Command::Show { owner, .. }
        | Command::Remove { owner, .. }
        | Command::Test { owner, .. } => owner,
        Command::Me(_) => return execute(client, command, json).await,
    };
    let is_of_cluster = owner.in_repo.is_none();
    execute(client, command, json).await.map_err(|failure| match failure {
        Failure::Problem(problem) if problem.code == api_model::Code::Forbidden && is_of_cluster => {
            Failure::NotOwnRules(problem)
        }
        other => other,
    })
}

const FORMAT: ListFormat<'_, RuleView> = ListFormat {
    noun: "notification rules",
    columns: &["name", "to", "on", "repos", "branches", "pending", "dropped", "last sent", "last error"],
    row: &row,
};

async fn execute(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::Add(rule) => add(client, *rule, json).await?,
        Command::List { owner } => {
            FORMAT.print(&client.call(&ListNotificationRules { repo: owner.in_repo }).await?, json)?
        }
        Command::Show { name, owner } => {
            FORMAT.print_one(
                &client.call(&ListNotificationRules { repo: owner.in_repo }).await?,
                &["name"],
                &name,
                json,
            )?;
        }
        Command::Me(args) => personal_mail::run(client, args, json).await?,
        Command::Remove { name, owner } => {
            let answer =
                client.call(&RemoveNotificationRule { name: name.clone(), repo: owner.in_repo }).await?;
            output::print_result(&answer, &format!("rule {name} is removed"), json)?;
        }
        Command::Test { name, owner } => {
            let answer =
                client.call(&TestNotificationRule { name: name.clone(), repo: owner.in_repo }).await?;
            let RuleTestResult { sent, error } = answer.parse()?;
            let result = error.map_or_else(|| "was accepted".to_owned(), |why| format!("failed: {why}"));
            output::print_result(&answer, &format!("the test message of rule {name} {result}"), json)?;
            return Ok(u8::from(!sent));
        }
    }
    Ok(0)
}

async fn add(client: &Client, rule: AddArgs, json: bool) -> Result<(), Failure> {
    let trimmed = |items: &[String]| items.iter().map(|item| item.trim().to_owned()).collect();
    let body = PutRule {
        repos: trimmed(&rule.repo),
        branches: trimmed(&rule.branch),
        pull_requests: rule.pull_requests,
        on: rule.on,
        url: rule.webhook,
        format: rule.format.map(|name| name.to_lowercase()),
        secret: rule.secret_file.as_deref().map(input::read_secret_file).transpose()?,
        mail: rule.mail,
    };
    let option = rule.owner.in_repo.as_ref().map(|repo| format!(" --in-repo {repo}")).unwrap_or_default();
    let answer =
        client.call_with(&PutNotificationRule { name: rule.name, repo: rule.owner.in_repo }, &body).await?;
    if json {
        return output::print_json(&answer);
    }
    let PutRuleReply { name, existed, secret } = answer.parse()?;
    let done = if existed { "replaced" } else { "added" };
    output::notice(&format!("rule {name} is {done}; to try it: troupe notify test {name}{option}"));
    if let Some(secret) = secret {
        output::notice("the secret that signs its webhooks is shown only now");
        output::print(&secret)?;
    }
    Ok(())
}

fn row(rule: RuleView) -> Vec<String> {
    let or_all = |items: &[String]| if items.is_empty() { "all".to_owned() } else { items.join(",") };
    let on = Vec::from_iter(rule.occasions().into_iter().map(trigger_name)).join(",");
    let chat = rule.format.filter(|format| format != "standard").map(|format| format!(" ({format})"));
    let error = rule.last_error.map(|why| format!("{}: {why}", times::relative(rule.last_error_at)));
    vec![
        rule.name,
        rule.server.unwrap_or_else(|| rule.mail.join(",")) + &chat.unwrap_or_default(),
        on,
        or_all(&rule.repos),
        or_all(&rule.branches) + if rule.pull_requests { " and pull requests" } else { "" },
        rule.pending.to_string(),
        rule.dropped.to_string(),
        times::relative(rule.last_sent_at),
        table::or_dash(error.as_deref()),
    ]
}

fn trigger_name(on: NotifyOn) -> &'static str {
    match on {
        NotifyOn::Failure => "failure",
        NotifyOn::Recovery => "recovery",
        NotifyOn::Approval => "approval",
    }
}

fn parse_trigger(text: &str) -> Result<NotifyOn, &'static str> {
    let mut all = [NotifyOn::Failure, NotifyOn::Recovery, NotifyOn::Approval].into_iter();
    all.find(|on| trigger_name(*on).eq_ignore_ascii_case(text.trim()))
        .ok_or("expected failure, recovery or approval")
}

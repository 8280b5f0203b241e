//! `troupe queue`: shows shares, limits and the next jobs, and reads or replaces the policy.

use std::path::{Path, PathBuf};

use reqwest::Method;
use serde_json::Value;

use super::{Client, Failure, policy_file, table};
use crate::api::dto::{PolicyPut, QueuePolicy, QueueView, TurnView};
use crate::api::page;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Show at most this many jobs, up to 500.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..=page::MAX as i64))]
    limit: u16,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Print the policy as TOML, or replace it.
    Policy {
        #[command(subcommand)]
        command: Option<PolicyCommand>,
    },
}

#[derive(Debug, clap::Subcommand)]
enum PolicyCommand {
    /// Replace the whole policy; keys that the file leaves out get their defaults.
    Set {
        /// TOML or JSON file; `-` is the standard input.
        file: PathBuf,
    },
}

/// Returns the exit code.
pub async fn run(client: &Client, args: &Args, json: bool) -> Result<u8, Failure> {
    match &args.command {
        None => show(client, args.limit, json).await?,
        Some(Command::Policy { command: None }) => print_policy(client, json).await?,
        Some(Command::Policy { command: Some(PolicyCommand::Set { file }) }) => {
            set_policy(client, file, json).await?
        }
    }
    Ok(0)
}

async fn show(client: &Client, limit: u16, json: bool) -> Result<(), Failure> {
    let answer: Value = client.get(&format!("/v1/queue?limit={limit}")).await?;
    if json {
        return table::pretty(&answer);
    }
    let queue: QueueView = client.take(answer)?;
    table::fields(&[
        ("queued", queue.queued.to_string()),
        ("aging", queue.aging()),
        ("preemptions", queue.preemptions()),
    ])?;
    table::print("")?;
    table::table(&QueueView::SCOPE_COLUMNS, queue.scope_rows())?;
    if !queue.next.is_empty() {
        table::print("")?;
        table::table(
            &["id", "name", "share", "position", "priority", "waited", "reason"],
            queue.next.iter().map(row),
        )?;
    }
    if queue.queued > queue.next.len() {
        table::say(&format!("showing {} of {} queued jobs (--limit)", queue.next.len(), queue.queued));
    }
    Ok(())
}

fn row(TurnView { job, share, position, .. }: &TurnView) -> Vec<String> {
    vec![
        job.id.clone(),
        pages::text::shorten(&job.name, 40),
        share.clone(),
        position.to_string(),
        job.priority.to_string(),
        table::age(job.queued_at),
        table::or_dash(job.reason.as_deref()),
    ]
}

async fn print_policy(client: &Client, json: bool) -> Result<(), Failure> {
    let answer: Value = client.get("/v1/queue/policy").await?;
    if json {
        return table::pretty(&answer);
    }
    let policy: QueuePolicy = client.take(answer)?;
    let text = toml::to_string(&policy).map_err(|error| client.bad(error.to_string()))?;
    text.lines().try_for_each(table::print)
}

async fn set_policy(client: &Client, file: &Path, json: bool) -> Result<(), Failure> {
    let answer = client.call(Method::PUT, "/v1/queue/policy", &policy_file::read(file)?).await?;
    for warning in client.take::<PolicyPut>(answer.clone())?.warnings {
        table::say(&format!("warning: {warning}"));
    }
    client.print_result(&answer, "the queue's policy is replaced", json)
}

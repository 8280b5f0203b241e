//! `troupe queue`: shows shares, limits and the next jobs, and reads or replaces the policy.

use std::path::{Path, PathBuf};

use super::{Client, Failure, output, policy_file, table, times};
use api_model::dto::{OrderView, QueueView, TurnView};
use api_model::operations::policy::{GetQueuePolicy, PutQueuePolicy};
use api_model::operations::queue::GetQueue;
use api_model::page;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Show at most this many jobs, up to 500.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..=page::MAX_LIMIT as i64))]
    limit: u16,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// List the shares and the next jobs; the default.
    #[command(alias = "show")]
    List,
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

pub async fn run(client: &Client, args: &Args, json: bool) -> Result<u8, Failure> {
    match &args.command {
        None | Some(Command::List) => show(client, args.limit, json).await?,
        Some(Command::Policy { command: None }) => print_policy(client, json).await?,
        Some(Command::Policy { command: Some(PolicyCommand::Set { file }) }) => {
            set_policy(client, file, json).await?
        }
    }
    Ok(0)
}

async fn show(client: &Client, limit: u16, json: bool) -> Result<(), Failure> {
    let answer = client.call(&GetQueue { limit: Some(limit.into()) }).await?;
    if json {
        return output::print_json(&answer);
    }
    let queue = answer.parse()?;
    table::print_fields(&[
        ("queued", queue.queued.to_string()),
        ("aging", queue.aging()),
        ("preemptions", queue.preemptions()),
    ])?;
    output::print("")?;
    table::print(&QueueView::SCOPE_COLUMNS, queue.scope_rows())?;
    if !queue.next.is_empty() {
        output::print("")?;
        table::print(
            &["id", "name", "share", "position", "priority", "waited", "reason"],
            queue.next.iter().map(row),
        )?;
    }
    if queue.queued > queue.next.len() {
        output::notice(&format!("showing {} of {} queued jobs (--limit)", queue.next.len(), queue.queued));
    }
    Ok(())
}

fn row(TurnView { job, share, position, order, .. }: &TurnView) -> Vec<String> {
    vec![
        job.id.clone(),
        common::text::shorten(&job.name, 40),
        share.clone(),
        position.to_string(),
        job.priority.to_string(),
        times::age(job.queued_at),
        OrderView::annotate(&table::or_dash(job.reason.as_deref()), order),
    ]
}

async fn print_policy(client: &Client, json: bool) -> Result<(), Failure> {
    let answer = client.call(&GetQueuePolicy {}).await?;
    if json {
        return output::print_json(&answer);
    }
    let policy = answer.parse()?;
    let text = toml::to_string(&policy).map_err(|error| client.bad_answer(error))?;
    text.lines().try_for_each(output::print)
}

async fn set_policy(client: &Client, file: &Path, json: bool) -> Result<(), Failure> {
    let answer = client.call_with(&PutQueuePolicy {}, &policy_file::read(file)?).await?;
    for warning in answer.parse()?.warnings {
        output::notice(&format!("warning: {warning}"));
    }
    output::print_result(&answer, "the queue's policy is replaced", json)
}

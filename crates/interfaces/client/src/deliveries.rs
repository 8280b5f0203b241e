//! `troupe delivery`: lists, shows or cancels deliveries (accepted webhooks, dispatches and schedule ticks).

use std::time::Duration;

use clap::Subcommand;
use domain::{DeliveryId, RepoName};

use super::pagination::{self, Limit, ListFormat};
use super::{Client, Failure, output, run_view, table, times};
use api_model::dto::{DeliveryView, RunView};
use api_model::operations::deliveries::{CancelDelivery, GetDelivery, ListDeliveries};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Id of a delivery, to show its state and its runs [default: list deliveries].
    id: Option<DeliveryId>,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List deliveries, newest first.
    List {
        /// Show only the deliveries of this repository.
        #[arg(long, value_name = "NAME")]
        repo: Option<RepoName>,
        /// Show only the deliveries that are not expanded yet.
        #[arg(long)]
        waiting: bool,
        #[command(flatten)]
        limit: Limit,
    },
    /// Show the state and the runs of a delivery.
    Show {
        /// Id of the delivery.
        id: DeliveryId,
    },
    /// Cancel a delivery that is not expanded yet, so that it starts no runs.
    Cancel {
        /// Id of the delivery.
        id: DeliveryId,
    },
}

pub async fn run(client: &Client, args: Args, json: bool) -> Result<u8, Failure> {
    match (args.id, args.command) {
        (Some(id), None) | (None, Some(Command::Show { id })) => show(client, id, json).await?,
        (None, None) => list(client, ListDeliveries::default(), Limit::default(), json).await?,
        (None, Some(Command::List { repo, waiting, limit })) => {
            let repo = repo.map(|repo| repo.to_string());
            let waiting = waiting.then_some(true);
            list(client, ListDeliveries { repo, waiting, ..ListDeliveries::default() }, limit, json).await?;
        }
        (None, Some(Command::Cancel { id })) => {
            let answer = client.call(&CancelDelivery { delivery: id.to_string() }).await?;
            output::print_result(&answer, &format!("delivery {id} starts no runs"), json)?;
        }
        (Some(_), Some(_)) => return Err(Failure::IdAndCommand),
    }
    Ok(0)
}

/// Waits until a delivery is expanded, and returns its runs. Fails if it has started none.
pub async fn wait_for_runs(client: &Client, id: DeliveryId) -> Result<Vec<RunView>, Failure> {
    let mut shown = String::new();
    let delivery = loop {
        let delivery = client.get(&GetDelivery { delivery: id.to_string() }).await?;
        if delivery.state == "expanded" {
            break delivery;
        }
        if !delivery.reason.is_empty() && delivery.reason != shown {
            output::notice(&format!("delivery {id} waits: {}", table::one_line(&delivery.reason)));
            shown = delivery.reason;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    if delivery.runs.is_empty() {
        return Err(Failure::WrongInput { why: delivery.reason });
    }
    let mut runs = Vec::new();
    for run in &delivery.runs {
        runs.push(run_view::fetch(client, client.parse_id(run)?).await?);
    }
    Ok(runs)
}

async fn list(client: &Client, filter: ListDeliveries, limit: Limit, json: bool) -> Result<(), Failure> {
    let list =
        pagination::fetch(client, limit, |limit, cursor| ListDeliveries { limit, cursor, ..filter.clone() })
            .await?;
    let columns = ["delivery", "repo", "event", "ref", "state", "tries", "runs", "age", "reason"];
    let row = |one: DeliveryView| {
        vec![
            one.id,
            table::or_dash(one.repo.as_deref()),
            if one.warm_up.is_some() { "warm-up".to_owned() } else { one.event },
            table::or_dash(Some(&one.git_ref)),
            one.state,
            one.tries.to_string(),
            one.runs.len().to_string(),
            times::age(Some(one.accepted_at)),
            table::or_dash(Some(&table::one_line(&one.reason))),
        ]
    };
    ListFormat { noun: "deliveries", columns: &columns, row: &row }.print(&list, json)
}

async fn show(client: &Client, id: DeliveryId, json: bool) -> Result<(), Failure> {
    let answer = client.call(&GetDelivery { delivery: id.to_string() }).await?;
    if json {
        output::print_json(&answer)?;
        return Ok(());
    }
    let delivery = answer.parse()?;
    table::print_fields(&[
        ("delivery", delivery.id),
        ("state", delivery.state),
        ("age", times::age(Some(delivery.accepted_at))),
        ("tries", delivery.tries.to_string()),
        ("reason", delivery.reason),
        ("runs", delivery.runs.join("\n")),
    ])?;
    Ok(())
}

//! `troupe delivery`.

use clap::Subcommand;
use domain::{DeliveryId, RepoName};
use reqwest::Method;
use serde_json::{Value, json};

use super::pages::{self, Limit, Show};
use super::{Client, Failure, table};
use crate::api::dto::DeliveryView;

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

/// Returns the exit code.
pub async fn run(client: &Client, args: Args, json: bool) -> Result<u8, Failure> {
    match (args.id, args.command) {
        (Some(id), None) | (None, Some(Command::Show { id })) => show(client, id, json).await?,
        (None, None) => list(client, &[], Limit::default(), json).await?,
        (None, Some(Command::List { repo, waiting, limit })) => {
            let filters =
                [("repo", repo.as_ref().map(RepoName::as_str)), ("waiting", waiting.then_some("true"))];
            list(client, &filters, limit, json).await?;
        }
        (None, Some(Command::Cancel { id })) => {
            let answer =
                client.call(Method::POST, &format!("/v1/deliveries/{id}/cancel"), &json!({})).await?;
            client.print_result(&answer, &format!("delivery {id} starts no runs"), json)?;
        }
        (Some(_), Some(_)) => return Err(Failure::IdAndCommand),
    }
    Ok(0)
}

async fn list(
    client: &Client,
    filters: &[(&str, Option<&str>)],
    limit: Limit,
    json: bool,
) -> Result<(), Failure> {
    let list = pages::fetch(client, "/v1/deliveries", filters, limit).await?;
    let columns = ["delivery", "repo", "event", "ref", "state", "tries", "runs", "age", "reason"];
    let row = |one: DeliveryView| {
        vec![
            one.id,
            table::or_dash(one.repo.as_deref()),
            one.event,
            table::or_dash(Some(&one.git_ref)),
            one.state,
            one.tries.to_string(),
            one.runs.len().to_string(),
            table::age(Some(one.accepted_at)),
            table::or_dash(Some(&table::one_line(&one.reason))),
        ]
    };
    Show { noun: "deliveries", columns: &columns, row: &row }.list(client, list, json)
}

async fn show(client: &Client, id: DeliveryId, json: bool) -> Result<(), Failure> {
    let answer: Value = client.get(&format!("/v1/deliveries/{id}")).await?;
    if json {
        table::pretty(&answer)?;
        return Ok(());
    }
    let delivery: DeliveryView = client.take(answer)?;
    table::fields(&[
        ("delivery", delivery.id),
        ("state", delivery.state),
        ("age", table::age(Some(delivery.accepted_at))),
        ("tries", delivery.tries.to_string()),
        ("reason", delivery.reason),
        ("runs", delivery.runs.join("\n")),
    ])?;
    Ok(())
}

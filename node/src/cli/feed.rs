//! `troupe events`: follows the changes of the whole cluster.

use domain::RepoName;
use serde_json::Value;

use super::client::escaped;
use super::follow::{Follow, Patience, to_stderr};
use super::reference::RunName;
use super::{Client, Failure, resolve, table};
use crate::api::dto::EventView;
use crate::api::logs::text::timestamp;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Print only these types, separated by commas: run, job, node, or one like run.finished.
    #[arg(long, visible_alias = "type", value_delimiter = ',')]
    types: Vec<String>,
    /// Print only events of this repository.
    #[arg(long)]
    repo: Option<RepoName>,
    /// Print only events of this run and its jobs.
    #[arg(long)]
    run: Option<RunName>,
    /// Print only events of this node and its jobs.
    #[arg(long)]
    node: Option<String>,
    /// Start after the event with this id instead of now; 0-0 replays all that the node has.
    #[arg(long, value_name = "ID")]
    after: Option<String>,
    /// Exit after this many events.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
}

/// Returns the exit code.
pub async fn run(client: &Client, args: Args, json: bool) -> Result<u8, Failure> {
    let run = match &args.run {
        Some(name) => Some(resolve::run(client, name).await?.to_string()),
        None => None,
    };
    let filters = [
        ("types", Some(args.types.join(",")).filter(|types| !types.is_empty())),
        ("repo", args.repo.map(|repo| repo.to_string())),
        ("run", run),
        ("node", args.node),
        ("after", args.after),
    ];
    let query: Vec<_> = filters
        .into_iter()
        .filter_map(|(name, value)| Some(format!("{name}={}", escaped(&value?))))
        .collect();
    let mut follow =
        Follow::new(client, format!("/v1/events?{}", query.join("&")), Patience::default(), to_stderr());
    let mut printed = 0;
    while Some(printed) != args.limit {
        let event = follow.next().await?;
        let data: Value = serde_json::from_str(&event.data).map_err(|error| client.bad(error.to_string()))?;
        if json {
            table::line(&data)?;
        } else {
            table::print(&line(client.take(data)?))?;
        }
        if event.kind == "gap" {
            table::say("some events are missing here; to see how things stand: troupe runs");
        } else {
            printed += 1;
        }
    }
    Ok(0)
}

fn line(event: EventView) -> String {
    let run = event.repo.zip(event.number).map(|(repo, number)| format!("{repo}#{number}")).or(event.run);
    let details = [
        run,
        event.job_name.or(event.job).or(event.workflow),
        event.outcome,
        event.node_name.or(event.node),
        event.drain.and_then(|drains| drains.then(|| "draining".to_owned())),
    ];
    let start = [timestamp(event.at).to_string(), event.id, event.kind];
    start.into_iter().chain(details.into_iter().flatten()).collect::<Vec<_>>().join("  ")
}

//! `troupe events`: prints the cluster's run, job and node events as they happen.

use domain::RepoName;

use super::event_stream::{EventStream, ReconnectPolicy, to_stderr};
use super::reference::RunName;
use super::{Client, Failure, output, resolve};
use api_model::dto::EventView;
use api_model::log_times::timestamp;
use api_model::operations::events::WatchEvents;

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
    /// Start after the event with this id instead of now; 0-0 replays all events that the node still has.
    #[arg(long, value_name = "ID")]
    after: Option<String>,
    /// Exit after this many events.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
}

pub async fn run(client: &Client, args: Args, json: bool) -> Result<u8, Failure> {
    let run = match &args.run {
        Some(name) => Some(resolve::run(client, name).await?.to_string()),
        None => None,
    };
    let filter = WatchEvents {
        types: Some(args.types.join(",")).filter(|types| !types.is_empty()),
        repo: args.repo.map(|repo| repo.to_string()),
        run,
        node: args.node,
        after: args.after,
    };
    let mut stream = EventStream::new(client, &filter, ReconnectPolicy::default(), to_stderr());
    let mut printed = 0;
    while Some(printed) != args.limit {
        let event = stream.next().await?;
        let data = client.parse_reply::<EventView>(event.data.as_bytes())?;
        if json {
            output::print_json_line(&data)?;
        } else {
            output::print(&format_event(data.parse()?))?;
        }
        if output::is_closed() {
            return Ok(0);
        }
        if event.kind == "gap" {
            output::notice("some events are missing here; to see how things stand: troupe runs");
        } else {
            printed += 1;
        }
    }
    Ok(0)
}

fn format_event(event: EventView) -> String {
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

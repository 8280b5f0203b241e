//! `troupe drain`: stops placing jobs on a node, and optionally waits until the node can be removed.

use std::time::{Duration, Instant};

use common::duration;

use super::{Client, Failure, output, storage};
use api_model::dto::Drain;
use api_model::operations::nodes::{DrainNode, GetNode};
use api_model::{Code, Problem};

/// How often `--wait` checks the node's remaining jobs and blobs.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// `--wait` fails if copying the node's blobs makes no progress for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(600);

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Name or id of the node.
    node: String,
    /// End the drain: place jobs on the node again.
    #[arg(long, conflicts_with_all = ["deadline", "now", "wait"])]
    off: bool,
    /// Stop the jobs that still run after this time, and queue them again: seconds, or a value such as 90s,
    /// 30m, 12h or 7d; at most 7 days [default: jobs may finish].
    #[arg(long, value_name = "TIME", value_parser = duration::parse_seconds::<u32>, conflicts_with = "now")]
    deadline: Option<u32>,
    /// Stop the node's jobs now, and queue those again that are safe to repeat.
    #[arg(long)]
    now: bool,
    /// Wait until nothing runs on the node, and other nodes have its logs, artifacts and caches.
    #[arg(long)]
    wait: bool,
}

pub async fn run(client: &Client, args: &Args, json: bool) -> Result<u8, Failure> {
    let Args { node, off, wait, .. } = args;
    let request = Drain { drain: !off, deadline_seconds: if args.now { Some(0) } else { args.deadline } };

    let answer = client.call_with(&DrainNode { node: node.clone() }, &request).await?;
    let words = match request {
        Drain { drain: false, .. } => "takes jobs again".to_owned(),
        Drain { deadline_seconds: None, .. } => "takes no more jobs; the ones it has continue".to_owned(),
        Drain { deadline_seconds: Some(0), .. } => {
            "takes no more jobs; the ones it has are ended and queued again".to_owned()
        }
        Drain { deadline_seconds: Some(seconds), .. } => format!(
            "takes no more jobs; the ones it has continue for {}, then they are ended and queued again",
            duration::format(u64::from(seconds) * 1000)
        ),
    };
    output::print_result(&answer, &format!("{node} {words}"), json)?;
    if *wait {
        wait_until_idle(client, node).await?;
        output::notice(&match storage::describe_sole_copies(&storage::fetch_node(client, node).await?) {
            Some(only) => format!("{node} still has the only copy of {only}"),
            None => format!("{node} is drained"),
        });
    }
    Ok(0)
}

/// Waits until the node runs no jobs and its blobs have been copied to other nodes. Prints the progress.
async fn wait_until_idle(client: &Client, node: &str) -> Result<(), Failure> {
    let mut last_message = String::new();
    let mut last_progress = Instant::now();
    loop {
        let view = client.get(&GetNode { node: node.to_owned() }).await?;
        let left = match view.busy {
            // Blobs cannot be copied from a lost node, so there is nothing to wait for.
            0 if view.lost => return Ok(()),
            0 => match storage::fetch_node(client, node).await?.to_copy {
                0 => return Ok(()),
                blobs => format!(
                    "copying {} from {node} to other nodes",
                    common::text::count(blobs as usize, "blob")
                ),
            },
            1 => format!("1 job still runs on {node}"),
            busy => format!("{busy} jobs still run on {node}"),
        };
        if !view.drain {
            let why = format!("somebody ended the drain: {node} takes jobs again");
            return Err(Problem::new(Code::Conflict, why).into());
        }
        if left != last_message {
            output::notice(&left);
            last_message = left;
            last_progress = Instant::now();
        } else if view.busy == 0 && last_progress.elapsed() > STALL_TIMEOUT {
            let why = format!("timed out {left}; check that they have room. The drain continues");
            return Err(Problem::new(Code::Conflict, why).into());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

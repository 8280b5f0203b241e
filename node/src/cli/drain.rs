//! `troupe drain`.

use std::time::{Duration, Instant};

use reqwest::Method;

use super::client::escaped;
use super::{Client, Failure, span, storage, table};
use crate::api::dto::{Drain, NodeView};
use crate::api::{Code, Problem};

/// Interval between checks of what still runs.
const LOOK: Duration = Duration::from_millis(500);

/// The wait fails if no blob is copied for this long.
const STALLED: Duration = Duration::from_secs(600);

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Name or id of the node.
    node: String,
    /// End the drain: place jobs on the node again.
    #[arg(long, conflicts_with_all = ["deadline", "now", "wait"])]
    off: bool,
    /// End what still runs after this time and queue its jobs again: seconds, or a value such as 90s, 30m,
    /// 12h or 7d; at most 7 days [default: jobs may finish].
    #[arg(long, value_name = "TIME", value_parser = span::short_seconds, conflicts_with = "now")]
    deadline: Option<u32>,
    /// End what runs on the node now, and queue its jobs again.
    #[arg(long)]
    now: bool,
    /// Wait until nothing runs on the node, and other nodes have its logs, artifacts and caches.
    #[arg(long)]
    wait: bool,
}

pub async fn run(client: &Client, args: &Args, json: bool) -> Result<u8, Failure> {
    let Args { node, off, wait, .. } = args;
    let asked = Drain { drain: !off, deadline_seconds: if args.now { Some(0) } else { args.deadline } };
    let path = format!("/v1/nodes/{}/drain", escaped(node));
    let answer = client.call(Method::POST, &path, &asked).await?;
    let words = match asked {
        Drain { drain: false, .. } => "takes jobs again".to_owned(),
        Drain { deadline_seconds: None, .. } => "takes no more jobs; the ones it has continue".to_owned(),
        Drain { deadline_seconds: Some(0), .. } => {
            "takes no more jobs; the ones it has are ended and queued again".to_owned()
        }
        Drain { deadline_seconds: Some(seconds), .. } => format!(
            "takes no more jobs; the ones it has continue for {}, then they are ended and queued again",
            table::duration(u64::from(seconds) * 1000)
        ),
    };
    client.print_result(&answer, &format!("{node} {words}"), json)?;
    if *wait {
        until_idle(client, node).await?;
        if let Some(only) = storage::only_there(&storage::of_node(client, node).await?) {
            table::say(&format!("{node} still has the only copy of {only}"));
        }
    }
    Ok(0)
}

/// Waits until the node has no job and no blob that others need. Prints what is left whenever it changes.
async fn until_idle(client: &Client, node: &str) -> Result<(), Failure> {
    let path = format!("/v1/nodes/{}", escaped(node));
    let (mut said, mut said_at) = (String::new(), Instant::now());
    loop {
        let seen: NodeView = client.get(&path).await?;
        let left = match seen.busy {
            // A lost node can give nothing away.
            0 if seen.lost => return Ok(()),
            0 => match storage::of_node(client, node).await?.to_copy {
                0 => return Ok(()),
                blobs => format!("copying {} from {node} to other nodes", storage::counted(blobs, "blob")),
            },
            1 => format!("1 job still runs on {node}"),
            busy => format!("{busy} jobs still run on {node}"),
        };
        if !seen.drain {
            let why = format!("somebody ended the drain: {node} takes jobs again");
            return Err(Problem::new(Code::Conflict, why).into());
        }
        if left != said {
            table::say(&left);
            (said, said_at) = (left, Instant::now());
        } else if seen.busy == 0 && said_at.elapsed() > STALLED {
            let why = format!("timed out {left}; check that they have room. The drain continues");
            return Err(Problem::new(Code::Conflict, why).into());
        }
        tokio::time::sleep(LOOK).await;
    }
}

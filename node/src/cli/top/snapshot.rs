//! Fetches what `top` shows.

use std::time::Duration;

use super::super::{Client, Failure, table};
use crate::api::Code;
use crate::api::dto::{JobView, MemberRole, MemberView, NodeView, QueueView, RunView};
use crate::api::page::Page;

/// Most entries to fetch of each list.
const LIMIT: usize = 100;
/// A node that takes longer to answer all requests counts as gone.
const TIMEOUT: Duration = Duration::from_secs(8);
/// The part of that time in which the node must reach the leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub struct Snapshot {
    /// The node that answered, and when.
    pub addr: String,
    pub at: u64,
    pub leader: Option<String>,
    pub nodes: Vec<NodeView>,
    /// Queued jobs in the order in which they are due, then held jobs.
    pub queue: Vec<JobView>,
    pub has_more_queued: bool,
    /// Open runs, then finished ones; both newest first.
    pub runs: Vec<RunView>,
    pub has_more_open: bool,
    /// The requested run with its jobs, unless it was removed.
    pub run: Option<RunView>,
}

impl Snapshot {
    /// Tries each address once, starting with the one that answered last.
    pub async fn fetch(client: &Client, run: Option<&str>) -> Result<Self, Failure> {
        let mut untried = client.addr_count();
        loop {
            let node = client.only_present();
            let fetched = tokio::time::timeout(TIMEOUT, Self::fetch_from(&node, run)).await;
            let timed_out = |_| Err(Failure::Unreachable { tried: format!("{} (timed out)", node.addr()) });
            let fetched = fetched.unwrap_or_else(timed_out);
            // A node without a leader may be cut off, so ask another one next time.
            if !fetched.as_ref().is_ok_and(|snapshot| snapshot.leader.is_some()) {
                client.use_next_addr();
            }
            untried -= 1;
            if untried == 0 || !fetched.as_ref().is_err_and(Failure::is_temporary) {
                return fetched;
            }
        }
    }

    async fn fetch_from(client: &Client, run: Option<&str>) -> Result<Self, Failure> {
        let leader = leader(client).await?;
        let mut nodes = client.get::<Page<NodeView>>("/v1/nodes").await?.items;
        nodes.sort_by(|a, b| (!a.lost, &a.name).cmp(&(!b.lost, &b.name)));

        let (mut queue, has_more_queued) = queued(client).await?;
        let (held, has_more_held) = newest(client, "held").await?;
        queue.extend(held);

        let open: Page<RunView> = client.get(&format!("/v1/runs?outcome=open&limit={LIMIT}")).await?;
        let mut runs = client.get::<Page<RunView>>(&format!("/v1/runs?limit={LIMIT}")).await?.items;
        let oldest = runs.last().map(|run| run.id.clone()).unwrap_or_default();
        runs.extend(open.items.into_iter().filter(|run| run.id < oldest));
        runs.sort_by_key(|run| run.outcome.is_some());

        let run = match run {
            Some(id) => match client.get(&format!("/v1/runs/{id}")).await {
                Err(failure) if failure.is_absent() => None,
                run => Some(run?),
            },
            None => None,
        };
        Ok(Self {
            addr: client.addr().to_owned(),
            at: table::now(),
            leader,
            nodes,
            queue,
            has_more_queued: has_more_queued || has_more_held,
            runs,
            has_more_open: open.next.is_some(),
            run,
        })
    }
}

/// Returns the queued jobs that are due first, and whether there are more.
async fn queued(client: &Client) -> Result<(Vec<JobView>, bool), Failure> {
    match client.get::<QueueView>(&format!("/v1/queue?limit={LIMIT}")).await {
        // The node runs release 0.1.
        Err(Failure::Problem(problem)) if problem.code == Code::NoRoute => newest(client, "queued").await,
        queue => {
            queue.map(|queue| (queue.next.into_iter().map(|turn| turn.job).collect(), queue.queued > LIMIT))
        }
    }
}

/// Returns the newest jobs in a state, the oldest of them first, and whether there are more.
async fn newest(client: &Client, state: &str) -> Result<(Vec<JobView>, bool), Failure> {
    let page: Page<JobView> = client.get(&format!("/v1/jobs?state={state}&limit={LIMIT}")).await?;
    Ok((page.items.into_iter().rev().collect(), page.next.is_some()))
}

/// Returns the leader's id if the node reaches it. `/v1/cluster` would name the last known one, even if it is dead.
async fn leader(client: &Client) -> Result<Option<String>, Failure> {
    let asked = client.get::<Page<MemberView>>("/v1/cluster/members");
    let Ok(members) = tokio::time::timeout(LEADER_TIMEOUT, asked).await else { return Ok(None) };
    // Only an answer from the leader says how far behind members are.
    let leads = |member: &MemberView| member.role == MemberRole::Leader && member.behind.is_some();
    Ok(members?.items.into_iter().find(leads).map(|member| member.id))
}

//! Fetches the nodes, queue and runs that `troupe top` displays.

use std::time::Duration;

use crate::{Client, Failure, times};
use api_model::dto::{JobView, MemberRole, MemberView, NodeView, RunView};
use api_model::operations::jobs::ListJobs;
use api_model::operations::members::ListMembers;
use api_model::operations::nodes::ListNodes;
use api_model::operations::queue::GetQueue;
use api_model::operations::run_list::ListRuns;
use api_model::operations::runs::GetRun;

/// Maximum number of entries to fetch from each list.
const MAX_ENTRIES: usize = 100;
/// Timeout for all requests of one refresh. A node that exceeds it is treated as unreachable.
const FETCH_TIMEOUT: Duration = Duration::from_secs(8);
/// Timeout for the request that identifies the leader. After it, the view shows "no leader".
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub struct Snapshot {
    /// Address of the node that responded. `at` is the time of the response.
    pub addr: String,
    pub at: u64,
    pub leader: Option<String>,
    pub nodes: Vec<NodeView>,
    /// Queued jobs in queue order, followed by held jobs.
    pub queue: Vec<JobView>,
    pub has_more_queued: bool,
    /// Open runs, then finished ones; both newest first.
    pub runs: Vec<RunView>,
    pub has_more_open: bool,
    /// The run that the user has opened, with its jobs. `None` if no run is open or it was deleted.
    pub run: Option<RunView>,
}

impl Snapshot {
    /// Fetches a snapshot, starting at the client's current address. After a temporary failure it tries the
    /// other addresses, each once.
    pub async fn fetch(client: &Client, run: Option<&str>) -> Result<Self, Failure> {
        let mut untried = client.addr_count();
        loop {
            let node = client.pinned_to_current();
            let fetched = tokio::time::timeout(FETCH_TIMEOUT, Self::fetch_from(&node, run)).await;
            let timed_out = |_| {
                Err(Failure::Unreachable {
                    tried: format!("{} (timed out)", node.addr()),
                    tls_errors: Vec::new(),
                })
            };
            let fetched = fetched.unwrap_or_else(timed_out);
            // A node that failed or sees no leader may be partitioned, so use another node next time.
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
        let leader = fetch_leader(client).await?;
        let mut nodes = client.get(&ListNodes {}).await?.items;
        nodes.sort_by(|a, b| (!a.lost, &a.name).cmp(&(!b.lost, &b.name)));

        let (mut queue, has_more_queued) = fetch_queued(client).await?;
        let (held, has_more_held) = fetch_newest_jobs(client, "held").await?;
        queue.extend(held);

        let newest = ListRuns { limit: Some(MAX_ENTRIES), ..ListRuns::default() };
        let open = client.get(&ListRuns { outcome: Some("open".to_owned()), ..newest.clone() }).await?;
        let mut runs = client.get(&newest).await?.items;
        let oldest = runs.last().map(|run| run.id.clone()).unwrap_or_default();
        runs.extend(open.items.into_iter().filter(|run| run.id < oldest));
        runs.sort_by_key(|run| run.outcome.is_some());

        let run = match run {
            Some(id) => match client.get(&GetRun { run: id.to_owned() }).await {
                Err(failure) if failure.is_not_found() => None,
                run => Some(run?),
            },
            None => None,
        };
        Ok(Self {
            addr: client.addr().to_owned(),
            at: times::now(),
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

/// Returns the jobs at the front of the queue, and whether more are queued.
async fn fetch_queued(client: &Client) -> Result<(Vec<JobView>, bool), Failure> {
    let queue = client.get(&GetQueue { limit: Some(MAX_ENTRIES) }).await?;
    Ok((queue.next.into_iter().map(|turn| turn.job).collect(), queue.queued > MAX_ENTRIES))
}

/// Returns the newest jobs in a state, the oldest of them first, and whether there are more.
async fn fetch_newest_jobs(client: &Client, state: &str) -> Result<(Vec<JobView>, bool), Failure> {
    let page = client
        .get(&ListJobs {
            to_review: None,
            limit: Some(MAX_ENTRIES),
            cursor: None,
            state: Some(state.to_owned()),
        })
        .await?;
    Ok((page.items.into_iter().rev().collect(), page.next.is_some()))
}

/// Returns the leader's id, or `None` if the node cannot reach a leader. Uses `ListMembers`, because
/// `GetCluster` reports the last known leader even if it is dead.
async fn fetch_leader(client: &Client) -> Result<Option<String>, Failure> {
    let asked = client.get(&ListMembers {});
    let Ok(members) = tokio::time::timeout(LEADER_TIMEOUT, asked).await else { return Ok(None) };
    // `behind` is set only if the leader itself responded, which proves that it is alive.
    let leads = |member: &MemberView| member.role == MemberRole::Leader && member.behind.is_some();
    Ok(members?.items.into_iter().find(leads).map(|member| member.id))
}

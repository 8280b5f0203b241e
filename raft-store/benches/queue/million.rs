//! Queues all jobs, then runs them on simulated nodes. Pushes, scheduler and runners are in the leader's process.
//! The simulated nodes are records in the state, not members of Raft.

use std::sync::Arc;
use std::time::{Duration, Instant};

use domain::{AttemptId, DeliveryId, Event, EventKind, Fence, NodeId, RepoId, Sealed};
use futures::{StreamExt, TryStreamExt, stream};
use raft_store::Store;
use state_machine::Command;
use tokio::task::JoinSet;

use crate::jobs::{self, SPEC_BYTES, commit};
use crate::scheduler::Scheduler;
use crate::voters::{Cluster, Voter, parent_lines};
use crate::{Result, machine};

const REPOS: usize = 100;
/// The default of a real node.
const SLOTS: u16 = 4;
/// Pushes or registrations in flight.
const AT_ONCE: usize = 256;

#[derive(Clone, Copy)]
pub struct Load {
    pub jobs: usize,
    pub nodes: usize,
    pub jobs_per_run: usize,
}

/// Starts the voters, and prints the leader's rows.
pub async fn run(voters: usize) -> Result {
    let mut cluster = Cluster::start(voters)?;
    let lines = cluster.processes.iter_mut().map(|process| Box::pin(process.read_line()));
    let line = futures::future::select_all(lines).await.0?;
    println!("| what | measured |\n|---|---|");
    for (what, value) in serde_json::from_str::<Vec<(String, String)>>(&line)? {
        println!("| {what} | {value} |");
    }
    println!(
        "\nRaft, journal, snapshots, state machine and planner are real. Containers and heartbeats are faked."
    );
    println!("The nodes are simulated in the leader's process, and the log is not replicated to them.");
    Ok(())
}

pub async fn serve(voter: Voter, load: Load) -> Result {
    voter.register(0).await?;
    let mut parent = parent_lines()?;
    tokio::select! {
        rows = measure(&voter, load), if voter.leads() => println!("{}", serde_json::to_string(&rows?)?),
        _ = parent.next_line() => {}
    }
    Ok(())
}

async fn measure(voter: &Voter, load: Load) -> Result<Vec<(&'static str, String)>> {
    let store = &voter.store;
    let Load { jobs, nodes, jobs_per_run } = load;
    let sync = machine::fdatasync_time(&voter.data_dir)?;
    for_each(REPOS, |n| put_repo(store, n)).await?;
    for_each(
        nodes,
        |n| async move { jobs::register_node(store, node_id(n), &format!("node-{n}"), SLOTS).await },
    )
    .await?;

    let first = store.status().applied;
    let written = machine::written_mib()?;
    let busy = machine::processor_time();
    let since = Instant::now();
    for_each(jobs.div_ceil(jobs_per_run), |n| push(store, load, n)).await?;
    let queueing = since.elapsed();
    jobs::check_count("queued jobs", store.state().queue.len(), jobs)?;
    let mut scheduler = Scheduler::new(store);
    let finished = voter.wait_for("the last job", |state| state.open_jobs == 0);
    let (most_running, ()) = tokio::try_join!(run_all(store, &mut scheduler, jobs), finished)?;
    let total = since.elapsed();
    let written = machine::written_mib()? - written;
    let busy = machine::processor_time() - busy;

    let state = store.state();
    let status = store.status();
    jobs::check_state(&state, jobs)?;
    let mut used = vec![false; nodes];
    state.jobs.iter().for_each(|(_, job)| used[job.node.0 as usize - 1] = true);
    let used = used.iter().filter(|used| **used).count();
    let rate = |time: Duration| format!("{time:.1?}, {:.0} jobs/s", jobs as f64 / time.as_secs_f64());
    Ok(vec![
        ("jobs", format!("{jobs} of {REPOS} repositories, {jobs_per_run} per run; each ran exactly once")),
        (
            "simulated nodes",
            format!("{nodes} with {SLOTS} slots; {used} ran jobs, at most {most_running} jobs at once"),
        ),
        ("voters", status.voters.len().to_string()),
        ("first submit to last finish", rate(total)),
        ("queue all jobs", rate(queueing)),
        ("place, start and finish them", rate(total - queueing)),
        ("plans", describe_plans(scheduler.plan_times)),
        ("log entries", format!("{}; last snapshot at {}", status.applied - first, status.snapshot)),
        ("leader's synced writes", format!("{written} MiB of journal and snapshots")),
        ("leader's processor time", format!("{busy:.1?}")),
        ("leader's peak memory", format!("{} MiB", machine::peak_memory_mib()?)),
        ("fdatasync baseline", format!("{sync:.2?} for {SPEC_BYTES} bytes, median")),
    ])
}

/// Places and runs this many jobs. Returns the most that were on nodes at once.
async fn run_all(store: &Store, scheduler: &mut Scheduler, jobs: usize) -> Result<usize> {
    let mut runners = JoinSet::new();
    let mut started = 0;
    let mut most = 0;
    while started < jobs {
        let (placements, fence) = scheduler.place().await?;
        started += placements.len();
        most = store.state().held.len().max(most);
        for placement in placements {
            let attempt = AttemptId { job: placement.job, number: placement.number };
            runners.spawn(jobs::run_attempt(store.clone(), placement.node, attempt, fence));
        }
        while let Some(ended) = runners.try_join_next() {
            ended??;
        }
    }
    runners.join_all().await.into_iter().collect::<Result>()?;
    jobs::check_count("starts by runners", started, jobs)?;
    Ok(most)
}

/// The first plan is named apart, because it indexes the whole queue.
fn describe_plans(mut times: Vec<Duration>) -> String {
    let count = times.len();
    let total = times.iter().sum::<Duration>();
    let first = times.remove(0);
    times.sort_unstable();
    let later = times
        .last()
        .map(|longest| format!(", then median {:.1?}, longest {longest:.1?}", times[times.len() / 2]));
    format!("{count} in {total:.1?}; first {first:.1?}{}", later.unwrap_or_default())
}

async fn for_each<F: Future<Output = Result>>(count: usize, work: impl Fn(usize) -> F) -> Result {
    stream::iter(0..count).map(work).buffer_unordered(AT_ONCE).try_collect().await
}

fn node_id(number: usize) -> NodeId {
    NodeId(number as u64 + 1)
}

fn repo_id(number: usize) -> RepoId {
    RepoId(number as u128 + 1)
}

async fn put_repo(store: &Store, number: usize) -> Result {
    let command = Command::from(state_machine::PutRepo::new(
        repo_id(number),
        format!("bench/repo-{number}").parse()?,
        format!("https://example.invalid/repo-{number}"),
        Sealed(Arc::new([1])),
    ));
    commit(store, command).await.map(drop)
}

/// Commits the three entries that turn a webhook into a run.
async fn push(store: &Store, load: Load, number: usize) -> Result {
    let delivery = DeliveryId::from_parts(jobs::now(), rand::random());
    let sha = format!("{number:040x}");
    let git_ref = "refs/heads/main".to_owned();
    let accept = Command::from(state_machine::AcceptDelivery {
        id: delivery,
        repo: repo_id(number % REPOS),
        key: format!("github:{delivery}"),
        digest: rand::random(),
        event: Event { commit: sha.clone(), git_ref: git_ref.clone(), ..Event::new(EventKind::Push) },
        only_path: String::new(),
    });
    commit(store, accept).await?;
    let assigned = commit(
        store,
        Command::from(state_machine::AssignExpansion { delivery, node: node_id(number % load.nodes) }),
    )
    .await?;
    let expand = Command::from(state_machine::ExpandDelivery {
        delivery,
        fence: Fence(assigned),
        commit: sha,
        git_ref,
        payload: String::new(),
        runs: vec![jobs::new_run(load.jobs_per_run.min(load.jobs - number * load.jobs_per_run))],
        summary: None.into(),
        reason: String::new(),
        triggers: None,
        finding: Default::default(),
        numbers_from: None,
        merge: None.into(),
        verified: None.into(),
    });
    commit(store, expand).await.map(drop)
}

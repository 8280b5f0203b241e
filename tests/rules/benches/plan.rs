//! Measures how fast a long queue is planned and its placements are applied, on one core.
//!
//! `cargo bench -p rules --bench plan -- [JOBS [NODES]...]`, by default a million jobs on 50, 500 and 5,000 nodes.
//!
//! The jobs belong to 100 repositories with different weights and limits, and the nodes have three sizes. Whenever
//! the nodes are full, the oldest 1,024 jobs end. Applying these ends is not timed, but the planner's work to
//! notice them is.

#[path = "../tests/support/mod.rs"]
mod support;

use std::collections::VecDeque;
use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_state::ClusterState;
use domain::limits::MAX_BATCH;
use domain::{
    Allowance, AttemptId, BootId, Capacity, DeliveryId, Fence, Labels, Limits, NewJob, NodeContents, NodeId,
    NodeProperties, Outcome, Policy, Reply, RepoId, Requirements, Resources, Strategy, Timestamp,
};
use planner::Planner;
use state_machine::{
    AnnounceContents, AnnounceTraits, Apply, AttemptReport, Command, Entry, NodeRegistration, Placement,
    Progress, PutPolicy,
};

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

const REPOS: u64 = 100;
const JOBS_PER_RUN: u64 = 10;
const STUCK_RUNS: u64 = 1000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Load {
    /// All jobs ask for the same label, CPUs and memory.
    Plain,
    /// Five priorities and eight shapes, with expressions and disk space. Nodes have pools, attributes, images
    /// and sources. Another 10,000 jobs at the front of the queue fit on no node.
    Mixed,
}

struct Cluster {
    state: ClusterState,
    index: u64,
}

impl Cluster {
    fn apply(&mut self, command: impl Into<Command>) -> Result {
        self.index += 1;
        match self.state.apply(self.index, &Entry::new(Timestamp(self.index / 16), command.into())).0 {
            Reply::Refused(refusal) => Err(refusal.into()),
            Reply::Placed { refused, .. } if !refused.is_empty() => Err(format!("{refused:?}").into()),
            _ => Ok(()),
        }
    }

    fn add_node(&mut self, load: Load, number: u64) -> Result {
        let node = NodeId(number);
        let cpus = [8, 16, 32][number as usize % 3];
        let resources = Resources { cpu_millis: cpus * 1000, memory_mib: cpus * 4096 };
        let capacity = Capacity { resources, slots: cpus as u16 / 2 };
        self.apply(Command::RegisterNode(NodeRegistration { capacity, ..support::node_facts(number) }))?;
        if load == Load::Plain {
            return Ok(());
        }
        let attributes = [("rack".to_owned(), (number % 20).to_string())].into();
        let pool = if number.is_multiple_of(4) { "rented" } else { "own" }.to_owned();
        let traits =
            Arc::new(NodeProperties { pool, attributes, disk_mib: 100_000, ..NodeProperties::default() });
        self.apply(AnnounceTraits { node, boot: BootId(1), traits })?;
        let images = [format!("image-{}", number % 7).into()].into();
        let sources = (0..10).map(|n| RepoId(((number + n * 7) % REPOS).into())).collect();
        self.apply(AnnounceContents { node, contents: Arc::new(NodeContents { images, sources }) })
    }

    fn add_repos(&mut self) -> Result {
        let mut policy =
            Policy { pools: [("rented".to_owned(), Strategy::Pack)].into(), ..Policy::default() };
        for repo in 0..REPOS {
            let name = format!("team/repo-{repo}");
            self.apply(support::put_named_repo(RepoId(repo.into()), &name))?;
            let limits = Limits { jobs_at_once: Some(2000), ..Limits::default() };
            policy.repos.insert(name.parse()?, Allowance { weight: Some(1 + repo as u32 % 3), limits });
        }
        self.apply(PutPolicy { policy: Arc::new(policy) })
    }

    fn add_run(&mut self, load: Load, number: u64) -> Result {
        let delivery = DeliveryId(number.into());
        self.apply(support::accept_for(RepoId((number % REPOS).into()), delivery))?;
        self.apply(state_machine::AssignExpansion { delivery, node: support::NODE })?;
        let jobs = (0..JOBS_PER_RUN).map(|index| job(load, number, index)).collect::<Result<_>>()?;
        self.apply(support::expanded(
            (delivery, Fence(self.index)),
            vec![support::run(number.into(), jobs)],
            None,
            None,
        ))
    }
}

fn job(load: Load, run: u64, index: u64) -> Result<NewJob> {
    let cpus = if load == Load::Plain || index < 6 { 1 } else { 4 };
    let plain = NewJob {
        labels: Labels::from_iter([if run < STUCK_RUNS { "nowhere" } else { "linux" }]),
        resources: Resources { cpu_millis: cpus * 1000, memory_mib: cpus * 2048 },
        ..NewJob::named(&format!("job-{index}"))
    };
    if load == Load::Plain {
        return Ok(plain);
    }
    let requirements = match index % 4 {
        1 => Requirements { require: Some("rack < 15 && cpus >= 8".parse()?), ..Requirements::default() },
        2 => Requirements { prefer: vec!["pool == own".parse()?], ..Requirements::default() },
        3 => Requirements { disk_mib: 10_000, ..Requirements::default() },
        _ => Requirements::default(),
    };
    Ok(NewJob {
        priority: if run < STUCK_RUNS { 100 } else { [0, 10, -10, 50, -50][(run / REPOS % 5) as usize] },
        requirements: requirements.stored(),
        image: Some(format!("image-{}", index % 7).into()).into(),
        ..plain
    })
}

fn measure(load: Load, jobs: u64, nodes: u64) -> Result {
    let mut cluster = Cluster { state: support::Cluster::default().state, index: 0 };
    (1..=nodes).try_for_each(|number| cluster.add_node(load, number))?;
    cluster.add_repos()?;
    let first_run = if load == Load::Plain { STUCK_RUNS } else { 0 };
    (first_run..STUCK_RUNS + jobs / JOBS_PER_RUN).try_for_each(|number| cluster.add_run(load, number))?;
    let candidates = (1..=nodes).map(NodeId).collect();
    let mut planner = Planner::default();

    let since = Instant::now();
    drop(planner.plan(&cluster.state, &candidates, cluster.state.now));
    let first = since.elapsed();
    let mut plans = Vec::new();
    let mut applying = Duration::ZERO;
    let mut placed = 0;
    let mut running = VecDeque::new();
    loop {
        let since = Instant::now();
        let plan = planner.plan(&cluster.state, &candidates, cluster.state.now);
        plans.push(since.elapsed());
        let placements = plan.placements.clone();
        let since = Instant::now();
        // As in a node, readers hold the last state, so everything that changes is copied first.
        let published = cluster.state.clone();
        plan.commands().try_for_each(|command| cluster.apply(command))?;
        drop(published);
        applying += since.elapsed();
        placed += placements.len() as u64;
        running.extend(placements.iter().map(|placement| (*placement, Fence(cluster.index))));
        if running.is_empty() {
            break;
        }
        let ending = if placements.len() < MAX_BATCH { running.len().min(MAX_BATCH) } else { 0 };
        for (Placement { job, number, node }, fence) in running.drain(..ending) {
            let what = Progress::finished(Outcome::Succeeded, "");
            cluster.apply(Command::Report(AttemptReport {
                attempt: AttemptId { job, number },
                fence,
                node,
                what,
            }))?;
        }
    }
    if placed != jobs / JOBS_PER_RUN * JOBS_PER_RUN {
        return Err(format!("only {placed} of {jobs} jobs were placed").into());
    }
    plans.sort_unstable();
    let planning: Duration = plans.iter().sum();
    let rate = placed as f64 / (planning + applying).as_secs_f64();
    let [planning, applying] = [planning, applying].map(|all| all.as_secs_f64() * 1e6 / placed as f64);
    let [p50, p99, longest] = [50, 99, 100].map(|p| plans[(plans.len() - 1) * p / 100].as_secs_f64() * 1e3);
    let first = first.as_millis();
    println!(
        "| {load:?} | {nodes} | {rate:.0} | {planning:.1} + {applying:.1} | {p50:.1}, {p99:.1}, {longest:.1} | {first} |"
    );
    Ok(())
}

fn main() -> Result {
    let numbers = std::env::args().skip(1).filter(|argument| argument != "--bench");
    let numbers: Vec<u64> = numbers.map(|text| text.parse()).collect::<std::result::Result<_, _>>()?;
    let sizes = numbers.get(1..).filter(|sizes| !sizes.is_empty()).unwrap_or(&[50, 500, 5000]);
    println!(
        "| jobs | nodes | placements/s | µs for each: plan + apply | a plan in ms: p50, p99, longest | first plan, ms |"
    );
    println!("|---|---|---|---|---|---|");
    let jobs = numbers.first().copied().unwrap_or(1_000_000);
    [Load::Plain, Load::Mixed]
        .into_iter()
        .try_for_each(|load| sizes.iter().try_for_each(|nodes| measure(load, jobs, *nodes)))
}

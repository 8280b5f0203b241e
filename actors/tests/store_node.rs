//! Tests a single node with the real Raft store and cluster port instead of a state in memory.

use std::sync::Arc;
use std::time::Duration;

use actors::root::{self, ActorDependencies};
use actors::runner::WorkflowSources;
use actors::supervisor::Policy;
use actors::{gateway, queue, runner};
use clock::SystemClock;
use domain::{AttemptId, BootId, Capacity, JobId, JobState, Labels, NodeId, Outcome, Resources, RunId};
use fixtures::wait::{Wait, saw};
use git::Mirrors;
use raft_store::disk::LocalDisk;
use raft_store::{Compaction, LogSizes, Options, Store, Timings, Voting};
use state_machine::NodeRegistration;
use tokio_util::sync::CancellationToken;
use transport::{Dialer, Identity, Limits, Port, Protocol, ca};

use crate::support;
use crate::support::{Bench, BenchWork, submission};

async fn until_state(store: &Store, job: JobId, wanted: JobState) {
    let look = async || {
        let state = store.state().jobs.get(&job)?.state;
        saw(format_args!("{state:?}"));
        (state == wanted).then_some(())
    };
    Wait::new(format!("{job} is {wanted:?}")).on(store.applied()).until(look).await;
}

#[tokio::test]
async fn run_is_placed_and_finishes_with_the_real_store() {
    let dir = tempfile::tempdir().unwrap();
    ca::init(&dir.path().join("ca")).unwrap();
    let files =
        ca::issue(&dir.path().join("ca"), &dir.path().join("n1"), &"n1".parse().unwrap(), 30).unwrap();
    let identity = Identity::load(files).unwrap();
    let port = Port::bind("127.0.0.1:0", identity.clone(), Limits::default()).await.unwrap();
    let addr = port.local_addr().unwrap().to_string();
    let me = NodeId(7);
    let name = "n1";
    let boot = BootId(1);
    let dialer = Dialer::new(identity);
    let options = Options {
        data_dir: dir.path().join("data"),
        node: me,
        boot,
        name: name.parse().unwrap(),
        cluster_addr: addr.clone(),
        seeds: vec![addr.clone()],
        bootstrap_expect: 1,
        tasks: Default::default(),
        transport: Arc::new(dialer.clone()),
        incoming: Box::new(port.incoming(Protocol::Raft).unwrap()),
        disk: Arc::new(LocalDisk),
        clock: Arc::new(SystemClock),
        timings: Timings::default(),
        voting: Voting::default(),
        log_sizes: LogSizes::default(),
        min_free: 0,
        compaction: Compaction::default(),
    };
    let incoming = port.incoming(Protocol::Actors).unwrap();
    let stop = CancellationToken::new();
    let mut tasks = tokio::task::JoinSet::new();
    tasks.spawn(port.run(stop.clone(), Default::default()));
    let store = Store::open(options).await.unwrap();
    let bench = Arc::<Bench>::default();
    let facts = NodeRegistration {
        node: me,
        name: name.parse().unwrap(),
        boot,
        cluster_addr: addr,
        http_addr: "127.0.0.1:2".to_owned(),
        labels: Labels::default(),
        capacity: Capacity { resources: Resources { cpu_millis: 1000, memory_mib: 1000 }, slots: 1 },
        version: env!("CARGO_PKG_VERSION").to_owned(),
    };
    let node = root::start(ActorDependencies {
        replica: Arc::new(store.clone()),
        work: Arc::new(BenchWork(Arc::clone(&bench))),
        sources: WorkflowSources::new(
            Mirrors::new(dir.path().join("mirrors"), Duration::from_secs(5)),
            Arc::default(),
            Default::default(),
        ),
        wire: Some(gateway::PeerLinks { dialer, incoming }),
        bulk: None,
        gateway: gateway::Options::new(me, name.parse().unwrap(), boot),
        queue: queue::Options::default(),
        runner: runner::Options {
            fitness: Default::default(),
            vault: Default::default(),
            storage: support::storage_alone(facts.node, Arc::new(store.clone()), dir.path()),
            facts,
            attempts: dir.path().join("attempts"),
            heartbeat: Duration::from_millis(100),
            traits: Arc::default(),
            first_lease: Duration::from_secs(10),
            safe_job_time: Duration::ZERO,
            margin: Duration::from_secs(1),
            reaper: runner::reaper::Options::default(),
        },
        root: actors::supervisor::Root::start(Policy::default()),
    })
    .await
    .unwrap();

    store.propose(submission(1, &[])).await.unwrap();
    let job = JobId { run: RunId(1), index: 0 };
    until_state(&store, job, JobState::Running).await;
    bench.end(AttemptId { job, number: 1 }, Outcome::Succeeded);
    until_state(&store, job, JobState::Finished(Outcome::Succeeded)).await;
    node.shutdown().await;
    store.shutdown().await;
    stop.cancel();
    while tasks.join_next().await.is_some() {}
}

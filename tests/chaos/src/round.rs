//! One chaos run: a cluster, simulated users, and faults from a seed. Afterwards all faults are undone and
//! the history is checked.

use std::fs;
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use fixtures::{GitServer, git};
use futures::FutureExt as _;
use futures::future::join_all;

use crate::cluster::{Cluster, NO_ACTIONS, Plan};
use crate::engine::Engine;
use crate::evidence::Evidence;
use crate::faults::{self, Class, Lane, MIN_FREE_MIB};
use crate::gather::gather;
use crate::history::{History, Nanos, Node};
use crate::now_nanos;
use crate::oracle::{Invariant, Judgement, Violation, judge};
use crate::push::register;
use crate::work::Kind;
use crate::workload::Workload;
use crate::world::{World, within};

/// Slots of each node, as in `Plan`.
const SLOTS: usize = 2;
/// Warm containers of each slot, in runs with an odd seed. The others have none.
pub(crate) const WARM_CONTAINERS: u16 = 2;
/// Leases of the leader and the nodes. They are short, so that attempts are lost within a run.
const LEASES_MS: [u64; 2] = [5_000, 2_500];
/// `leases.safe_job_ms` in half of the runs. Some faults last longer, and some do not. In the other runs it is 0.
const SAFE_JOB_MS: u64 = 10_000;
/// Size of each node's disk in MiB. One more is added for each second of faults, to hold their uploads.
const DISK_MIB: u64 = 384;
/// Time limit for the users to finish their requests.
const TO_END: Duration = Duration::from_secs(90);
/// Time limit for Docker to report the end of the last container.
const TO_TELL: Duration = Duration::from_secs(20);

/// The settings of a chaos run.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Determines the faults and the requests.
    pub seed: u64,
    /// Number of peers.
    pub nodes: usize,
    /// Number of workers.
    pub workers: usize,
    /// Duration of the faults.
    pub length: Duration,
    /// Classes of faults to inject.
    pub classes: Vec<Class>,
    /// Number of simulated users.
    pub people: u64,
    /// Directory for the nodes' logs if a guarantee is violated.
    pub keep: Option<PathBuf>,
}

/// The results of a chaos run.
pub struct Ended {
    pub history: History,
    pub judgement: Judgement,
}

/// Runs a seed. A panic counts as a violation, and the history until then is still checked.
pub async fn run(settings: &Settings) -> Ended {
    let shared = Mutex::default();
    let ended = AssertUnwindSafe(whole(settings, &shared)).catch_unwind().await;
    let world = shared.lock().unwrap().take();
    let mut history = world.as_ref().map_or_else(History::default, |world| world.history().clone());
    history.ended = now_nanos();
    let mut judgement = judge(&history);
    if let Err(panic) = ended {
        judgement.violations.push(Violation {
            invariant: Invariant::EverythingEnds,
            found: format!("the run panicked: {}", words(&*panic)),
        });
    }
    if let (Some(world), Some(keep)) = (world, &settings.keep)
        && !judgement.violations.is_empty()
    {
        keep_logs(&*world.cluster.lock().await, keep);
    }
    Ended { history, judgement }
}

fn words(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message").to_owned()
}

fn keep_logs(cluster: &Cluster, to: &Path) {
    for node in &cluster.nodes {
        let kept = fs::create_dir_all(to)
            .and_then(|()| fs::copy(node.log_file(), to.join(format!("{}.log", node.name))));
        if let Err(error) = kept {
            eprintln!("cannot copy the log of {} to {}: {error}", node.name, to.display());
        }
    }
}

async fn whole(settings: &Settings, shared: &Mutex<Option<Arc<World>>>) {
    let engine = if settings.classes.contains(&Class::Engine) {
        Some(Engine::start().await.expect("the class `engine` needs a separate Docker engine"))
    } else {
        None
    };
    let docker = engine.as_ref().map(Engine::docker).unwrap_or_default();
    let evidence = Evidence::start(&docker);
    let fills_disks = settings
        .classes
        .iter()
        .any(|class| matches!(class, Class::FullDisk | Class::FullDuringUpload | Class::FillingJob));
    let safe_job_ms = if settings.seed % 4 >= 2 { SAFE_JOB_MS } else { 0 };
    let plan = Plan {
        workers: settings.workers,
        wires: true,
        shim: true,
        small_disks: fills_disks.then_some(DISK_MIB + settings.length.as_secs()),
        docker,
        warm_containers: if settings.seed % 2 == 1 { WARM_CONTAINERS } else { 0 },
        raft: format!(", min_free_mib = {MIN_FREE_MIB}, log_segment_mib = 1"),
        more: format!(
            "{NO_ACTIONS}leases = {{ leader_ms = {}, node_ms = {}, safe_job_ms = {safe_job_ms} }}\n",
            LEASES_MS[0], LEASES_MS[1]
        ),
        ..Plan::docker(settings.nodes)
    };
    let cluster = Cluster::start_with(&plan).await;
    let git = repository();
    register(&cluster, &git).await;
    let node = |node: &crate::node::Node| Node {
        id: node.id().expect("it has begun"),
        name: node.name.clone(),
        slots: SLOTS,
    };
    let history = History {
        nodes: cluster.nodes.iter().map(node).collect(),
        workers: settings.workers,
        lease_ms: LEASES_MS[0],
        safe_job_ms,
        booted: booted(),
        began: now_nanos(),
        ..History::default()
    };
    let world = Arc::new(World::new(cluster, engine, history));
    *shared.lock().unwrap() = Some(Arc::clone(&world));
    let work = Workload::new(settings.seed, git.head().expect("a commit"));
    phases(settings, &world, &work, &evidence).await;
}

async fn phases(settings: &Settings, world: &World, work: &Workload, evidence: &Evidence) {
    let watched = async {
        tokio::join!(world.watch_leaders(), world.watch_health(), world.watch_processes());
    };
    let course = async {
        disturb(settings, world, work).await;
        faults::heal(world).await;
        world.history().healed = now_nanos();
        work.resume_the_rest(world).await;
        work.leave_queued_jobs(world).await;
        gather(world).await;
        // Count the processes that ran to the end.
        *world.history().waits.entry("deaths".to_owned()).or_default() += world.clients.len() as u64;
        let told = async || {
            let containers = evidence.containers(&world.history().engine);
            containers
                .iter()
                .all(|container| container.started.is_none() || container.ended.is_some())
                .then_some(())
        };
        within(TO_TELL, told).await;
        let mut containers = evidence.containers(&world.history().engine);
        // Other clusters may use the same engine.
        let nodes = world.history().nodes.clone();
        containers.retain(|container| nodes.iter().any(|node| node.id == container.node));
        world.history().containers = containers;
        world.history().use_printed_ends();
    };
    tokio::select! {
        () = watched => {}
        () = course => {}
    }
}

/// Runs the faults and the users until both have finished. The users take a little longer, because they wait
/// for their answers.
async fn disturb(settings: &Settings, world: &World, work: &Workload) {
    let lanes = async {
        let lanes = Lane::ALL.map(|lane| {
            let planned = faults::plan(settings.seed, lane, &settings.classes, settings.length);
            Box::pin(follow(world, planned))
        });
        let [process, network, machine] = lanes;
        tokio::join!(process, network, machine, world.rest(settings.length));
        world.stop();
        faults::heal(world).await;
    };
    let people = async {
        join_all((0..settings.people).map(|number| work.person(world, number))).await;
    };
    let ((), people) = tokio::join!(lanes, tokio::time::timeout(settings.length + TO_END, people));
    if people.is_err() {
        world
            .history()
            .unfinished
            .push(format!("clients still waited for answers {TO_END:?} after the faults ended"));
    }
}

async fn follow(world: &World, planned: Vec<faults::Planned>) {
    let began = tokio::time::Instant::now();
    for fault in planned {
        world.rest((began + fault.at).saturating_duration_since(tokio::time::Instant::now())).await;
        if world.is_stopped() {
            return;
        }
        faults::act(world, &fault).await;
    }
}

/// Creates a repository with a branch for each graph. All branches have the same commit.
fn repository() -> GitServer {
    let path = |kind: Kind| format!(".github/workflows/{}.yml", kind.name());
    let server = GitServer::start(&Kind::Chain.workflow()).expect("git");
    // The fixture's first workflow has its own name.
    fs::remove_file(server.repo().join(".github/workflows/ci.yml")).expect("it was just written");
    for kind in Kind::GRAPHS {
        server.commit(&path(kind), &kind.workflow()).expect("git");
    }
    for kind in Kind::GRAPHS {
        git(&server.repo(), &["branch", kind.name()]).expect("git");
    }
    server
}

/// Returns when the machine booted.
fn booted() -> Nanos {
    let text = fs::read_to_string("/proc/uptime").expect("Linux");
    let seconds: f64 = text.split(' ').next().and_then(|first| first.parse().ok()).expect("seconds");
    now_nanos() - (seconds * 1e9) as Nanos
}

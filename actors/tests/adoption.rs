//! Tests what a node adopts after a restart: attempts keep their slots, and cleaning up others does not block
//! them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use actors::root::{self, ActorDependencies};
use actors::runner::{self, WorkflowSources};
use actors::supervisor::Policy;
use actors::{gateway, queue};
use attempt::work::{AttemptResult, Survivor, SurvivorsError, Task, Work};
use domain::{AttemptId, BootId, Capacity, Fence, JobId, Labels, NodeId, Outcome, Reply, Resources, RunId};
use futures::future::BoxFuture;
use git::Mirrors;
use state_machine::{Command, NodeRegistration, Placement};
use tokio::sync::watch;

use crate::support;
use crate::support::{OneCopy, PATIENCE, submit};

const ME: NodeId = NodeId(7);

fn facts(boot: u64) -> NodeRegistration {
    NodeRegistration {
        node: ME,
        name: "n1".parse().unwrap(),
        boot: BootId(boot),
        cluster_addr: "127.0.0.1:1".to_owned(),
        http_addr: "127.0.0.1:2".to_owned(),
        labels: Labels::default(),
        capacity: Capacity { resources: Resources { cpu_millis: 4000, memory_mib: 4000 }, slots: 5 },
        version: env!("CARGO_PKG_VERSION").to_owned(),
    }
}

fn place(copy: &OneCopy, attempt: AttemptId) -> Fence {
    let placement = Placement { job: attempt.job, number: attempt.number, node: ME };
    let reply = copy.apply(Command::from(state_machine::Place { placements: vec![placement] }));
    assert_eq!(reply, Reply::Placed { placed: 1, refused: Vec::new() });
    actors::replica::Replica::state(copy).attempts.get(&attempt).unwrap().fence
}

/// Records in which slot each attempt runs. Cleaning up never finishes.
struct Slots {
    left: Vec<Survivor>,
    ran: watch::Sender<BTreeMap<AttemptId, (u16, bool)>>,
}

impl Work for Slots {
    fn run(&self, task: Task) -> BoxFuture<'static, AttemptResult> {
        self.ran.send_modify(|ran| ran.extend([(task.attempt, (task.slot, task.adopted))]));
        Box::pin(async move {
            task.kill.cancelled().await;
            AttemptResult::new(Outcome::Lost, "killed")
        })
    }

    fn survivors(&self) -> BoxFuture<'_, Result<Vec<Survivor>, SurvivorsError>> {
        Box::pin(std::future::ready(Ok(self.left.clone())))
    }

    fn clean(&self, _: AttemptId, _: Fence) -> BoxFuture<'_, ()> {
        Box::pin(std::future::pending())
    }

    fn tidy(&self, _: u16) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }
}

fn first(job: JobId) -> AttemptId {
    AttemptId { job, number: 1 }
}

#[tokio::test]
async fn adopted_attempts_keep_their_slots() {
    let copy = OneCopy::led_by(ME);
    let dir = tempfile::tempdir().unwrap();
    copy.apply(Command::RegisterNode(facts(1)));
    let third = first(submit(&copy, 1, &[]));
    let prepared = first(submit(&copy, 2, &[]));
    let also_prepared = first(submit(&copy, 3, &[]));
    let over = AttemptId { job: JobId { run: RunId(99), index: 0 }, number: 1 };
    let left = vec![
        Survivor { attempt: prepared, fence: place(&copy, prepared), slot: None },
        Survivor { attempt: also_prepared, fence: place(&copy, also_prepared), slot: None },
        Survivor { attempt: over, fence: Fence(1), slot: Some(1) },
        Survivor { attempt: third, fence: place(&copy, third), slot: Some(2) },
    ];
    // A result that is still to be reported. Its attempt has no container, so it must not take a slot.
    let ended = dir.path().join("attempts/ended");
    std::fs::create_dir_all(&ended).unwrap();
    std::fs::write(ended.join("result"), fixtures::golden::file("result").unwrap()).unwrap();
    let work = Arc::new(Slots { left, ran: watch::channel(BTreeMap::new()).0 });
    let facts = facts(2);
    let name = facts.name.clone();
    let handle = root::start(ActorDependencies {
        replica: Arc::clone(&copy) as _,
        work: Arc::clone(&work) as _,
        sources: WorkflowSources::new(
            Mirrors::new(dir.path().join("mirrors"), Duration::from_secs(5)),
            Arc::default(),
            Default::default(),
        ),
        wire: None,
        bulk: None,
        gateway: gateway::Options::new(ME, name, facts.boot),
        queue: queue::Options { reconcile: Duration::from_millis(20), ..queue::Options::default() },
        runner: runner::Options {
            fitness: Default::default(),
            vault: Default::default(),
            storage: support::storage_alone(facts.node, Arc::clone(&copy) as _, dir.path()),
            facts,
            attempts: dir.path().join("attempts"),
            heartbeat: Duration::from_millis(20),
            traits: Arc::default(),
            first_lease: Duration::from_secs(10),
            safe_job_time: Duration::ZERO,
            margin: Duration::from_millis(100),
            reaper: runner::reaper::Options::default(),
        },
        root: actors::supervisor::Root::start(Policy {
            backoff_min: Duration::from_millis(1),
            ..Policy::default()
        }),
    })
    .await
    .unwrap();
    let new = first(submit(&copy, 4, &[]));
    let mut ran = work.ran.subscribe();
    let ran = ran.wait_for(|ran| ran.contains_key(&new));
    let ran = tokio::time::timeout(PATIENCE, ran).await.unwrap().unwrap().clone();
    // Slot 1 is still being cleaned up. Slot 2 belongs to the adopted container.
    let slots = [(third, (2, true)), (prepared, (0, true)), (also_prepared, (3, true)), (new, (4, false))];
    assert_eq!(ran, BTreeMap::from(slots));
    handle.shutdown().await;
}

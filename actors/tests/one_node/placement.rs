//! A node announces its traits and contents, starts only jobs that suit it, and stops preempted attempts.

use std::sync::Arc;
use std::time::Duration;

use actors::gateway::Rejection;
use actors::replica::Replica;
use actors::root::{self, ActorDependencies, Handle};
use domain::{
    AttemptId, BootId, JobId, JobState, NodeContents, NodeProperties, Outcome, Release, Reply, Requirements,
};
use state_machine::{AnnounceTraits, Command, Placement, RaiseRelease};

use super::{ME, first, parts, until_state};
use crate::support::{Bench, OneCopy, PATIENCE, preempt, preemptible, submit, submit_with, until};

struct Node {
    copy: Arc<OneCopy>,
    bench: Arc<Bench>,
    dir: tempfile::TempDir,
}

impl Node {
    /// Registered with boot 0, and not running.
    fn of_release(release: Release) -> Self {
        let node = Self {
            copy: OneCopy::of_release(ME, release),
            bench: Arc::default(),
            dir: tempfile::tempdir().unwrap(),
        };
        node.copy.apply(Command::RegisterNode(node.parts(0).runner.facts));
        node
    }

    fn new() -> Self {
        Self::of_release(Release::current())
    }

    fn parts(&self, boot: u64) -> ActorDependencies {
        let mut parts = parts(&self.copy, &self.bench, self.dir.path(), boot);
        parts.runner.facts.capacity.slots = 4;
        parts
    }

    async fn start(&self, boot: u64) -> Handle {
        root::start(self.parts(boot)).await.unwrap()
    }

    fn place(&self, job: JobId) {
        self.copy.apply(Command::from(state_machine::Place {
            placements: vec![Placement { job, number: 1, node: ME }],
        }));
        assert_eq!(self.copy.state().jobs.get(&job).unwrap().state, JobState::Placed);
    }

    async fn until_preempted(&self, job: JobId) {
        let state = self
            .copy
            .until("the first attempt ends", |s| s.attempts.get(&first(job)).unwrap().outcome.is_some())
            .await;
        let attempt = state.attempts.get(&first(job)).unwrap();
        let job = state.jobs.get(&job).unwrap();
        assert!(attempt.reason.starts_with("preempted by job"), "{attempt:?}");
        assert_eq!((attempt.outcome, job.outcome(), job.losses), (Some(Outcome::Cancelled), None, 0));
    }

    async fn succeeds_in_second_attempt(&self, job: JobId) {
        self.until_preempted(job).await;
        until_state(&self.copy, job, JobState::Running).await;
        self.bench.end(AttemptId { job, number: 2 }, Outcome::Succeeded);
        until_state(&self.copy, job, JobState::Finished(Outcome::Succeeded)).await;
    }
}

fn tainted() -> NodeProperties {
    NodeProperties { taints: ["gpu".to_owned()].into(), ..NodeProperties::default() }
}

fn tolerant() -> Requirements {
    Requirements { tolerate: tainted().taints, ..Requirements::default() }
}

#[tokio::test]
async fn preempted_job_runs_again_on_the_same_node() {
    let node = Node::new();
    let handle = node.start(1).await;
    let job = submit_with(&node.copy, 1, preemptible());
    until_state(&node.copy, job, JobState::Running).await;
    preempt(&node.copy, job);
    node.succeeds_in_second_attempt(job).await;
    handle.shutdown().await;
}

#[tokio::test]
async fn job_that_is_preempted_before_its_start_does_not_start() {
    let node = Node::new();
    let job = submit_with(&node.copy, 1, preemptible());
    node.place(job);
    preempt(&node.copy, job);
    let handle = node.start(1).await;
    node.succeeds_in_second_attempt(job).await;
    assert_eq!(node.copy.state().attempts.get(&first(job)).unwrap().started_at.0, 0);
    handle.shutdown().await;
}

#[tokio::test]
async fn restarted_node_stops_what_was_preempted_meanwhile() {
    let node = Node::new();
    let handle = node.start(1).await;
    let job = submit_with(&node.copy, 1, preemptible());
    until_state(&node.copy, job, JobState::Running).await;
    handle.shutdown().await;
    preempt(&node.copy, job);
    let handle = node.start(2).await;
    node.succeeds_in_second_attempt(job).await;
    handle.shutdown().await;
}

#[tokio::test]
async fn preemption_at_a_drain_deadline_is_not_a_loss() {
    let node = Node::new();
    let handle = node.start(1).await;
    let job = submit_with(&node.copy, 1, preemptible());
    let other = submit(&node.copy, 2, &[]);
    until_state(&node.copy, job, JobState::Running).await;
    until_state(&node.copy, other, JobState::Running).await;
    preempt(&node.copy, job);
    handle.leave(true).await.unwrap();
    node.until_preempted(job).await;
    assert_eq!(node.copy.state().attempts.get(&first(other)).unwrap().outcome, Some(Outcome::Lost));
    handle.shutdown().await;
}

#[tokio::test]
async fn node_runs_nothing_until_the_cluster_has_a_supported_release() {
    let node = Node::of_release(Release::THIRD);
    let placed = submit(&node.copy, 1, &[]);
    let queued = submit(&node.copy, 2, &[]);
    node.place(placed);
    let handle = node.start(1).await;

    // A leader of 0.5 works in such a cluster, and may ask for a start.
    until("the node has a lease", async || !handle.heartbeats().live().is_empty()).await;
    let fence = node.copy.state().jobs.get(&placed).unwrap().fence;
    assert!(matches!(handle.runners().start(first(placed), fence).await, Err(Rejection::Unavailable)));
    assert_eq!(node.copy.state().jobs.get(&queued).unwrap().attempts, 0);
    assert!(node.bench.begun.lock().unwrap().is_empty());

    assert_eq!(node.copy.apply(RaiseRelease { to: Release::current() }.into()), Reply::Done);
    until_state(&node.copy, placed, JobState::Running).await;
    until_state(&node.copy, queued, JobState::Running).await;
    handle.shutdown().await;
}

#[tokio::test]
async fn node_without_an_executor_does_not_hold_the_agreement_up() {
    let copy = OneCopy::of_release(ME, Release::FIRST);
    let bench = Arc::new(Bench { is_down: true.into(), ..Bench::default() });
    let dir = tempfile::tempdir().unwrap();
    let handle = root::start(parts(&copy, &bench, dir.path(), 1)).await.unwrap();

    copy.until("the release can rise", |state| state.next_release() == Some(Release::current())).await;
    assert!(handle.heartbeats().live().is_empty());
    handle.shutdown().await;
}

#[tokio::test]
async fn tainted_node_gets_no_job_before_the_cluster_knows_its_taints() {
    let node = Node::new();
    let plain = submit(&node.copy, 1, &[]);
    let mut parts = node.parts(1);
    parts.runner.traits = Arc::new(tainted());
    let handle = root::start(parts).await.unwrap();
    until_state(&node.copy, submit_with(&node.copy, 2, tolerant()), JobState::Running).await;
    assert_eq!(node.copy.state().jobs.get(&plain).unwrap().attempts, 0);
    handle.shutdown().await;
}

#[tokio::test]
async fn restarted_node_does_not_start_jobs_that_were_placed_for_its_old_traits() {
    let node = Node::new();
    let devices = [("gpu".into(), ["0".into()].into())].into();
    let traits = Arc::new(NodeProperties { pool: "old".to_owned(), devices, ..NodeProperties::default() });
    node.copy.apply(AnnounceTraits { node: ME, boot: BootId(0), traits }.into());
    let jobs = [
        submit(&node.copy, 1, &[]),
        submit_with(&node.copy, 2, Requirements { require: "pool == old".parse().ok(), ..tolerant() }),
        submit_with(&node.copy, 3, Requirements { devices: [("gpu".into(), 1)].into(), ..tolerant() }),
    ];
    jobs.iter().for_each(|job| node.place(*job));
    let mut parts = node.parts(1);
    parts.runner.traits = Arc::new(tainted());
    parts.queue.acknowledge = Duration::from_millis(300);
    let handle = root::start(parts).await.unwrap();
    for job in jobs {
        until_state(&node.copy, job, JobState::Queued).await;
        assert_eq!(node.copy.state().jobs.get(&job).unwrap().losses, 0);
    }
    assert!(node.bench.begun.lock().unwrap().is_empty());
    handle.shutdown().await;
}

#[tokio::test]
async fn contents_are_announced_after_an_attempt_if_they_have_changed() {
    let node = Node::new();
    let handle = node.start(1).await;
    let mut listings = node.bench.listings.subscribe();
    tokio::time::timeout(PATIENCE, listings.wait_for(|count| *count == 1)).await.unwrap().unwrap();
    let contents = NodeContents { images: ["alpine:latest".into()].into(), ..NodeContents::default() };
    *node.bench.contents.lock().unwrap() = contents.clone();
    let mut stored = Vec::new();
    for number in [2, 3] {
        let job = submit(&node.copy, number.into(), &[]);
        until_state(&node.copy, job, JobState::Running).await;
        node.bench.end(first(job), Outcome::Succeeded);
        // This test has one thread, and nothing waits between a listing and its announcement.
        tokio::time::timeout(PATIENCE, listings.wait_for(|count| *count == number)).await.unwrap().unwrap();
        stored.extend(node.copy.state().contents.get(&ME).cloned());
    }
    assert_eq!(*stored[0], contents);
    assert!(Arc::ptr_eq(&stored[0], &stored[1]), "the same contents were announced again");
    handle.shutdown().await;
}

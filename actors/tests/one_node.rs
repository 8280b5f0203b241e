//! Tests a single node from a submitted run to its end, through queue, gateway and runners. Run only one node
//! per test process.

mod disk_space;
mod placement;

use std::fs::{self, File};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use actors::replica::Replica;
use actors::replica::{Leadership, NodeAddress};
use actors::root::{self, ActorDependencies, Handle};
use actors::runner::{WorkflowSources, reaper};
use actors::supervisor::Policy;
use actors::{gateway, queue, runner};
use attempt::work::AttemptResult;
use domain::{
    Artifact, AttemptId, BootId, Capacity, DeliveryId, DeliveryState, Event, EventKind, Fence, JobId,
    JobState, NodeId, Outcome, RepoId, Resources, RunId, Sealed,
};
use git::Mirrors;
use state_machine::{Command, NodeRegistration};
use storage::blobs::Blobs;
use storage::logs::LogStore;

use crate::support;
use crate::support::{Bench, BenchWork, OneCopy, submit};

const ME: NodeId = NodeId(7);

fn parts(copy: &Arc<OneCopy>, bench: &Arc<Bench>, dir: &Path, boot: u64) -> ActorDependencies {
    let name: domain::NodeName = "n1".parse().unwrap();
    let boot = BootId(boot);
    let facts = NodeRegistration {
        node: ME,
        name: name.clone(),
        boot,
        cluster_addr: "127.0.0.1:1".to_owned(),
        http_addr: "127.0.0.1:2".to_owned(),
        labels: ["linux"].into_iter().collect(),
        capacity: Capacity { resources: Resources { cpu_millis: 4000, memory_mib: 4000 }, slots: 2 },
        version: env!("CARGO_PKG_VERSION").to_owned(),
    };
    ActorDependencies {
        replica: Arc::clone(copy) as _,
        work: Arc::new(BenchWork(Arc::clone(bench))),
        sources: WorkflowSources::new(
            Mirrors::new(dir.join("mirrors"), Duration::from_secs(5)),
            Arc::default(),
            Default::default(),
        ),
        wire: None,
        bulk: None,
        gateway: gateway::Options::new(ME, name, boot),
        queue: queue::Options { reconcile: Duration::from_millis(20), ..queue::Options::default() },
        runner: runner::Options {
            fitness: Default::default(),
            vault: Default::default(),
            storage: support::storage_alone(ME, Arc::clone(copy) as _, dir),
            facts,
            attempts: dir.join("attempts"),
            heartbeat: Duration::from_millis(20),
            traits: Arc::default(),
            first_lease: Duration::from_secs(10),
            safe_job_time: Duration::ZERO,
            margin: Duration::from_millis(100),
            reaper: reaper::Options { every: Duration::from_millis(10), ..reaper::Options::default() },
        },
        root: actors::supervisor::Root::start(Policy {
            backoff_min: Duration::from_millis(1),
            ..Policy::default()
        }),
    }
}

async fn start(copy: &Arc<OneCopy>, bench: &Arc<Bench>, dir: &Path, boot: u64) -> Handle {
    root::start(parts(copy, bench, dir, boot)).await.unwrap()
}

async fn until_state(copy: &OneCopy, job: JobId, wanted: JobState) {
    copy.until(&format!("{job} is {wanted:?}"), |s| s.jobs.get(&job).is_some_and(|j| j.state == wanted))
        .await;
}

/// An attempt may be cleaned up more than once, for example if storing its output is slow.
async fn until_cleaned(bench: &Bench, attempt: AttemptId) {
    support::until("the attempt is cleaned", async || bench.cleaned.lock().unwrap().contains(&attempt)).await;
}

fn first(job: JobId) -> AttemptId {
    AttemptId { job, number: 1 }
}

#[tokio::test]
async fn submitted_run_is_placed_and_finishes() {
    let copy = OneCopy::led_by(ME);
    let bench = Arc::default();
    let dir = tempfile::tempdir().unwrap();
    let node = start(&copy, &bench, dir.path(), 1).await;
    let jobs: Vec<_> = (1..=5).map(|n| submit(&copy, n, &[])).collect();
    for job in &jobs {
        until_state(&copy, *job, JobState::Running).await;
        bench.end(first(*job), Outcome::Succeeded);
        let state = copy
            .until("finished", |s| {
                s.jobs.get(job).is_some_and(|j| j.state == JobState::Finished(Outcome::Succeeded))
            })
            .await;
        assert_eq!(state.attempts.get(&first(*job)).map(|a| a.log_bytes), Some(7));
        until_cleaned(&bench, first(*job)).await;
    }
    node.shutdown().await;
    let mut cleaned = bench.cleaned.lock().unwrap().clone();
    cleaned.sort();
    cleaned.dedup();
    assert_eq!(cleaned, jobs.into_iter().map(first).collect::<Vec<_>>());
}

#[tokio::test]
async fn first_job_of_a_cluster_ends_once_its_artifacts_can_be_signed() {
    let copy = OneCopy::led_by(ME);
    let bench = Arc::default();
    let dir = tempfile::tempdir().unwrap();
    let mut parts = parts(&copy, &bench, dir.path(), 1);
    fs::write(dir.path().join("key"), "ab".repeat(32)).unwrap();
    let vault = secrets::Vault::read(&dir.path().join("key")).unwrap();
    parts.runner.vault = vault.clone();
    copy.apply(Command::RegisterNode(NodeRegistration { boot: BootId(0), ..parts.runner.facts.clone() }));
    let node = root::start(parts).await.unwrap();
    let job = submit(&copy, 1, &[]);
    until_state(&copy, job, JobState::Running).await;
    bench.end(first(job), Outcome::Succeeded);
    // Starting another job takes longer than a report.
    until_state(&copy, submit(&copy, 2, &[]), JobState::Running).await;
    assert_eq!(copy.state().jobs.get(&job).unwrap().state, JobState::Running);
    copy.apply(state_machine::AnnounceKeys { node: ME, keys: vault.key_ids() }.into());
    until_state(&copy, job, JobState::Finished(Outcome::Succeeded)).await;
    node.shutdown().await;
}

#[tokio::test]
async fn job_frees_its_slot_while_it_waits_for_copies() {
    let copy = OneCopy::led_by(ME);
    let bench = Arc::default();
    let dir = tempfile::tempdir().unwrap();
    let mut parts = parts(&copy, &bench, dir.path(), 1);
    let shelves = Arc::<support::Shelves>::default();
    let add = |node, dir: &Path| {
        shelves.add(node, Arc::clone(&copy) as _, dir, LogStore::new(dir.join("attempts"), 0))
    };
    parts.runner.storage = add(ME, dir.path());
    parts.runner.facts.capacity.slots = 1;
    let other = NodeRegistration {
        node: NodeId(ME.0 + 1),
        name: "n2".parse().unwrap(),
        ..parts.runner.facts.clone()
    };
    copy.apply(Command::RegisterNode(other.clone()));
    let domain::Blob { size, digest } = parts.runner.storage.parts().blobs.put(&b"kept"[..]).unwrap();
    let node = root::start(parts).await.unwrap();
    let job = submit(&copy, 1, &[]);
    let next = submit(&copy, 2, &[]);
    until_state(&copy, job, JobState::Running).await;
    let artifacts = vec![Artifact { name: String::new(), path: "a".to_owned(), size, digest }];
    let finished = AttemptResult { artifacts, ..AttemptResult::new(Outcome::Succeeded, "") };
    bench.begun.lock().unwrap()[&first(job)].1.send_replace(Some(finished));
    until_state(&copy, next, JobState::Running).await;
    assert_eq!(copy.state().jobs.get(&job).unwrap().state, JobState::Running);
    add(other.node, &dir.path().join("other"));
    until_state(&copy, job, JobState::Finished(Outcome::Succeeded)).await;
    assert_eq!(copy.state().copy_locations(&digest).len(), 2);
    node.shutdown().await;
}

#[tokio::test]
async fn cancelled_run_ends() {
    let copy = OneCopy::led_by(ME);
    let bench = Arc::default();
    let dir = tempfile::tempdir().unwrap();
    let node = start(&copy, &bench, dir.path(), 1).await;
    let job = submit(&copy, 1, &[]);
    until_state(&copy, job, JobState::Running).await;
    copy.apply(Command::from(state_machine::CancelRun { run: job.run, force: false }));
    until_state(&copy, job, JobState::Finished(Outcome::Cancelled)).await;
    node.shutdown().await;
}

#[tokio::test]
async fn refused_result_becomes_a_failure_and_is_not_retried() {
    let copy = OneCopy::led_by(ME);
    let bench = Arc::default();
    let dir = tempfile::tempdir().unwrap();
    let node = start(&copy, &bench, dir.path(), 1).await;
    let job = submit(&copy, 1, &[]);
    until_state(&copy, job, JobState::Running).await;
    // The state machine refuses this outcome from any node.
    bench.end(first(job), Outcome::Skipped);
    until_state(&copy, job, JobState::Finished(Outcome::Failed)).await;
    let state = copy.until("", |_| true).await;
    let attempt = state.attempts.get(&first(job)).unwrap();
    assert!(attempt.reason.contains("(skipped) could not be reported"), "{}", attempt.reason);
    assert_eq!((attempt.log_bytes, state.jobs.get(&job).unwrap().attempts), (7, 1));
    node.shutdown().await;
}

#[tokio::test]
async fn panic_in_a_runner_fails_the_attempt_and_not_the_node() {
    let copy = OneCopy::led_by(ME);
    let bench = Arc::<Bench>::default();
    let dir = tempfile::tempdir().unwrap();
    *bench.panics.lock().unwrap() = true;
    let node = start(&copy, &bench, dir.path(), 1).await;
    let job = submit(&copy, 1, &[]);
    until_state(&copy, job, JobState::Finished(Outcome::Failed)).await;
    let reason = copy.until("", |_| true).await.attempts.get(&first(job)).unwrap().reason.to_string();
    assert_eq!(reason, "the runner panicked: work that panics");
    *bench.panics.lock().unwrap() = false;
    let next = submit(&copy, 2, &[]);
    until_state(&copy, next, JobState::Running).await;
    node.shutdown().await;
}

#[tokio::test]
async fn restarted_node_adopts_running_attempts_and_removes_ended_ones() {
    let copy = OneCopy::led_by(ME);
    let bench = Arc::<Bench>::default();
    let dir = tempfile::tempdir().unwrap();
    let node = start(&copy, &bench, dir.path(), 1).await;
    let kept = submit(&copy, 1, &[]);
    let over = submit(&copy, 2, &[]);
    until_state(&copy, kept, JobState::Running).await;
    until_state(&copy, over, JobState::Running).await;
    node.shutdown().await;
    // While the node was away, one job was cancelled and the node was declared lost.
    copy.apply(Command::from(state_machine::CancelRun { run: over.run, force: false }));
    copy.apply(Command::from(state_machine::LoseNode { node: ME, boot: BootId(1) }));
    let other = submit(&copy, 3, &[]);
    let node = start(&copy, &bench, dir.path(), 2).await;
    copy.until("its second attempt runs", |s| {
        s.jobs.get(&kept).is_some_and(|j| j.state == JobState::Running && j.attempts == 2)
    })
    .await;
    until_state(&copy, other, JobState::Running).await;
    assert!(bench.cleaned.lock().unwrap().contains(&first(kept)));
    node.shutdown().await;
    let node = start(&copy, &bench, dir.path(), 3).await;
    bench.end(AttemptId { job: kept, number: 2 }, Outcome::Succeeded);
    until_state(&copy, kept, JobState::Finished(Outcome::Succeeded)).await;
    assert_eq!(copy.until("", |_| true).await.jobs.get(&kept).unwrap().attempts, 2);
    node.shutdown().await;
}

#[tokio::test]
async fn result_waits_on_disk_while_nothing_can_be_proposed() {
    let copy = OneCopy::led_by(ME);
    let bench = Arc::<Bench>::default();
    let dir = tempfile::tempdir().unwrap();
    let node = start(&copy, &bench, dir.path(), 1).await;
    let job = submit(&copy, 1, &[]);
    until_state(&copy, job, JobState::Running).await;
    copy.cut_off.send_replace(true);
    bench.end(first(job), Outcome::Succeeded);
    let result = dir.path().join(format!("attempts/{job}-1/result"));
    support::until("the result is kept", async || result.exists()).await;
    node.shutdown().await;
    copy.cut_off.send_replace(false);
    let node = start(&copy, &bench, dir.path(), 2).await;
    until_state(&copy, job, JobState::Finished(Outcome::Succeeded)).await;
    until_gone(&result).await;
    node.shutdown().await;
}

/// Makes a file or directory older than the reaper's minimum age.
fn age(path: &Path) {
    File::open(path).unwrap().set_modified(SystemTime::now() - Duration::from_secs(7200)).unwrap();
}

/// Creates an old attempt directory with a log.
fn old_log(dir: &Path, attempt: AttemptId) -> std::path::PathBuf {
    let path = dir.join(format!("attempts/{}-{}", attempt.job, attempt.number));
    fs::create_dir_all(path.join("left/over")).unwrap();
    fs::write(path.join("log"), "frames").unwrap();
    age(&path.join("log"));
    age(&path);
    path
}

/// Waits until the reaper has finished a sweep that began after this call.
async fn looked_again(copy: &OneCopy) {
    let mut asked = copy.asked.subscribe();
    let times = *asked.borrow();
    let looked = asked.wait_for(|now| *now >= times + 3);
    tokio::time::timeout(support::PATIENCE, looked).await.unwrap().unwrap();
}

async fn until_gone(path: &Path) {
    support::until(&format!("{} is gone", path.display()), async || !path.exists()).await;
}

#[tokio::test]
async fn unowned_files_are_removed_only_when_the_state_is_recent() {
    let copy = OneCopy::led_by(ME);
    let bench = Arc::<Bench>::default();
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(dir.path().join("blobs")).unwrap();
    fs::write(dir.path().join("blobs/.tmphalf"), "half").unwrap();
    let node = start(&copy, &bench, dir.path(), 1).await;
    assert!(!dir.path().join("blobs/.tmphalf").exists());
    let blobs = Blobs::new(dir.path().join("blobs"));
    let domain::Blob { size, digest } = blobs.put(&b"kept"[..]).unwrap();
    let job = submit(&copy, 1, &[]);
    until_state(&copy, job, JobState::Running).await;
    let artifacts = vec![Artifact { name: String::new(), path: "a".to_owned(), size, digest }];
    let finished = AttemptResult { artifacts, ..AttemptResult::new(Outcome::Succeeded, "") };
    bench.begun.lock().unwrap()[&first(job)].1.send_replace(Some(finished));
    until_state(&copy, job, JobState::Finished(Outcome::Succeeded)).await;
    // Wait for the runner, because its cleanup changes the directory's age.
    node.runners().wait_until_idle().await;
    copy.cut_off.send_replace(true);
    let named = [old_log(dir.path(), first(job)), blobs.path(&digest)];
    age(&named[1]);
    let unknown = first(JobId { run: RunId(99), index: 0 });
    let nobodys = [old_log(dir.path(), unknown), blobs.path(&blobs.put(&b"nobody's"[..]).unwrap().digest)];
    age(&nobodys[1]);
    let young = blobs.path(&blobs.put(&b"young"[..]).unwrap().digest);
    let other = dir.path().join("attempts/lost+found");
    fs::create_dir(&other).unwrap();
    age(&other);
    looked_again(&copy).await;
    assert!(
        nobodys.iter().all(|path| path.exists()),
        "files that the state does not contain may be too new for it"
    );
    copy.cut_off.send_replace(false);
    for path in &nobodys {
        until_gone(path).await;
    }
    looked_again(&copy).await;
    assert!(named.iter().chain([&young, &other]).all(|path| path.exists()), "{named:?} {young:?} {other:?}");
    copy.apply(Command::from(state_machine::ForgetRuns { runs: vec![job.run] }));
    for path in &named {
        until_gone(path).await;
    }
    assert!(young.exists() && other.exists());
    node.shutdown().await;
}

#[tokio::test]
async fn remains_of_an_ended_attempt_are_removed_later() {
    let copy = OneCopy::led_by(ME);
    let bench = Arc::<Bench>::default();
    let dir = tempfile::tempdir().unwrap();
    let node = start(&copy, &bench, dir.path(), 1).await;
    let job = submit(&copy, 1, &[]);
    until_state(&copy, job, JobState::Running).await;
    let left = first(JobId { run: RunId(99), index: 0 });
    bench.begun.lock().unwrap().insert(left, (Fence(1), tokio::sync::watch::channel(None).0));
    until_cleaned(&bench, left).await;
    looked_again(&copy).await;
    assert!(!bench.cleaned.lock().unwrap().contains(&first(job)), "a running attempt stays");
    bench.end(first(job), Outcome::Succeeded);
    until_state(&copy, job, JobState::Finished(Outcome::Succeeded)).await;
    node.shutdown().await;
}

#[tokio::test]
async fn attempts_are_killed_when_the_lease_cannot_be_renewed() {
    let copy = OneCopy::led_by(ME);
    let bench = Arc::<Bench>::default();
    let dir = tempfile::tempdir().unwrap();
    let mut parts = parts(&copy, &bench, dir.path(), 1);
    parts.queue.lease = Duration::from_millis(600);
    parts.runner.first_lease = parts.queue.lease;
    let node = root::start(parts).await.unwrap();
    let job = submit(&copy, 1, &[]);
    until_state(&copy, job, JobState::Running).await;
    copy.leadership.send_replace(Leadership { term: 2, leader: None, is_me: false });
    copy.until("ended as lost and queued again", |s| s.jobs.get(&job).is_some_and(|j| j.losses >= 1)).await;
    copy.leadership.send_replace(Leadership {
        term: 3,
        leader: Some((ME.0, NodeAddress::default())),
        is_me: true,
    });
    copy.until("runs again", |s| {
        s.jobs.get(&job).is_some_and(|j| j.state == JobState::Running && j.attempts >= 2)
    })
    .await;
    node.shutdown().await;
}

#[tokio::test]
async fn delivery_that_cannot_be_expanded_waits_with_a_reason() {
    let copy = OneCopy::led_by(ME);
    let bench = Arc::<Bench>::default();
    let dir = tempfile::tempdir().unwrap();
    let node = start(&copy, &bench, dir.path(), 1).await;
    let repo = RepoId(1);
    let id = DeliveryId(1);
    let name = "a/b".parse().unwrap();
    let clone_url = "https://127.0.0.1:1/a/b.git".to_owned();
    copy.apply(Command::from(state_machine::PutRepo::new(
        repo,
        name,
        clone_url,
        Sealed(Arc::from(&b"a sealed secret"[..])),
    )));
    let event = Event {
        kind: EventKind::Push,
        git_ref: "refs/heads/main".to_owned(),
        commit: "0".repeat(40),
        before: String::new(),
        sender: "t".to_owned(),
        title: String::new(),
        ..Event::new(EventKind::Push)
    };
    let only_path = String::new();
    copy.apply(Command::from(state_machine::AcceptDelivery {
        id,
        repo,
        key: "k".to_owned(),
        digest: [0; 32],
        event,
        only_path,
    }));
    let waits =
        |state: &DeliveryState| matches!(state, DeliveryState::Pending { reason, .. } if !reason.is_empty());
    copy.until("deferred with a reason", |s| s.deliveries.get(&id).is_some_and(|d| waits(&d.state))).await;
    node.shutdown().await;
}

#[tokio::test]
async fn leaving_node_takes_no_new_jobs_and_waits_for_running_ones() {
    let copy = OneCopy::led_by(ME);
    let bench = Arc::<Bench>::default();
    let dir = tempfile::tempdir().unwrap();
    let node = start(&copy, &bench, dir.path(), 1).await;
    let job = submit(&copy, 1, &[]);
    until_state(&copy, job, JobState::Running).await;
    let late = async {
        copy.until("leaves", |s| s.nodes.get(&ME).is_some_and(|n| n.drains())).await;
        let late = submit(&copy, 2, &[]);
        bench.end(first(job), Outcome::Succeeded);
        late
    };
    let (left, late) = tokio::join!(tokio::time::timeout(support::PATIENCE, node.leave(false)), late);
    left.unwrap().unwrap();
    until_state(&copy, job, JobState::Finished(Outcome::Succeeded)).await;
    until_state(&copy, late, JobState::Queued).await;
    node.shutdown().await;
    // The restarted node takes jobs again.
    let node = start(&copy, &bench, dir.path(), 2).await;
    until_state(&copy, late, JobState::Running).await;
    node.shutdown().await;
}

#[tokio::test]
async fn attempt_ended_by_the_drain_deadline_is_queued_again_and_not_counted_as_a_loss() {
    let copy = OneCopy::led_by(ME);
    let bench = Arc::<Bench>::default();
    let dir = tempfile::tempdir().unwrap();
    let node = start(&copy, &bench, dir.path(), 1).await;
    let job = submit(&copy, 1, &[]);
    let cancelled = submit(&copy, 2, &[]);
    until_state(&copy, job, JobState::Running).await;
    until_state(&copy, cancelled, JobState::Running).await;
    let until = Some(copy.until("", |_| true).await.now);
    // Cancel one job and drain the node at once. The cancelled job must end as cancelled.
    copy.apply(Command::from(state_machine::CancelRun { run: cancelled.run, force: false }));
    copy.apply(Command::from(state_machine::SetDrain { node: ME, drain: true, until, boot: None }));
    until_state(&copy, job, JobState::Queued).await;
    until_state(&copy, cancelled, JobState::Finished(Outcome::Cancelled)).await;
    let state = copy.until("", |_| true).await;
    let record = state.jobs.get(&job).unwrap();
    let attempt = state.attempts.get(&first(job)).unwrap();
    assert_eq!((record.losses, &*attempt.reason), (0, "its node drains"));
    assert_eq!(attempt.outcome, Some(Outcome::Lost));
    copy.apply(Command::from(state_machine::SetDrain { node: ME, drain: false, until: None, boot: None }));
    until_state(&copy, job, JobState::Running).await;
    node.shutdown().await;
}

#[tokio::test]
async fn node_without_a_cluster_leaves_its_attempts_running() {
    let copy = OneCopy::led_by(ME);
    let bench = Arc::<Bench>::default();
    let dir = tempfile::tempdir().unwrap();
    let node = start(&copy, &bench, dir.path(), 1).await;
    let job = submit(&copy, 1, &[]);
    until_state(&copy, job, JobState::Running).await;
    copy.cut_off.send_replace(true);
    assert!(node.leave(true).await.is_err());
    node.shutdown().await;
    assert!(bench.begun.lock().unwrap().contains_key(&first(job)));
}

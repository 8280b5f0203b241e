//! Shared by tests: a replicated state with a single copy in memory, and work without containers.

pub mod agent;
pub mod cluster;
pub mod peers;
pub mod rig;

use std::collections::HashMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use actors::replica::{Leadership, NodeAddress, ProposeError, Replica, SharedReplica};
use attempt::work::{AttemptResult, Survivor, SurvivorsError, Task, Work};
use cluster_state::ClusterState;
use domain::{
    AttemptId, Condition, Fence, JobId, LogIndex, NewJob, NewRun, NodeContents, NodeId, Outcome, Policy,
    Release, Reply, Requirements, Resources, RunId, SpecBytes, Timestamp,
};
use fixtures::wait::{Wait, saw};
use futures::future::BoxFuture;
use replication::ClusterStorage;
use replication::bulk::{BulkRequest, BulkService, FetchError, Peers};
use state_machine::{Apply, Command, Effect, Entry, PutPolicy, Reserve};
use storage::blobs::{Blobs, ByteStream};
use storage::logs::LogStore;
use tokio::sync::{broadcast, watch};
use tokio_util::sync::CancellationToken;

pub const PATIENCE: Duration = Duration::from_secs(30);

/// Waits for something outside the replicated state. Looks often, because these tests have short leases.
pub async fn until(what: &str, holds: impl AsyncFn() -> bool) {
    Wait::new(what).every(Duration::from_millis(5)).until(async || holds().await.then_some(())).await;
}

pub fn now() -> Timestamp {
    Timestamp(SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_millis() as u64))
}

/// A command that submits a run with one small job, which gets three tries, for any node with these labels.
pub fn submission(id: u128, labels: &[&str]) -> Command {
    let job = NewJob {
        key: "job".to_owned(),
        needs: Vec::new(),
        condition: Condition::Success,
        labels: labels.iter().copied().collect(),
        resources: Resources { cpu_millis: 100, memory_mib: 10 },
        priority: 0,
        retry: domain::Retry::only_on_loss(3),
        ..NewJob::named("job")
    };
    let run = NewRun::new(RunId(id), "x", vec![job], vec![SpecBytes(Arc::from([1u8]))]);
    Command::from(state_machine::SubmitRun {
        key: String::new(),
        digest: [0; 32],
        sender: "t".to_owned(),
        run,
        max_open_jobs: 100,
    })
}

/// Submits such a run and returns its job.
pub fn submit(copy: &OneCopy, id: u128, labels: &[&str]) -> JobId {
    submit_changed(copy, id, |job| job.labels = labels.iter().copied().collect())
}

pub fn submit_with(copy: &OneCopy, id: u128, requirements: Requirements) -> JobId {
    submit_changed(copy, id, |job| job.requirements = requirements.stored())
}

fn submit_changed(copy: &OneCopy, id: u128, change: impl FnOnce(&mut NewJob)) -> JobId {
    let mut command = submission(id, &[]);
    if let Command::SubmitRun(state_machine::SubmitRun { run, .. }) = &mut command {
        change(&mut run.jobs[0]);
    }
    assert!(matches!(copy.apply(command), Reply::Run { .. }));
    JobId { run: RunId(id), index: 0 }
}

pub fn preemptible() -> Requirements {
    Requirements { preemptible: true, ..Requirements::default() }
}

/// Preempts a job for a new one with a higher priority, and returns that one.
pub fn preempt(copy: &OneCopy, victim: JobId) -> JobId {
    let policy = Arc::new(Policy { preemptions_per_hour: 10, ..Policy::default() });
    copy.apply(PutPolicy { policy }.into());
    let job = submit_changed(copy, 99, |job| job.priority = 50);
    let node = copy.state().jobs.get(&victim).unwrap().node;
    assert_eq!(
        copy.apply(Reserve { job, node, victims: vec![victim], out_of_turn: false }.into()),
        Reply::Done
    );
    job
}

/// The storage of all nodes of a test. They can be made unreachable.
#[derive(Default)]
pub struct Shelves {
    all: Mutex<HashMap<NodeId, ClusterStorage>>,
    pub away: AtomicBool,
}

impl Shelves {
    /// Adds a node with its files in `dir`.
    pub fn add(
        self: &Arc<Self>,
        node: NodeId,
        replica: SharedReplica,
        dir: &Path,
        logs: LogStore,
    ) -> ClusterStorage {
        let storage = ClusterStorage::new(replication::StorageParts {
            node,
            replica,
            blobs: Blobs::new(dir.join("blobs")),
            logs,
            log_copies: LogStore::new(dir.join("log-copies"), 0),
            indexes: dir.join("index"),
            peers: Arc::clone(self) as _,
            bucket: None.into(),
            replicas: 2,
            copy_timeout: PATIENCE * 10,
            tasks: Default::default(),
        });
        self.all.lock().unwrap().insert(node, storage.clone());
        storage
    }
}

impl Peers for Shelves {
    fn fetch(&self, node: NodeId, wanted: BulkRequest) -> BoxFuture<'_, Result<ByteStream, FetchError>> {
        Box::pin(async move {
            if self.away.load(Ordering::Relaxed) {
                return Err(FetchError::broken("it is away"));
            }
            let shelf = self.all.lock().unwrap().get(&node).cloned().ok_or(FetchError::UnknownNode)?;
            shelf.serve(wanted).await
        })
    }
}

/// The storage of a node that reaches no others.
pub fn storage_alone(node: NodeId, replica: SharedReplica, dir: &Path) -> ClusterStorage {
    Arc::<Shelves>::default().add(node, replica, dir, LogStore::new(dir.join("attempts"), 1 << 20))
}

pub struct OneCopy {
    state: Mutex<Arc<ClusterState>>,
    applied: watch::Sender<LogIndex>,
    effects: broadcast::Sender<(LogIndex, Effect)>,
    pub leadership: watch::Sender<Leadership>,
    /// While this is true, nothing can be proposed.
    pub cut_off: watch::Sender<bool>,
    /// How often `current` was called.
    pub asked: watch::Sender<u64>,
}

impl OneCopy {
    /// An empty cluster of the current release.
    pub fn led_by(node: NodeId) -> Arc<Self> {
        let copy = Self::of_release(node, Release::current());
        // The first agreement of a real cluster does this.
        Arc::make_mut(&mut copy.state.lock().unwrap()).migrate_defaults(domain::Fence(0));
        copy
    }

    pub fn of_release(node: NodeId, release: Release) -> Arc<Self> {
        let leadership = Leadership { term: 1, leader: Some((node.0, NodeAddress::default())), is_me: true };
        Arc::new(Self {
            state: Mutex::new(Arc::new(ClusterState { release, ..ClusterState::default() })),
            applied: watch::channel(0).0,
            effects: broadcast::channel(1024).0,
            leadership: watch::channel(leadership).0,
            cut_off: watch::channel(false).0,
            asked: watch::channel(0).0,
        })
    }

    pub fn apply(&self, command: Command) -> Reply {
        self.apply_at(now(), command)
    }

    pub fn apply_at(&self, at: Timestamp, command: Command) -> Reply {
        let mut state = self.state.lock().unwrap();
        let index = *self.applied.borrow() + 1;
        let mut next = (**state).clone();
        let (reply, effects) = next.apply(index, &Entry::new(at, command));
        cluster_state::invariants::check_state(&next).unwrap();
        cluster_state::invariants::check_step(&state, &next).unwrap();
        *state = Arc::new(next);
        self.applied.send_replace(index);
        for effect in effects {
            let _nobody_listens = self.effects.send((index, effect));
        }
        reply
    }

    /// Waits until the state is as wanted. Panics with the current jobs if that takes too long.
    pub async fn until(&self, what: &str, wanted: impl Fn(&ClusterState) -> bool) -> Arc<ClusterState> {
        let look = async || {
            let state = self.state();
            saw(format_args!("jobs: {:?}", Vec::from_iter(state.jobs.iter())));
            wanted(&state).then_some(state)
        };
        Wait::new(what).on(self.applied.subscribe()).until(look).await
    }
}

impl Replica for OneCopy {
    fn propose(&self, command: Command) -> BoxFuture<'_, Result<Reply, ProposeError>> {
        Box::pin(async move {
            if *self.cut_off.borrow() {
                return Err(ProposeError::Unavailable);
            }
            Ok(self.apply(command))
        })
    }
    fn state(&self) -> Arc<ClusterState> {
        Arc::clone(&self.state.lock().unwrap())
    }
    fn applied(&self) -> watch::Receiver<LogIndex> {
        self.applied.subscribe()
    }
    fn effects(&self) -> broadcast::Receiver<(LogIndex, Effect)> {
        self.effects.subscribe()
    }
    fn confirm(&self) -> BoxFuture<'_, Result<(), ProposeError>> {
        Box::pin(async move {
            match *self.cut_off.borrow() {
                true => Err(ProposeError::Unavailable),
                false => Ok(()),
            }
        })
    }
    fn current(&self) -> BoxFuture<'_, Result<(), ProposeError>> {
        self.asked.send_modify(|times| *times += 1);
        self.confirm()
    }
    fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.subscribe()
    }
}

/// An attempt's fence and the end that the test sets for it.
type Begun = (Fence, watch::Sender<Option<AttemptResult>>);

/// Work that ends when the test says so. Like a container, it outlives the node that started it.
#[derive(Default)]
pub struct Bench {
    pub begun: Mutex<HashMap<AttemptId, Begun>>,
    pub cleaned: Mutex<Vec<AttemptId>>,
    pub panics: Mutex<bool>,
    /// Whether the executor fails to list its attempts.
    pub is_down: AtomicBool,
    /// Cleanups do not end while this is set.
    pub holds_cleanups: watch::Sender<bool>,
    pub is_disk_low: Mutex<bool>,
    pub contents: Mutex<NodeContents>,
    /// How often the contents were listed.
    pub listings: watch::Sender<u32>,
}

impl Bench {
    pub fn end(&self, attempt: AttemptId, outcome: Outcome) {
        let finished = AttemptResult { log_bytes: 7, ..AttemptResult::new(outcome, "") };
        self.begun.lock().unwrap()[&attempt].1.send_replace(Some(finished));
    }
}

pub struct BenchWork(pub Arc<Bench>);

impl Work for BenchWork {
    fn run(&self, task: Task) -> BoxFuture<'static, AttemptResult> {
        let panics = *self.0.panics.lock().unwrap();
        assert!(!panics, "work that panics");
        let ended = {
            let mut begun = self.0.begun.lock().unwrap();
            assert_eq!(task.adopted, begun.contains_key(&task.attempt), "adopted, or begun twice");
            let entry = begun.entry(task.attempt).or_insert_with(|| (task.fence, watch::channel(None).0));
            entry.1.subscribe()
        };
        Box::pin(async move {
            let mut ended = ended;
            let live = async {
                match task.start.confirm().await {
                    Ok(()) => ended.wait_for(Option::is_some).await.unwrap().clone().unwrap(),
                    Err(refused) => AttemptResult::new(Outcome::Lost, refused.to_string()),
                }
            };
            tokio::select! {
                finished = live => finished,
                () = CancellationToken::cancelled(&task.cancel) => AttemptResult::new(Outcome::Cancelled, "cancelled"),
                () = CancellationToken::cancelled(&task.kill) => AttemptResult::new(Outcome::Lost, "killed"),
            }
        })
    }

    fn survivors(&self) -> BoxFuture<'_, Result<Vec<Survivor>, SurvivorsError>> {
        if self.0.is_down.load(Ordering::Relaxed) {
            return Box::pin(std::future::ready(Err(SurvivorsError::new("it is down"))));
        }
        let begun = self.0.begun.lock().unwrap();
        let of = |(attempt, (fence, _)): (&AttemptId, &Begun)| Survivor {
            attempt: *attempt,
            fence: *fence,
            slot: None,
        };
        let found = begun.iter().map(of).collect();
        Box::pin(std::future::ready(Ok(found)))
    }

    fn clean(&self, attempt: AttemptId, _: Fence) -> BoxFuture<'_, ()> {
        self.0.begun.lock().unwrap().remove(&attempt);
        self.0.cleaned.lock().unwrap().push(attempt);
        let mut holds = self.0.holds_cleanups.subscribe();
        Box::pin(async move { drop(holds.wait_for(|holds| !holds).await) })
    }

    fn is_disk_low(&self) -> bool {
        *self.0.is_disk_low.lock().unwrap()
    }

    fn contents(&self) -> BoxFuture<'_, Option<NodeContents>> {
        self.0.listings.send_modify(|count| *count += 1);
        Box::pin(std::future::ready(Some(self.0.contents.lock().unwrap().clone())))
    }

    fn tidy(&self, _: u16) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }
}

/// A log without the lines in which the node shows scripts.
pub fn without_scripts(log: &str) -> String {
    log.split_inclusive('\n').filter(|line| !line.starts_with("  $ ")).collect()
}

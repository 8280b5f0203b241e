//! Nodes without actors that share one replicated state. Tests start attempts on them directly, as processes or in
//! containers.

use std::path::{Path, PathBuf};
use std::process::Command as Process;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use actors::replica::Replica;
use attempt::work::{AttemptProgress, AttemptResult, Clearance, StartRefused, Task, Work};
use attempt::{DeviceKind, LocalPeer, Options, SecretSource};
use containers::{ContainerEngine, Device, DockerEngine, FakeEngine, ListedContainer};
use domain::{
    Action, AttemptId, BootId, BuiltinAction, Capacity, DeliveryId, DeliveryState, Event, EventKind, Fence,
    JobId, JobSpec, Labels, NewJob, NewRun, NodeId, RepoId, Resources, RunId, Sealed, SpecBytes, StepSpec,
    Triggers,
};
use executors::ContainerWork;
use futures::StreamExt;
use git::Mirrors;
use replication::ClusterStorage;
use state_machine::{AttemptReport, Command, NodeRegistration, Placement, Progress};
use storage::artifacts::Limits;
use storage::blobs::Blobs;
use storage::logs::{Content, LogStore, follow};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::support::agent::AgentHost;
use crate::support::{OneCopy, PATIENCE, Shelves};

pub const REPO: RepoId = RepoId(7);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Processes,
    Containers,
}

impl Kind {
    /// `init` is the path of the init.
    pub fn executor(self, node: NodeId, init: PathBuf) -> Arc<dyn ContainerEngine> {
        match self {
            Self::Processes => Arc::new(FakeEngine::new(init)),
            Self::Containers => {
                // scripts/test.sh --quick leaves tests out by the name of their file.
                let test = std::thread::current().name().unwrap_or_default().to_owned();
                let mut files = test.rsplit("::").skip(1);
                assert!(
                    files.any(|file| file.starts_with("docker")),
                    "move the test {test} to a file docker*.rs"
                );
                Arc::new(DockerEngine::connect(node, init).unwrap())
            }
        }
    }
}

/// What tests choose about a node.
#[derive(Clone)]
pub struct NodePlan {
    pub registration: NodeRegistration,
    pub artifacts_quota: Option<u64>,
    pub grace: Duration,
    pub secrets: Option<SecretSource>,
    pub host: AgentHost,
}

impl NodePlan {
    /// Node `n`, counted from 1, of this release and with room for all jobs of a test.
    pub fn new(id: NodeId, n: u64) -> Self {
        let registration = NodeRegistration {
            node: id,
            name: format!("n{n}").parse().unwrap(),
            boot: BootId(n),
            cluster_addr: format!("127.0.0.1:{n}"),
            http_addr: format!("127.0.0.1:{n}"),
            labels: Labels::default(),
            capacity: Capacity { resources: Resources { cpu_millis: 9000, memory_mib: 9000 }, slots: 9 },
            version: env!("CARGO_PKG_VERSION").to_owned(),
        };
        Self {
            registration,
            artifacts_quota: None,
            grace: Duration::from_millis(300),
            secrets: None,
            host: AgentHost::start_if_asked(),
        }
    }

    /// The node's configuration has one device, of the kind `null`.
    pub fn options(&self, dir: &Path) -> Options {
        let devices = [("0".into(), Device::Path("/dev/null".to_owned()))].into();
        Options {
            node: self.registration.node,
            name: "n1".parse().unwrap(),
            attempts: dir.join("attempts"),
            images: attempt::ConfiguredImages {
                default: "troupe/busybox:local".to_owned(),
                ..Default::default()
            }
            .into(),
            devices: [("null".into(), DeviceKind { devices, forks: false })].into(),
            reachable: Vec::new(),
            mirror_urls: Vec::new().into(),
            grace: self.grace,
            pids: 64,
            // Longer than any test waits, so that no test depends on this timeout.
            git_timeout: PATIENCE * 10,
            artifacts: Limits { files: 10, bytes: 1 << 20 },
            artifacts_quota: self.artifacts_quota,
            cache: storage::caches::Limits { entries: 1000, bytes: 1 << 30, ratio: 1000 },
            caches_bytes: 1 << 20,
            budget: containers::eviction::Budget::default(),
            retention: cluster_state::Retention::default(),
            public_url: "https://ci.example".to_owned(),
            preparation: attempt::Preparation::default(),
            is_for_local_run: false,
            snapshot_lifetime: Duration::from_millis(domain::limits::SNAPSHOT_MILLIS),
        }
    }

    pub fn work(
        &self,
        dir: &Path,
        storage: ClusterStorage,
        executor: Arc<dyn ContainerEngine>,
    ) -> ContainerWork {
        let mirrors = Mirrors::new(dir.join("mirrors"), PATIENCE * 10);
        let mut peer = LocalPeer::without_keys(storage.clone());
        if let Some(secrets) = &self.secrets {
            peer.secrets = Arc::clone(secrets);
        }
        let backend = self.host.backend(executor, dir);
        ContainerWork::new(self.options(dir), storage, backend, mirrors, Arc::new(peer))
    }
}

pub struct Node {
    pub plan: NodePlan,
    pub id: NodeId,
    pub dir: tempfile::TempDir,
    pub executor: Arc<dyn ContainerEngine>,
    pub logs: LogStore,
    pub blobs: Blobs,
    pub work: ContainerWork,
}

pub struct Cluster {
    pub copy: Arc<OneCopy>,
    pub nodes: Vec<Node>,
    pub shelves: Arc<Shelves>,
    /// The lease of all nodes. Initially an hour.
    pub lease: watch::Sender<Option<Instant>>,
    /// Whether the runs of all attempts are paused.
    pub paused: watch::Sender<bool>,
    deliveries: AtomicU64,
}

/// An attempt that was placed on a node.
#[derive(Clone, Copy)]
pub struct Given {
    pub attempt: AttemptId,
    pub fence: Fence,
    pub node: usize,
}

/// A running attempt.
pub struct Running {
    pub given: Given,
    pub cancel: CancellationToken,
    pub kill: CancellationToken,
    pub told: watch::Receiver<AttemptProgress>,
    pub lives: JoinSet<AttemptResult>,
}

impl Running {
    pub async fn end(&mut self) -> AttemptResult {
        // Attempts may need several containers while other tests use the same few processors, so be patient.
        tokio::time::timeout(PATIENCE * 4, self.lives.join_next()).await.unwrap().unwrap().unwrap()
    }

    pub async fn started(&mut self) {
        let started = self.told.wait_for(|told| told.steps.iter().any(|step| step.started_at.0 > 0));
        tokio::time::timeout(PATIENCE, started).await.unwrap().unwrap();
    }

    /// Ends the attempt's work without a cancel or kill, as if the node's process had died.
    pub async fn die(&mut self) {
        self.lives.shutdown().await;
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in &self.nodes {
            let label = format!("label=troupe.node={}", node.id);
            for (list, remove) in [
                (&["ps", "-aq"][..], ["rm", "-f"]),
                (&["network", "ls", "-q"][..], ["network", "rm"]),
                (&["volume", "ls", "-q"][..], ["volume", "rm"]),
            ] {
                let listed = Process::new("docker").args(list).args(["--filter", &label]).output();
                let ids =
                    listed.map(|out| String::from_utf8_lossy(&out.stdout).into_owned()).unwrap_or_default();
                for id in ids.split_whitespace() {
                    let _ = Process::new("docker").args(remove).arg(id).output();
                }
            }
        }
    }
}

pub fn push(git_ref: &str) -> Event {
    event(EventKind::Push, git_ref, "")
}

pub fn event(kind: EventKind, git_ref: &str, base_ref: &str) -> Event {
    Event {
        git_ref: git_ref.to_owned(),
        base_ref: base_ref.to_owned(),
        commit: "c".repeat(40),
        sender: "ada".to_owned(),
        ..Event::new(kind)
    }
}

pub fn run(script: &str) -> StepSpec {
    step(Action::Run { script: script.to_owned(), shell: "sh".to_owned(), working_directory: String::new() })
}

pub fn step(action: Action) -> StepSpec {
    StepSpec { action, ..StepSpec::default() }
}

pub fn native(what: BuiltinAction, with: &[(&str, &str)]) -> StepSpec {
    let with = with.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    StepSpec { action: Action::Native { what, with, version: 0.into() }, ..StepSpec::default() }
}

pub fn spec(steps: Vec<StepSpec>) -> JobSpec {
    JobSpec { timeout_seconds: 120, steps, ..JobSpec::default() }
}

impl Cluster {
    /// A cluster without nodes or repositories.
    pub fn led_by(leader: NodeId) -> Self {
        Self {
            copy: OneCopy::led_by(leader),
            nodes: Vec::new(),
            shelves: Arc::default(),
            lease: watch::channel(Some(Instant::now() + Duration::from_secs(3600))).0,
            paused: watch::channel(false).0,
            deliveries: AtomicU64::new(0),
        }
    }

    /// Two nodes and a repository. `number` tells the containers of this test from those of others.
    pub fn pair(kind: Kind, number: u64) -> Self {
        let id = |n: u64| NodeId(number << 40 | n << 36 | u64::from(std::process::id()));
        let mut cluster = Self::led_by(id(1));
        cluster.add_repo("https://forge.example/team/demo.git".to_owned());
        for n in [1, 2] {
            let plan = NodePlan { artifacts_quota: Some(1 << 20), ..NodePlan::new(id(n), n) };
            cluster.add_node(plan, |id, init| kind.executor(id, init));
        }
        cluster
    }

    pub fn add_repo(&self, clone_url: String) {
        let secret = Sealed(Arc::from(&b"a sealed secret"[..]));
        self.copy
            .apply(state_machine::PutRepo::new(REPO, "team/demo".parse().unwrap(), clone_url, secret).into());
    }

    /// `executor` gets the node's id and the path of the init.
    pub fn add_node(
        &mut self,
        plan: NodePlan,
        executor: impl FnOnce(NodeId, PathBuf) -> Arc<dyn ContainerEngine>,
    ) {
        let id = plan.registration.node;
        let dir = tempfile::tempdir().unwrap();
        let executor = executor(id, init_binary::install(dir.path()).unwrap());
        self.copy.apply(Command::RegisterNode(plan.registration.clone()));
        let node = self.boot(plan, dir, executor);
        self.nodes.push(node);
    }

    /// Restarts a node. Only its files and containers remain.
    pub fn restart(&mut self, node: usize) {
        let Node { plan, dir, executor, .. } = self.nodes.remove(node);
        let restarted = self.boot(plan, dir, executor);
        self.nodes.insert(node, restarted);
    }

    fn boot(&self, plan: NodePlan, dir: tempfile::TempDir, executor: Arc<dyn ContainerEngine>) -> Node {
        let id = plan.registration.node;
        let logs = LogStore::new(dir.path().join("attempts"), 1 << 30);
        let storage = self.shelves.add(id, Arc::clone(&self.copy) as _, dir.path(), logs.clone());
        let blobs = storage.parts().blobs.clone();
        let work = plan.work(dir.path(), storage, Arc::clone(&executor));
        Node { plan, id, dir, executor, logs, blobs, work }
    }

    /// Submits a run with these jobs and starts none of them.
    pub fn submit(&self, event: Event, specs: &[JobSpec]) -> RunId {
        let earlier = self.deliveries.load(Ordering::Relaxed);
        let run = RunId(u128::from(self.nodes[0].id.0) << 8 | u128::from(earlier + 1));
        let resources = Resources { cpu_millis: 500, memory_mib: 128 };
        let job = |at: usize| NewJob {
            resources,
            retry: domain::Retry::only_on_loss(3),
            spec: u16::try_from(at).unwrap(),
            ..NewJob::named(&format!("job{at}"))
        };
        let jobs = (0..specs.len()).map(job).collect();
        let encoded = |spec: &JobSpec| SpecBytes(codec::encode(spec).unwrap().into());
        let triggers = Triggers { git_ref: "refs/heads/main".to_owned(), ..Triggers::default() };
        self.deliver(event, NewRun::new(run, "x", jobs, specs.iter().map(encoded).collect()), Some(triggers));
        run
    }

    /// Accepts a delivery for the repository, and expands it into this run.
    pub fn deliver(&self, event: Event, run: NewRun, triggers: Option<Triggers>) {
        let n = self.deliveries.fetch_add(1, Ordering::Relaxed) + 1;
        let delivery = DeliveryId(n.into());
        let git_ref = event.git_ref.clone();
        let payload = event.payload.clone();
        let accept = Command::from(state_machine::AcceptDelivery {
            id: delivery,
            repo: REPO,
            key: n.to_string(),
            digest: [n as u8; 32],
            event,
            only_path: String::new(),
        });
        self.copy.apply(accept);
        self.copy.apply(Command::from(state_machine::AssignExpansion { delivery, node: self.nodes[0].id }));
        let state = self.copy.state();
        let DeliveryState::Expanding { fence, .. } = state.deliveries.get(&delivery).unwrap().state else {
            panic!("not given to the node: {:?}", state.deliveries.get(&delivery));
        };
        let commit = "c".repeat(40);
        self.copy.apply(Command::from(state_machine::ExpandDelivery {
            delivery,
            fence,
            commit,
            git_ref,
            payload,
            runs: vec![run],
            triggers,
            finding: Default::default(),
            numbers_from: None,
            summary: None.into(),
            reason: String::new(),
            merge: None.into(),
            verified: None.into(),
        }));
    }

    /// Places a job on a node.
    pub fn place(&self, run: RunId, index: u16, node: usize) -> Given {
        let attempt = AttemptId { job: JobId { run, index }, number: 1 };
        let placement = Placement { job: attempt.job, number: 1, node: self.nodes[node].id };
        self.copy.apply(Command::from(state_machine::Place { placements: vec![placement] }));
        let fence = self.copy.state().attempts.get(&attempt).unwrap().fence;
        Given { attempt, fence, node }
    }

    pub fn begin(&self, given: Given, adopted: bool) -> Running {
        let (progress, told) = watch::channel(AttemptProgress::default());
        let cancel = CancellationToken::new();
        let kill = CancellationToken::new();
        let task = Task {
            attempt: given.attempt,
            fence: given.fence,
            slot: 0,
            adopted,
            start: Arc::new(DirectClearance {
                copy: Arc::clone(&self.copy) as _,
                given,
                node: self.nodes[given.node].id,
            }),
            lease: self.lease.subscribe(),
            paused: self.paused.subscribe(),
            cancel: cancel.clone(),
            kill: kill.clone(),
            progress,
        };
        let mut lives = JoinSet::new();
        lives.spawn(self.nodes[given.node].work.run(task));
        Running { given, cancel, kill, told, lives }
    }

    /// Runs a job to its end and reports that. Returns the result and the log.
    pub async fn job(&self, run: RunId, index: u16, node: usize) -> (AttemptResult, String) {
        let mut running = self.begin(self.place(run, index, node), false);
        let finished = running.end().await;
        self.over(&running.given, &finished).await;
        (finished, self.output(node, running.given.attempt).await)
    }

    /// Submits a run with one job and runs it to its end.
    pub async fn alone(&self, event: Event, node: usize, spec: JobSpec) -> (AttemptResult, String) {
        self.job(self.submit(event, &[spec]), 0, node).await
    }

    /// Reports an end to the cluster and cleans up.
    pub async fn over(&self, given: &Given, finished: &AttemptResult) {
        let what = Progress::Finished {
            outcome: finished.outcome,
            reason: finished.reason.clone(),
            steps: finished.steps.clone(),
            artifacts: finished.artifacts.clone(),
            log_bytes: finished.log_bytes,
            outputs: finished.outputs.clone(),
            annotations: finished.annotations.clone(),
            details: None.into(),
        };
        let node = &self.nodes[given.node];
        let report = AttemptReport { attempt: given.attempt, fence: given.fence, node: node.id, what };
        self.copy.apply(Command::Report(report));
        node.work.clean(given.attempt, given.fence).await;
    }

    pub async fn output(&self, node: usize, attempt: AttemptId) -> String {
        // An attempt that failed before it started has no log.
        let frames = follow(self.nodes[node].logs.clone(), attempt, 0);
        let bytes = frames.map(|frame| match frame.map(|frame| frame.content) {
            Ok(Content::Output(_, bytes)) => bytes,
            _ => Vec::new(),
        });
        fixtures::without_header(&String::from_utf8_lossy(&bytes.collect::<Vec<_>>().await.concat()))
            .to_owned()
    }

    pub async fn containers(&self, node: usize) -> Vec<ListedContainer> {
        self.nodes[node].executor.list().await.unwrap()
    }
}

/// Commits starts and marks without the runner's actors.
struct DirectClearance {
    copy: raft_store::replica::SharedReplica,
    given: Given,
    node: domain::NodeId,
}

impl DirectClearance {
    async fn commit(&self, what: state_machine::Progress) -> Result<(), StartRefused> {
        let Given { attempt, fence, .. } = self.given;
        let report = state_machine::AttemptReport { attempt, fence, node: self.node, what };
        match attempt::report::report(&self.copy, report).await {
            attempt::report::ReportOutcome::Refused(refusal) => Err(StartRefused::ByCluster(refusal)),
            _ => Ok(()),
        }
    }
}

impl Clearance for DirectClearance {
    fn confirm(&self) -> futures::future::BoxFuture<'_, Result<(), StartRefused>> {
        Box::pin(self.commit(state_machine::Progress::Started { at: clock::now() }))
    }

    fn mark(&self, mark: domain::Mark) -> futures::future::BoxFuture<'_, Result<(), StartRefused>> {
        Box::pin(async {
            let is_marked = self.copy.state().is_marked(self.given.attempt.job);
            if is_marked { Ok(()) } else { self.commit(state_machine::Progress::Marked(mark)).await }
        })
    }
}

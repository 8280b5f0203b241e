//! The one attempt of a cluster with one node.

use std::ops::{Deref, DerefMut};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use attempt::work::AttemptResult;
use containers::{ContainerEngine, ContainerId, ListedState};
use domain::{
    AttemptId, BootId, Capacity, Event, Fence, JobSpec, NewJob, NewRun, NodeId, NodeProperties, Outcome,
    Requirements, Resources, RunId, SpecBytes, StepSpec,
};
use fixtures::SshHost;
use futures::StreamExt;
use job_context::job_secrets::JobSecrets;
use state_machine::{AnnounceTraits, Command};
use storage::logs::{Content, Frame, follow};

use crate::support::cluster::{self, Cluster, Given, Node, NodePlan};
pub use crate::support::cluster::{Kind, Running, run, step};
use crate::support::{OneCopy, PATIENCE, until};

/// The fence of a rig's first attempt.
pub const FENCE: Fence = Fence(3);

/// A placed attempt. The rig also stands for the attempt's node, and has its fields.
pub struct Rig {
    pub cluster: Cluster,
    pub copy: Arc<OneCopy>,
    pub attempt: AttemptId,
    pub fence: Fence,
}

impl Deref for Rig {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.cluster.nodes[0]
    }
}

impl DerefMut for Rig {
    fn deref_mut(&mut self) -> &mut Node {
        &mut self.cluster.nodes[0]
    }
}

pub fn spec(steps: Vec<StepSpec>) -> JobSpec {
    JobSpec { artifacts: vec!["out".to_owned()], ..cluster::spec(steps) }
}

pub fn new_run(run: RunId, spec: &JobSpec) -> NewRun {
    let resources = Resources { cpu_millis: 500, memory_mib: 64 };
    let job = NewJob { resources, retry: domain::Retry::only_on_loss(3), ..NewJob::named("job") };
    let spec = SpecBytes(codec::encode(spec).unwrap().into());
    NewRun::new(run, "x", vec![job], vec![spec])
}

impl Rig {
    pub fn new(kind: Kind, number: u64, spec: &JobSpec) -> Self {
        Self::on(number, spec, |node, init| kind.executor(node, init))
    }

    /// Uses an executor that the test creates from the node's id and the path of the init.
    pub fn on(
        number: u64,
        spec: &JobSpec,
        executor: impl FnOnce(NodeId, PathBuf) -> Arc<dyn ContainerEngine>,
    ) -> Self {
        let node = NodeId(number << 40 | u64::from(std::process::id()));
        let mut plan = NodePlan::new(node, 1);
        plan.registration.capacity =
            Capacity { resources: Resources { cpu_millis: 1000, memory_mib: 1000 }, slots: 2 };
        let mut cluster = Cluster::led_by(node);
        let run = RunId(u128::from(node.0));
        cluster.copy.apply(Command::from(state_machine::SubmitRun {
            key: String::new(),
            digest: [0; 32],
            sender: "t".to_owned(),
            run: new_run(run, spec),
            max_open_jobs: 9,
        }));
        cluster.add_node(plan, executor);
        let Given { attempt, fence, .. } = cluster.place(run, 0, 0);
        assert_eq!(fence, FENCE);
        Self { copy: Arc::clone(&cluster.copy), cluster, attempt, fence }
    }

    /// Replaces the attempt with one of a run for a push to this repository.
    pub fn pushed_to(&mut self, clone_url: String, spec: &JobSpec) {
        self.deliver(clone_url, spec, Requirements::default(), false);
    }

    /// Replaces the attempt with one that has requirements. The state says that the node has one device of each of
    /// the kinds `null` and `removed`, but its configuration has only the first.
    pub fn require(&mut self, spec: &JobSpec, requirements: Requirements, from_fork: bool) {
        let devices = ["null", "removed"].map(|kind| (kind.into(), ["0".into()].into())).into();
        let traits = Arc::new(NodeProperties { devices, ..NodeProperties::default() });
        self.copy.apply(AnnounceTraits { node: self.id, boot: BootId(1), traits }.into());
        self.deliver("https://git.example/demo".to_owned(), spec, requirements, from_fork);
    }

    fn deliver(&mut self, clone_url: String, spec: &JobSpec, requirements: Requirements, from_fork: bool) {
        let event = Event { title: "change".to_owned(), from_fork, ..cluster::push("refs/heads/main") };
        let id = RunId(u128::from(self.id.0) + 1);
        let mut run = new_run(id, spec);
        run.jobs[0].requirements = requirements.stored();
        self.cluster.add_repo(clone_url);
        self.cluster.deliver(event, run, None);
        let given = self.cluster.place(id, 0, 0);
        self.attempt = given.attempt;
        self.fence = given.fence;
    }

    /// Gives these secrets to the node's jobs.
    pub fn with_secrets(self, secrets: &'static [(&'static str, &'static str)]) -> Self {
        let all = |(name, value): &(&str, &str)| ((*name).to_owned(), Ok((*value).to_owned()));
        let given = move |_: &cluster_state::ClusterState, _, _, _: &Event| JobSecrets {
            repository: secrets.iter().map(all).collect(),
            ..JobSecrets::default()
        };
        self.with_secret_source(Arc::new(given))
    }

    pub fn with_secret_source(mut self, secrets: attempt::SecretSource) -> Self {
        self.plan.secrets = Some(secrets);
        self.restart();
        self
    }

    /// Restarts the node. Only its files and containers remain.
    pub fn restart(&mut self) {
        self.cluster.restart(0);
    }

    /// Uses a long grace period, so that a job can end by itself even on a slow machine.
    pub fn graceful(mut self) -> Self {
        self.plan.grace = PATIENCE;
        self.restart();
        self
    }

    pub fn begin(&self, adopted: bool) -> Running {
        self.cluster.begin(Given { attempt: self.attempt, fence: self.fence, node: 0 }, adopted)
    }

    pub async fn finish(&self) -> AttemptResult {
        self.begin(false).end().await
    }

    /// Waits until the attempt has ended and returns its whole log.
    pub async fn frames(&self) -> Vec<Frame> {
        follow(self.logs.clone(), self.attempt, 0).map(Result::unwrap).collect().await
    }

    pub async fn output(&self) -> String {
        let bytes = self.frames().await.into_iter().map(|frame| match frame.content {
            Content::Output(_, bytes) => bytes,
            _ => Vec::new(),
        });
        let log = String::from_utf8(bytes.collect::<Vec<_>>().concat()).unwrap();
        super::without_scripts(&super::agent::without_own_lines(&log))
    }

    pub fn file(&self, below: &str) -> PathBuf {
        match self.plan.host.0.as_ref().zip(below.strip_prefix("workspace/")) {
            Some((host, name)) => host.view_of(&self.workspace(Kind::Processes)).unwrap().join(name),
            None => self.logs.attempt_dir(self.attempt).join(below),
        }
    }

    /// Returns the path at which the job sees its workspace.
    pub fn workspace(&self, kind: Kind) -> String {
        match kind {
            _ if self.plan.host.0.is_some() => format!("{}/1/work/workspace/workspace", SshHost::DIRECTORY),
            Kind::Containers => "/workspace".to_owned(),
            Kind::Processes => self.file("workspace").display().to_string(),
        }
    }

    /// How long the attempt may still run according to its permit.
    pub fn permit(&self) -> Option<Duration> {
        let bytes = std::fs::read(self.file(job_protocol::permit::FILE)).ok()?;
        let permit = job_protocol::permit::Permit::decode(bytes.as_slice().try_into().ok()?)?;
        let uptime = std::fs::read_to_string("/proc/uptime").unwrap();
        let now: f64 = uptime.split(' ').next().unwrap().parse().unwrap();
        Some(Duration::from_millis(permit.until_ms.saturating_sub((now * 1000.0) as u64)))
    }

    pub async fn appears(&self, below: &str) {
        let path = self.file(below);
        until(&format!("{below} exists"), async || path.exists()).await;
    }

    pub async fn containers(&self) -> Vec<(ContainerId, ListedState)> {
        self.executor.list().await.unwrap().into_iter().map(|found| (found.id, found.state)).collect()
    }
}

pub fn codes(finished: &AttemptResult) -> Vec<(Option<i32>, Option<Outcome>)> {
    finished.steps.iter().map(|step| (step.exit_code, step.outcome)).collect()
}

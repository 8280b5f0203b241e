//! Tests one node from an accepted push to finished jobs: expansion from a real git server, checkout and run, as plain
//! processes and in containers. The state is in memory.

mod checkouts;
mod docker;
mod docker_tools;
mod merges;
mod notifications;
mod published_actions;
mod reruns;

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command as Process;
use std::sync::Arc;
use std::time::Duration;

use actors::root::{self, ActorDependencies, Handle};
use actors::runner::WorkflowSources;
use actors::supervisor::Policy;
use actors::{gateway, queue, runner};
use attempt::Options;
use attempt::PublishedActions;
use attempt::nodejs::Runtimes;
use cluster_state::ClusterState;
use domain::{
    AttemptId, BootId, Capacity, DeliveryId, DeliveryState, Event, EventKind, JobId, NodeId, Outcome, RepoId,
    Resources, RunId, Sealed,
};
use executors::ContainerWork;
use expansion::published::ActionRules;
use fixtures::{GitServer, git};
use futures::StreamExt;
use git::Mirrors;
use replication::ClusterStorage;
use state_machine::{Command, NodeRegistration};
use storage::logs::{Content, FrameRef};

use crate::support;
use crate::support::OneCopy;
use crate::support::agent::{AgentHost, fit_workflow, without_own_lines};
use crate::support::cluster::{Kind, NodePlan};

const REPO: RepoId = RepoId(7);
const WORKFLOW: &str = "
on: push
jobs:
  build:
    runs-on: linux
    container: troupe/busybox:local
    steps:
      - uses: actions/checkout@v4
      - run: |
          echo \"on $GITHUB_REF_NAME of $GITHUB_REPOSITORY: $(cat folder/hello.txt)\"
          test -f .git/HEAD
      - run: exit 3
        continue-on-error: true
  test:
    runs-on: linux
    container: troupe/busybox:local
    needs: build
    steps:
      - run: test \"$(pwd)\" = \"$GITHUB_WORKSPACE\" && echo tested
";

struct Node {
    node: NodeId,
    copy: Arc<OneCopy>,
    shelf: ClusterStorage,
    handle: Handle,
    _host: AgentHost,
}

async fn start(dir: &Path, docker: bool) -> Node {
    start_with(dir, docker, ActionRules::default()).await
}

/// Starts a node whose jobs may use actions of other repositories by these rules.
async fn start_with(dir: &Path, docker: bool, rules: ActionRules) -> Node {
    let node = NodeId(u64::from(docker) << 40 | 3 << 50 | u64::from(std::process::id()));
    start_on(dir, docker, rules, (node, OneCopy::led_by(node)), notify::Settings::default()).await
}

/// Starts a node that leads this state.
async fn start_on(
    dir: &Path,
    docker: bool,
    rules: ActionRules,
    (node, copy): (NodeId, Arc<OneCopy>),
    outbox: notify::Settings,
) -> Node {
    let name: domain::NodeName = "n1".parse().unwrap();
    let boot = BootId(1);
    let attempts = dir.join("attempts");
    let init = init_binary::install(dir).unwrap();
    let executor = if docker { Kind::Containers } else { Kind::Processes }.executor(node, init);
    let shelf = support::storage_alone(node, Arc::clone(&copy) as _, dir);
    let mirrors = Mirrors::new(dir.join("mirrors"), Duration::from_secs(20));
    let plan = NodePlan::new(node, 1);
    let options = Options {
        images: attempt::ConfiguredImages::default().into(),
        devices: BTreeMap::new(),
        git_timeout: Duration::from_secs(20),
        public_url: String::new(),
        ..plan.options(dir)
    };
    let reaper = runner::reaper::Options::default();
    let runtimes = Runtimes::new(attempt::nodejs::Options {
        copies: None,
        directory: dir.join("provided"),
        url: String::new().into(),
        musl_url: String::new().into(),
        cache: dir.join("runtimes"),
        timeout: Duration::from_secs(20),
    });
    let published = PublishedActions {
        rules: Arc::new(rules),
        runtimes: Arc::new(runtimes),
        isolation: Default::default(),
    };
    let peer = Arc::new(attempt::LocalPeer::without_keys(shelf.clone()));
    let backend = plan.host.backend(executor, dir);
    let work = ContainerWork::new(options, shelf.clone(), backend, mirrors.clone(), peer)
        .with_published_actions(published.clone());
    let facts = NodeRegistration {
        node,
        name: name.clone(),
        boot,
        cluster_addr: "127.0.0.1:1".to_owned(),
        http_addr: "127.0.0.1:2".to_owned(),
        labels: ["linux"].into_iter().collect(),
        capacity: Capacity { resources: Resources { cpu_millis: 4000, memory_mib: 4000 }, slots: 2 },
        version: env!("CARGO_PKG_VERSION").to_owned(),
    };
    let handle = root::start(ActorDependencies {
        replica: Arc::clone(&copy) as _,
        work: Arc::new(work),
        sources: WorkflowSources::new(mirrors, published.rules, Default::default()),
        wire: None,
        bulk: None,
        gateway: gateway::Options::new(node, name, boot),
        queue: queue::Options { reconcile: Duration::from_millis(20), outbox, ..queue::Options::default() },
        runner: runner::Options {
            fitness: Default::default(),
            vault: Default::default(),
            facts,
            attempts,
            heartbeat: Duration::from_millis(20),
            traits: Arc::default(),
            first_lease: Duration::from_secs(10),
            safe_job_time: Duration::ZERO,
            margin: Duration::from_millis(100),
            storage: shelf.clone(),
            reaper,
        },
        root: actors::supervisor::Root::start(Policy::default()),
    })
    .await
    .unwrap();
    Node { node, copy, shelf, handle, _host: plan.host }
}

fn register(node: &Node, server: &GitServer) {
    register_with(node, server.url(), domain::CheckSettings::default());
}

fn register_with(node: &Node, clone_url: String, checks: domain::CheckSettings) {
    register_trusting(node, clone_url, checks, domain::TrustSettings::default());
}

fn register_trusting(
    node: &Node,
    clone_url: String,
    checks: domain::CheckSettings,
    trust: domain::TrustSettings,
) {
    node.copy.apply(Command::from(state_machine::PutRepo {
        checks: checks.into(),
        trust: trust.into(),
        ..state_machine::PutRepo::new(
            REPO,
            "team/demo".parse().unwrap(),
            clone_url,
            Sealed(Arc::from(&b"a sealed secret"[..])),
        )
    }));
}

/// Registers a repository with this workflow and returns its latest commit.
fn repository(node: &Node, workflow: &str) -> (GitServer, String) {
    let server = GitServer::start("on: push\n").unwrap();
    server.commit("folder/hello.txt", "hello there").unwrap();
    let commit = server.commit(".github/workflows/ci.yml", &fit_workflow(workflow)).unwrap();
    register(node, &server);
    (server, commit)
}

/// Expands a delivery of this event and returns its runs, or the reason why there are none.
async fn expanded(node: &Node, id: u128, event: Event, workflow: &str) -> (Vec<RunId>, String) {
    let delivery = DeliveryId(id);
    node.copy.apply(Command::from(state_machine::AcceptDelivery {
        id: delivery,
        repo: REPO,
        key: format!("k{id}"),
        digest: [id as u8; 32],
        event,
        only_path: workflow.to_owned(),
    }));
    let is_expanded = |state: &ClusterState| {
        let delivery = state.deliveries.get(&delivery);
        matches!(delivery.map(|d| &d.state), Some(DeliveryState::Expanded { .. }))
    };
    let state = node.copy.until("a delivery that is expanded", is_expanded).await;
    match &state.deliveries.get(&delivery).unwrap().state {
        DeliveryState::Expanded { runs, reason } => (runs.to_vec(), reason.to_string()),
        other => panic!("{other:?}"),
    }
}

fn accept(node: &Node, delivery: DeliveryId, commit: String) {
    let event = Event {
        kind: EventKind::Push,
        git_ref: "refs/heads/main".to_owned(),
        commit,
        before: String::new(),
        sender: "ada".to_owned(),
        title: "change".to_owned(),
        ..Event::new(EventKind::Push)
    };
    node.copy.apply(Command::from(state_machine::AcceptDelivery {
        id: delivery,
        repo: REPO,
        key: format!("k{delivery}"),
        digest: [delivery.0 as u8; 32],
        event,
        only_path: String::new(),
    }));
}

/// Pushes a commit with this workflow, and waits until its run is over.
async fn push(node: &Node, workflow: &str) -> (Arc<ClusterState>, RunId) {
    let (_server, commit) = repository(node, workflow);
    let delivery = DeliveryId(1);
    accept(node, delivery, commit);
    let over = |run: &domain::Run| run.outcome.is_some();
    let state = node.copy.until("a run that is over", |s| s.runs.iter().any(|(_, run)| over(run))).await;
    let Some(DeliveryState::Expanded { runs, .. }) = state.deliveries.get(&delivery).map(|d| d.state.clone())
    else {
        panic!("not expanded");
    };
    let run = runs[0];
    (state, run)
}

async fn pushed(docker: bool) {
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path(), docker).await;
    let (state, run) = push(&node, WORKFLOW).await;
    let attempt = |index| AttemptId { job: JobId { run, index }, number: 1 };
    let first = state.attempts.get(&attempt(0)).unwrap();
    assert_eq!(state.runs.get(&run).unwrap().outcome, Some(Outcome::Succeeded), "{first:?}");
    let steps: Vec<_> = first.steps.iter().map(|step| (step.exit_code, step.outcome)).collect();
    let fine = (Some(0), Some(Outcome::Succeeded));
    let bad = (Some(3), Some(Outcome::Failed));
    assert_eq!(steps, [fine, fine, bad]);
    assert_eq!(node.output(attempt(0)).await, "on main of team/demo: hello there\n");
    assert_eq!(node.output(attempt(1)).await, "tested\n");
    // The shelf returns the same frames, starting at an offset.
    let end = state.attempts.get(&attempt(1)).unwrap().log_bytes;
    let shelved = node.shelf.log(attempt(1), end - 4, false).await.unwrap();
    let bytes: Vec<u8> = shelved.map(|part| part.unwrap().to_vec()).concat().await;
    let (frame, _) = storage::logs::Frame::decode(&bytes).unwrap();
    assert!(matches!(frame.content, Content::Output(_, ref rest) if rest == b"ted\n"), "{frame:?}");
    let absent = AttemptId { job: JobId { run: RunId(1), index: 0 }, number: 1 };
    assert!(node.shelf.log(absent, 0, true).await.is_err());
    node.end().await;
}

impl Node {
    /// Pushes a commit to the default branch, and returns the output of its first job, which must succeed.
    async fn build(&self, delivery: u128, commit: String) -> String {
        let event = Event { git_ref: "refs/heads/main".to_owned(), commit, ..Event::new(EventKind::Push) };
        let (runs, why) = expanded(self, delivery, event, "").await;
        let run = *runs.first().unwrap_or_else(|| panic!("{why}"));
        let outcome = |state: &ClusterState| state.runs.get(&run)?.outcome;
        let state = self.copy.until("its end", |state| outcome(state).is_some()).await;
        let attempt = AttemptId { job: JobId { run, index: 0 }, number: 1 };
        let log = self.output(attempt).await;
        assert_eq!(outcome(&state), Some(Outcome::Succeeded), "{:?}\n{log}", state.attempts.get(&attempt));
        log
    }

    /// Stops the node and checks that no container is left.
    async fn end(self) {
        self.handle.runners().wait_until_idle().await;
        self.handle.shutdown().await;
        let label = format!("label=troupe.node={}", self.node);
        let listed = Process::new("docker").args(["ps", "-aq", "--filter", &label]).output();
        let left = listed.map(|out| String::from_utf8_lossy(&out.stdout).into_owned()).unwrap_or_default();
        assert_eq!(left, "", "containers are removed once their end is reported");
        for slot in 0..2 {
            let _ = Process::new("docker")
                .args(["network", "rm", &format!("troupe-{}-slot-{slot}", self.node)])
                .output();
        }
    }

    async fn output(&self, attempt: AttemptId) -> String {
        let pieces = self.shelf.log(attempt, 0, true).await.unwrap();
        let frames = pieces.map(|piece| piece.unwrap().to_vec()).concat().await;
        let output: Vec<u8> = FrameRef::all(&frames).flat_map(|frame| frame.output).copied().collect();
        without_own_lines(fixtures::without_header(str::from_utf8(&output).unwrap()))
    }
}

#[tokio::test]
async fn missing_ref_becomes_a_failed_run_and_a_tag_is_found_by_name() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path(), false).await;
    let workflow =
        "on: workflow_dispatch\njobs:\n  a:\n    runs-on: elsewhere\n    steps: [{ run: \"true\" }]\n";
    let server = GitServer::start(workflow).unwrap();
    fixtures::git(&server.repo(), &["tag", "v1"]).unwrap();
    register(&node, &server);
    let asked = |git_ref: &str| Event {
        git_ref: git_ref.to_owned(),
        payload: format!(r#"{{"inputs":{{}},"ref":"{git_ref}"}}"#),
        ..Event::new(EventKind::WorkflowDispatch)
    };
    let (runs, _) = expanded(&node, 1, asked("v1"), "ci.yml").await;
    let run = node.copy.until("its run", |state| state.runs.contains(&runs[0])).await;
    let event = &run.runs.get(&runs[0]).unwrap().event;
    assert_eq!(event.git_ref, "refs/tags/v1");
    let payload: serde_json::Value = serde_json::from_str(&event.payload).unwrap();
    assert_eq!(payload["ref"], "refs/tags/v1");
    let (runs, _) = expanded(&node, 2, asked("typo"), "ci.yml").await;
    let state = node.copy.until("its run", |state| state.runs.contains(&runs[0])).await;
    let run = state.runs.get(&runs[0]).unwrap();
    assert_eq!((run.outcome, &*run.path), (Some(Outcome::Failed), "ci.yml"));
    let why = run.error.as_deref().unwrap();
    assert!(why.starts_with("ci.yml: typo was not found in git://"), "{why}");
    node.end().await;
}

#[tokio::test]
async fn commit_message_can_skip_runs_and_the_delivery_says_so() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path(), false).await;
    let workflow = "on: [push, workflow_dispatch]\njobs:\n  a:\n    runs-on: elsewhere\n    steps: [{ run: \"true\" }]\n";
    let server = GitServer::start(workflow).unwrap();
    let message = "Release 1\n\nNothing to build here [skip ci]";
    let by = ["-c", "user.name=t", "-c", "user.email=t@example.com"];
    fixtures::git(&server.repo(), &[&by[..], &["commit", "-q", "--allow-empty", "-m", message]].concat())
        .unwrap();
    let commit = server.head().unwrap();
    register(&node, &server);
    let at = |kind| Event {
        git_ref: "refs/heads/main".to_owned(),
        commit: commit.clone(),
        title: "Release 1".to_owned(),
        ..Event::new(kind)
    };
    let (runs, reason) = expanded(&node, 1, at(EventKind::Push), "").await;
    assert_eq!((runs, reason), (Vec::new(), format!("the message of {commit} says [skip ci]")));
    let (runs, reason) = expanded(&node, 2, at(EventKind::WorkflowDispatch), "ci.yml").await;
    assert_eq!((runs.len(), &*reason), (1, ""), "a manual dispatch runs anyway");
    let of_none = Event { commit: String::new(), ..at(EventKind::RepositoryDispatch) };
    let (runs, reason) = expanded(&node, 3, of_none, "").await;
    assert_eq!((runs.len(), &*reason), (0, "no workflow at its commit runs for this event"));
    node.end().await;
}

#[tokio::test]
async fn events_that_no_forge_sends_name_their_repository() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path(), false).await;
    let on = "{workflow_dispatch: , repository_dispatch: , schedule: [{cron: '0 0 1 1 *'}]}";
    let name = "${{ github.event.repository.name }} ${{ github.event.repository.default_branch }}";
    let workflow =
        format!("on: {on}\nrun-name: {name}\njobs: {{a: {{runs-on: elsewhere, steps: [{{run: x}}]}}}}\n");
    let (_server, _) = repository(&node, &workflow);
    for (id, kind, payload, path) in [
        (1, EventKind::WorkflowDispatch, r#"{"inputs":{}}"#, "ci.yml"),
        (2, EventKind::RepositoryDispatch, r#"{"action":"go"}"#, ""),
        (3, EventKind::Schedule, r#"{"schedule":"0 0 1 1 *"}"#, ".github/workflows/ci.yml"),
    ] {
        let event =
            Event { git_ref: "refs/heads/main".to_owned(), payload: payload.to_owned(), ..Event::new(kind) };
        let (runs, why) = expanded(&node, id, event, path).await;
        let state = node.copy.until("any state", |_| true).await;
        let run =
            runs.first().and_then(|run| state.runs.get(run)).unwrap_or_else(|| panic!("{kind:?}: {why}"));
        assert_eq!(&*run.title, "demo main", "{run:?}");
    }
    node.end().await;
}

#[tokio::test]
async fn push_is_built_as_processes() {
    pushed(false).await;
}

/// Deliveries of one repository are expanded at the same time. If another delivery takes the run numbers
/// first, the expansion is repeated.
#[tokio::test]
async fn values_computed_from_a_run_number_match_the_final_number() {
    let dir = tempfile::tempdir().unwrap();
    let node = start(dir.path(), false).await;
    let workflow = "on: push\nrun-name: r${{ github.run_number }}\nconcurrency: ci-${{ github.RUN_NUMBER }}\njobs: {a: {runs-on: linux, if: 'false', steps: [{run: x}]}}\n";
    let (_server, commit) = repository(&node, workflow);
    for id in 1..=4 {
        accept(&node, DeliveryId(id), commit.clone());
    }
    let state = node.copy.until("a run for each", |s| s.runs.iter().count() == 4).await;
    let mut made: Vec<_> = state
        .runs
        .iter()
        .map(|(_, run)| (run.number, run.title.to_string(), run.concurrency.clone()))
        .collect();
    made.sort_by_key(|(number, ..)| *number);
    for (at, (number, title, group)) in (1..).zip(made) {
        assert_eq!((number, title), (at, format!("r{at}")));
        assert_eq!(group.map(|one| one.group.clone()), Some(format!("ci-{at}")));
    }
    node.end().await;
}

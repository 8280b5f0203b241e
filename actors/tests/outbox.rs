//! Tests commit statuses with mock forges that serve the real endpoints and fail on request. The state is
//! in memory.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use actors::replica::{Leadership, NodeAddress, Replica};
use actors::root::{self, ActorDependencies, Handle};
use actors::runner::{WorkflowSources, reaper};
use actors::supervisor::Policy;
use actors::{gateway, queue, runner};
use domain::{
    AttemptId, BootId, Capacity, CloneCredential, DeliveryId, DeliveryState, Event, EventKind, ForgeAccess,
    JobId, NewJob, NewRun, NodeId, Outcome, Reply, RepoId, Resources, RunId, Sealed, SpecBytes, StatusApi,
};
use fixtures::{CannedServer, MockForge, Told, Trouble};
use git::Mirrors;
use secrets::{Purpose, Vault};
use state_machine::{Command, NodeRegistration};

use crate::support;
use crate::support::{Bench, BenchWork, OneCopy, PATIENCE};

const ME: NodeId = NodeId(7);
/// A registered node that does nothing. Deliveries are assigned to it, so that the test can expand them.
const OTHER: NodeId = NodeId(8);
const TOKEN: &str = "t0ken-of-the-forge";

struct World {
    copy: Arc<OneCopy>,
    bench: Arc<Bench>,
    vault: Vault,
    dir: tempfile::TempDir,
    node: Option<Handle>,
}

fn facts(node: NodeId, name: &str) -> NodeRegistration {
    NodeRegistration {
        node,
        name: name.parse().unwrap(),
        boot: BootId(1),
        cluster_addr: "127.0.0.1:1".to_owned(),
        http_addr: "127.0.0.1:2".to_owned(),
        labels: ["linux"].into_iter().collect(),
        capacity: Capacity { resources: Resources { cpu_millis: 4000, memory_mib: 4000 }, slots: 2 },
        version: env!("CARGO_PKG_VERSION").to_owned(),
    }
}

fn parts(
    copy: &Arc<OneCopy>,
    bench: &Arc<Bench>,
    dir: &Path,
    vault: &Vault,
    patience: Duration,
) -> ActorDependencies {
    let statuses = notify::Settings {
        base_url: "https://ci.example.com".to_owned(),
        http_port: None,
        mailer: None.into(),
        own_url: String::new(),
        timeout: patience,
        vault: vault.clone(),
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
        gateway: gateway::Options::new(ME, "n1".parse().unwrap(), BootId(1)),
        queue: queue::Options {
            reconcile: Duration::from_millis(20),
            missed_every: Duration::from_millis(200),
            outbox: statuses,
            ..queue::Options::default()
        },
        runner: runner::Options {
            fitness: Default::default(),
            vault: Default::default(),
            storage: support::storage_alone(ME, Arc::clone(copy) as _, dir),
            facts: facts(ME, "n1"),
            attempts: dir.join("attempts"),
            heartbeat: Duration::from_millis(20),
            traits: Arc::default(),
            first_lease: Duration::from_secs(10),
            safe_job_time: Duration::ZERO,
            margin: Duration::from_millis(100),
            reaper: reaper::Options::default(),
        },
        root: actors::supervisor::Root::start(Policy {
            backoff_min: Duration::from_millis(1),
            ..Policy::default()
        }),
    }
}

impl World {
    /// Starts a leader whose requests to forges time out after `patience`.
    async fn new(patience: Duration) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let key = dir.path().join("key");
        std::fs::write(&key, "ab".repeat(32)).unwrap();
        let vault = Vault::read(&key).unwrap();
        let copy = OneCopy::led_by(ME);
        let bench = Arc::<Bench>::default();
        let node = root::start(parts(&copy, &bench, dir.path(), &vault, patience)).await.unwrap();
        Self { copy, bench, vault, dir, node: Some(node) }
    }

    fn repo(&self, number: u128, kind: &str, forge: &MockForge) {
        self.repo_with(number, kind, forge, domain::CheckSettings::default());
    }

    fn repo_with(&self, number: u128, kind: &str, forge: &MockForge, checks: domain::CheckSettings) {
        let name = format!("team/app{number}");
        let token = Sealed(self.vault.seal(&name, Purpose::Statuses, TOKEN).unwrap().into());
        let status = StatusApi { forge: kind.to_owned(), api_url: forge.api_url(), token };
        let put = Command::from(state_machine::PutRepo {
            access: ForgeAccess { clone: CloneCredential::Nobody, status: Some(status) },
            approve_forks: true,
            checks: checks.into(),
            ..state_machine::PutRepo::new(
                RepoId(number),
                name.parse().unwrap(),
                format!("https://git.example/{name}.git"),
                Sealed(Arc::from([0u8; 8])),
            )
        });
        assert!(matches!(self.copy.apply(put), Reply::Repo { .. }));
    }

    /// Creates a run of one job from a push and returns the job. The run may have to wait for approval.
    fn push(&self, repo: u128, run: u128, needs_approval: bool) -> JobId {
        let run = RunId(run);
        self.expand(repo, DeliveryId(run.0), vec![new_run(run)], needs_approval);
        JobId { run, index: 0 }
    }

    /// Creates these runs from a push.
    fn expand(&self, repo: u128, delivery: DeliveryId, runs: Vec<NewRun>, from_fork: bool) {
        self.expand_event(repo, delivery, runs, Event { from_fork, ..Event::new(EventKind::Push) });
    }

    fn expand_event(&self, repo: u128, delivery: DeliveryId, runs: Vec<NewRun>, event: Event) {
        self.copy.apply(Command::RegisterNode(NodeRegistration {
            capacity: Capacity { slots: 0, ..facts(OTHER, "n2").capacity },
            ..facts(OTHER, "n2")
        }));
        let event = Event { commit: "c".repeat(40), ..event };
        self.copy.apply(Command::from(state_machine::AcceptDelivery {
            id: delivery,
            repo: RepoId(repo),
            key: String::new(),
            digest: [delivery.0 as u8; 32],
            event,
            only_path: String::new(),
        }));
        self.copy.apply(Command::from(state_machine::AssignExpansion { delivery, node: OTHER }));
        let DeliveryState::Expanding { fence, .. } =
            self.copy.state().deliveries.get(&delivery).unwrap().state
        else {
            panic!("it is not given to a node");
        };
        let commit = "c".repeat(40);
        let git_ref = String::new();
        let payload = String::new();
        let expand = Command::from(state_machine::ExpandDelivery {
            delivery,
            fence,
            commit,
            git_ref,
            payload,
            runs,
            triggers: None,
            finding: Default::default(),
            numbers_from: None,
            summary: None.into(),
            reason: String::new(),
            merge: None.into(),
            verified: None.into(),
        });
        assert_eq!(self.copy.apply(expand), Reply::Done);
    }

    async fn end(&self, job: JobId, outcome: Outcome) {
        let running = |s: &cluster_state::ClusterState| s.jobs.get(&job).is_some_and(|j| j.started_at.0 > 0);
        self.copy.until("the job runs", running).await;
        self.bench.end(AttemptId { job, number: 1 }, outcome);
    }

    async fn empty(&self) {
        self.copy.until("the outbox is empty", |s| s.outbox.is_empty()).await;
    }

    async fn stop(mut self) {
        self.node.take().unwrap().shutdown().await;
        drop(self.dir);
    }
}

fn new_run(id: RunId) -> NewRun {
    let job = NewJob {
        labels: ["linux"].into_iter().collect(),
        resources: Resources { cpu_millis: 100, memory_mib: 10 },
        retry: domain::Retry::only_on_loss(3),
        ..NewJob::named("build")
    };
    NewRun::new(id, "ci", vec![job], vec![SpecBytes(Arc::from([1u8]))])
}

fn start_forge(kind: &str) -> Arc<MockForge> {
    Arc::new(MockForge::with_token(kind, TOKEN).unwrap())
}

/// Waits for statuses. Uses a blocking thread, because the fixture blocks.
async fn told(forge: &Arc<MockForge>, wanted: impl Fn(&[Told], usize) -> bool + Send + 'static) -> Vec<Told> {
    let forge = Arc::clone(forge);
    tokio::task::spawn_blocking(move || forge.wait(PATIENCE, wanted)).await.unwrap().unwrap()
}

fn states(told: &[Told]) -> Vec<&str> {
    told.iter().map(|one| one.state.as_str()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_forge_gets_its_own_status_values_in_order() {
    let world = World::new(PATIENCE).await;
    for (number, kind, seen_as, words) in [
        (1, "github", "github", ["pending", "pending", "success"].as_slice()),
        (2, "gitea", "gitea", &["pending", "pending", "success"]),
        (3, "forgejo", "gitea", &["pending", "pending", "success"]),
        (4, "bitbucket", "bitbucket", &["INPROGRESS", "INPROGRESS", "SUCCESSFUL"]),
        (5, "bitbucket-data-center", "bitbucket-data-center", &["INPROGRESS", "INPROGRESS", "SUCCESSFUL"]),
        (6, "gitlab", "gitlab", &["pending", "running", "success"]),
    ] {
        let forge = start_forge(kind);
        world.repo(number, kind, &forge);
        let of = format!("team/app{number}");
        let seen = |told: Vec<Told>| told.into_iter().filter(|one| one.repository == of).collect::<Vec<_>>();
        let ended = {
            let of = of.clone();
            move |told: &[Told], word: &str| told.iter().any(|one| one.repository == of && one.state == word)
        };
        let job = world.push(number, number * 10, true);
        let first = words[0];
        let last = *words.last().unwrap();
        let begun = ended.clone();
        let now = seen(told(&forge, move |told, _| begun(told, first)).await);
        assert_eq!(now[0].description, "waiting for approval");
        world.empty().await;
        world.copy.apply(Command::from(state_machine::ApproveRun { run: job.run, sender: "ann".to_owned() }));
        world.empty().await;
        if kind == "gitlab" {
            let runs = ended.clone();
            told(&forge, move |told, _| runs(told, "running")).await;
        }
        world.end(job, Outcome::Succeeded).await;
        let all = seen(told(&forge, move |told, _| ended(told, last)).await);
        // Only GitLab distinguishes pending and running. The status after the approval may already be
        // running.
        let mut said = states(&all);
        if kind == "gitlab" {
            said.dedup();
        }
        assert_eq!(said, words, "{kind}");
        assert_ne!(all[1].description, all[0].description, "{kind}: it waits for approval no more");
        for one in &all {
            assert_eq!((one.forge, one.context.as_str()), (seen_as, "troupe / ci"));
            assert_eq!(
                (one.commit.len(), one.target_url.clone()),
                (40, format!("https://ci.example.com/runs/{}", job.run))
            );
        }
        world.empty().await;
    }
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_statuses_are_retried_and_rejected_ones_are_dropped() {
    let forge = start_forge("github");
    let world = World::new(PATIENCE).await;
    world.repo(1, "github", &forge);
    let job = world.push(1, 10, false);
    told(&forge, |told, _| !told.is_empty()).await;
    world.empty().await;
    forge.fail(&[Trouble::Code(500), Trouble::Limited(1), Trouble::Lost]);
    world.end(job, Outcome::Failed).await;
    let all = told(&forge, |told, _| told.iter().filter(|one| one.state == "failure").count() == 2).await;
    // A status that the forge accepted without an answer is sent again.
    assert_eq!(states(&all), ["pending", "failure", "failure"], "{all:#?}");
    assert!(all[2].description.contains("build"), "{all:#?}");
    world.empty().await;
    assert_eq!(forge.status_requests(), 5);
    // A rejected token is not retried, and does not delay the next run.
    forge.replace_token("another");
    let job = world.push(1, 11, false);
    world.end(job, Outcome::Succeeded).await;
    world
        .copy
        .until("the run is over", |s| s.runs.get(&job.run).is_some_and(|run| run.outcome.is_some()))
        .await;
    world.empty().await;
    // A redirect is not followed, and an endless answer is not read.
    forge.replace_token(TOKEN);
    forge.fail(&[Trouble::Elsewhere, Trouble::Flood]);
    let before = forge.status_requests();
    world.push(1, 12, true);
    told(&forge, move |_, asked| asked == before + 1).await;
    world.empty().await;
    let job = world.push(1, 13, false);
    world.end(job, Outcome::Succeeded).await;
    let all = told(&forge, |told, _| told.iter().any(|one| one.state == "success")).await;
    assert!(all.last().unwrap().target_url.ends_with(&job.run.to_string()), "{all:#?}");
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hanging_forge_delays_neither_other_forges_nor_builds() {
    let hangs = start_forge("github");
    let answers = start_forge("github");
    hangs.fail(&[Trouble::Silence; 1000]);
    let world = World::new(PATIENCE * 10).await;
    for number in 1..=10 {
        world.repo(number, "github", &hangs);
        world.push(number, number, true);
    }
    told(&hangs, |_, asked| asked == 4).await;
    world.repo(50, "github", &answers);
    let job = world.push(50, 50, false);
    world.end(job, Outcome::Succeeded).await;
    told(&answers, |told, _| told.iter().any(|one| one.state == "success")).await;
    assert_eq!(hangs.status_requests(), 4, "at most four requests go to one server at a time");
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn next_leader_sends_pending_statuses() {
    let forge = start_forge("gitlab");
    forge.fail(&[Trouble::Silence]);
    let world = World::new(PATIENCE * 10).await;
    world.repo(1, "gitlab", &forge);
    world.push(1, 1, true);
    told(&forge, |_, asked| asked == 1).await;
    world.copy.leadership.send_replace(Leadership { term: 2, leader: None, is_me: false });
    let leader = Some((ME.0, NodeAddress::default()));
    world.copy.leadership.send_replace(Leadership { term: 3, leader, is_me: true });
    let all = told(&forge, |told, _| !told.is_empty()).await;
    assert_eq!(states(&all), ["pending"]);
    world.empty().await;
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn undecryptable_token_is_retried_and_never_sent() {
    let forge = start_forge("github");
    let world = World::new(PATIENCE).await;
    world.repo(1, "github", &forge);
    let mut repo = world.copy.state().repos.get(&RepoId(1)).unwrap().clone();
    // The token of another repository.
    let token = Sealed(world.vault.seal("other", Purpose::Statuses, TOKEN).unwrap().into());
    repo.access.status.as_mut().unwrap().token = token;
    world.copy.apply(Command::from(state_machine::PutRepo {
        labels: repo.labels.clone(),
        access: repo.access.clone(),
        ..state_machine::PutRepo::new(
            RepoId(1),
            repo.name.clone(),
            repo.clone_url.clone(),
            repo.webhook_secret.clone(),
        )
    }));
    let sealed = world.push(1, 1, true);
    // The status of another repository is sent in the meantime.
    world.repo(2, "github", &forge);
    world.push(2, 2, true);
    let all = told(&forge, |told, _| !told.is_empty()).await;
    assert!(all.iter().all(|one| one.repository == "team/app2"), "{all:#?}");
    assert!(world.copy.state().outbox.contains(&sealed.run));
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn workflows_with_the_same_name_share_a_status_with_the_worst_result() {
    let forge = start_forge("github");
    let world = World::new(PATIENCE).await;
    world.repo(1, "github", &forge);
    let at = |id: u128, path: &str| NewRun { path: path.to_owned(), ..new_run(RunId(id)) };
    world.expand(1, DeliveryId(9), vec![at(1, "a.yml"), at(2, "b.yml")], false);
    world.end(JobId { run: RunId(1), index: 0 }, Outcome::Failed).await;
    world.end(JobId { run: RunId(2), index: 0 }, Outcome::Succeeded).await;
    let is_over = |s: &cluster_state::ClusterState| s.runs.iter().all(|(_, run)| run.outcome.is_some());
    world.copy.until("all is sent", |s| is_over(s) && s.outbox.is_empty()).await;
    let told = told(&forge, |_, _| true).await;
    assert!(!told.iter().any(|one| one.context == "troupe / ci" && one.state == "success"), "{told:?}");
    assert!(told.iter().all(|one| one.context == "troupe / ci"), "{told:?}");
    assert_eq!(told.last().unwrap().state, "failure");
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_job_can_have_a_status_of_its_own() {
    let forge = start_forge("github");
    let world = World::new(PATIENCE).await;
    world.repo_with(
        1,
        "github",
        &forge,
        domain::CheckSettings { has_job_statuses: true, ..Default::default() },
    );
    let mut run = new_run(RunId(1));
    run.jobs.push(NewJob { key: "deploy".to_owned(), needs: vec![0], ..run.jobs[0].clone() });
    world.expand(1, DeliveryId(1), vec![run], false);
    world.end(JobId { run: RunId(1), index: 0 }, Outcome::Failed).await;
    let is_over = |s: &cluster_state::ClusterState| s.runs.iter().all(|(_, run)| run.outcome.is_some());
    world.copy.until("all is sent", |s| is_over(s) && s.outbox.is_empty() && s.job_outbox.is_empty()).await;
    let told = told(&forge, |_, _| true).await;
    let last: std::collections::BTreeMap<_, _> =
        told.iter().map(|one| one.context.as_str()).zip(states(&told)).collect();
    let wanted =
        [("troupe / ci", "failure"), ("troupe / ci / build", "failure"), ("troupe / ci / deploy", "failure")];
    assert_eq!(Vec::from_iter(last), wanted);
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn merge_queue_has_the_status_name_of_pull_requests_unless_the_repository_keeps_its_own() {
    let forge = start_forge("github");
    let world = World::new(PATIENCE).await;
    for (id, shares_status_names, name) in [(1, true, "pull_request"), (2, false, "merge_group")] {
        world.repo_with(
            id,
            "github",
            &forge,
            domain::CheckSettings { shares_status_names, ..Default::default() },
        );
        world.expand_event(id, DeliveryId(id), vec![new_run(RunId(id))], Event::new(EventKind::MergeGroup));
        world.empty().await;
        let told = told(&forge, |_, _| true).await;
        assert_eq!(told.last().unwrap().context, format!("troupe / ci ({name})"));
        world.end(JobId { run: RunId(id), index: 0 }, Outcome::Succeeded).await;
        world.copy.until("its end", |s| s.runs.iter().all(|(_, run)| run.outcome.is_some())).await;
        world.empty().await;
    }
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn missed_webhooks_are_requested_again() {
    let world = World::new(PATIENCE).await;
    let receiver = CannedServer::start().unwrap();
    for (number, kind) in [(1, "github"), (2, "gitlab")] {
        let forge = start_forge(kind);
        let path = format!("/v1/hooks/team/app{number}");
        receiver.set(&format!("POST {path}"), 202, &[], &serde_json::Value::Null);
        let repo = forge.add_repo(&format!("team/app{number}"), "");
        forge.add_hook(repo, &format!("{}{path}", receiver.url()), "secret");
        forge.set_page_size(2);
        for (branch, is_lost) in [("lost-first", true), ("lost-second", true), ("arrived", false)] {
            forge.set_losing_webhooks(is_lost);
            forge.push(repo, branch, &"c".repeat(40), "ann").unwrap();
        }
        world.repo(number, kind, &forge);
        let resent = tokio::task::spawn_blocking(move || forge.wait_for_resent_webhooks(2).unwrap());
        let resent = resent.await.unwrap();
        assert!(resent[0].contains("lost-first") && resent[1].contains("lost-second"), "{resent:#?}");
    }
    world.stop().await;
}

//! Notifications from a real workflow to receivers on 127.0.0.1.

use std::sync::Arc;

use actors::replica::Replica;
use cluster_state::ClusterState;
use domain::{
    DeliveryId, Event, EventKind, NodeId, NotificationRule, NotificationTarget, Reply, RuleRecord, limits,
};
use expansion::published::ActionRules;
use fixtures::{GitServer, MailServer, Webhook, WebhookServer};
use notify::{MailSettings, Mailer, Settings};
use secrets::Vault;
use serde_json::Value;
use state_machine::{Command, PutRule};
use tokio::task::block_in_place;

use super::{Node, REPO, accept, expanded, repository, start_on};
use crate::support::{OneCopy, PATIENCE};

const PATH: &str = ".github/workflows/ci.yml";
/// Rare, because the tests start it themselves.
const CRON: &str = "0 3 29 2 *";

fn workflow(script: &str) -> String {
    let job = format!("{{ runs-on: linux, container: troupe/busybox:local, steps: [{{ run: {script} }}] }}");
    format!("name: Nightly\non: {{ schedule: [{{ cron: '{CRON}' }}] }}\njobs: {{ soak: {job} }}\n")
}

/// A leader, and a repository whose nightly workflow fails.
struct World {
    node: Node,
    settings: Settings,
    git: GitServer,
    mail: MailServer,
    dir: tempfile::TempDir,
}

impl World {
    async fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mail = MailServer::start().unwrap();
        std::fs::write(dir.path().join("key"), "ab".repeat(32)).unwrap();
        let of_mail =
            MailSettings { url: mail.url(), from: "ci@example.com".to_owned(), ..Default::default() };
        let settings = Settings {
            http_port: None,
            base_url: "https://ci.example.com".to_owned(),
            vault: Vault::read(&dir.path().join("key")).unwrap(),
            mailer: Some(Mailer::new(&of_mail).unwrap()).into(),
            own_url: String::new(),
            timeout: PATIENCE * 10,
        };
        let state = (NodeId(1), OneCopy::led_by(NodeId(1)));
        let node = start_on(dir.path(), false, ActionRules::default(), state, settings.clone()).await;
        let (git, commit) = repository(&node, &workflow("exit 1"));
        accept(&node, DeliveryId(1), commit);
        node.copy.until("the schedule is known", |state| state.triggers.contains(&REPO)).await;
        Self { node, settings, git, mail, dir }
    }

    fn rule(&self, name: &str, target: NotificationTarget) {
        let repos = Vec::new();
        let branches = vec!["main".to_owned()];
        let rule = NotificationRule {
            on_approval: false.into(),
            repos,
            branches,
            pull_requests: false,
            on_failure: true,
            on_recovery: true,
            target,
        };
        assert_eq!(self.node.copy.apply(PutRule { name: name.into(), rule }.into()), Reply::Done);
    }

    /// Points a rule to a new receiver, which begins with these answers.
    fn webhook(&self, name: &str, codes: &[Option<u16>]) -> WebhookServer {
        let server = WebhookServer::start(codes).unwrap();
        self.rule(
            name,
            self.settings
                .webhook_target(name, &server.url(), &notify::new_secret(), domain::WebhookFormat::Standard)
                .unwrap(),
        );
        server
    }

    /// Starts the schedule, and waits for the end of its run.
    async fn night(&self) {
        let state = self.node.copy.state();
        let due = state.triggers.get(&REPO).unwrap().schedules[0].last.plus_millis(1);
        let [path, cron, zone] = [PATH, CRON, ""].map(str::to_owned);
        self.node.copy.apply(Command::from(state_machine::Tick {
            id: DeliveryId(due.0.into()),
            repo: REPO,
            path,
            cron,
            zone,
            due,
        }));
        self.node
            .copy
            .until("the run is over", |now| now.runs.len() > state.runs.len() && now.open_jobs == 0)
            .await;
    }

    /// Waits until a rule has no pending message.
    async fn drained(&self, rule: &str) -> RuleRecord {
        let state = self
            .node
            .copy
            .until("no message is left", |state| state.notifications_of(rule).count() == 0)
            .await;
        state.rules.get(&rule.into()).unwrap().clone()
    }
}

fn received(server: &WebhookServer, count: usize) -> Vec<Webhook> {
    block_in_place(|| server.received(count)).unwrap()
}

fn field(all: &[Webhook], pointer: &str) -> Vec<Value> {
    let bodies = all.iter().map(|one| serde_json::from_str::<Value>(&one.body).unwrap());
    bodies.map(|body| body.pointer(pointer).unwrap().clone()).collect()
}

fn has_error(state: &ClusterState) -> bool {
    state.rules.iter().any(|(_, record)| record.last_error.is_some())
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_schedule_and_its_recovery_are_told_beside_a_dead_receiver() {
    let world = World::new().await;
    let dead = world.webhook("a-dead", &[None]);
    let chat = world.webhook("chat", &[Some(503)]);
    world.rule("team", world.settings.mail_target(&["team@example.com".to_owned()]).unwrap());
    world.night().await;
    world.git.commit(PATH, &workflow("exit 0")).unwrap();
    world.night().await;
    let all = received(&chat, 3);
    let mails = block_in_place(|| world.mail.received(2)).unwrap();
    assert_eq!(field(&all, "/type"), ["run.failed", "run.failed", "run.recovered"]);
    assert!(all[0].id == all[1].id && all[1].id != all[2].id);
    let link = format!("https://ci.example.com/runs/{}", world.node.copy.state().runs.first().unwrap().0);
    for part in ["Subject: team/demo#1: Nightly failed on main", "Failed job: soak", &link] {
        assert!(mails[0].text.contains(part), "{part} in {}", mails[0].text);
    }
    assert!(mails[1].text.contains("Nightly recovered on main"), "{}", mails[1].text);
    let record = world.drained("chat").await;
    assert!(record.last_sent_at.is_some() && record.last_error.unwrap().1.contains("503"));
    assert_eq!(
        (received(&dead, 1).len(), world.node.copy.state().notifications_of("a-dead").count()),
        (1, 2)
    );
    world.node.handle.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn next_leader_repeats_a_message_that_had_no_answer() {
    let mut world = World::new().await;
    let chat = world.webhook("chat", &[None]);
    world.night().await;
    received(&chat, 1);
    let copy = Arc::clone(&world.node.copy);
    world.node.handle.shutdown().await;
    copy.apply(Command::from(state_machine::ForgetRuns {
        runs: copy.state().runs.iter().map(|(id, _)| *id).collect(),
    }));
    world.node =
        start_on(world.dir.path(), false, ActionRules::default(), (NodeId(1), copy), world.settings.clone())
            .await;
    assert_eq!(world.drained("chat").await.dropped, 0);
    let all = received(&chat, 2);
    assert_eq!((&all[0].id, all.len()), (&all[1].id, 2));
    // Only the cause comes from the run, which is gone.
    let cause = "step 1 (Run exit 1) exited with 1";
    let without_cause =
        all[0].body.replace(&format!("{cause:?}"), "null").replace(&format!(r"Cause: {cause}\n"), "");
    assert_eq!(without_cause, all[1].body);
    world.node.handle.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_target_is_tried_at_once_and_a_refused_message_delays_only_its_workflow() {
    let world = World::new().await;
    world.git.commit(".github/workflows/broken.yml", "on: [").unwrap();
    let _busy = world.webhook("chat", &[Some(429)]);
    world.night().await;
    world.night().await;
    let dispatch = Event { git_ref: "refs/heads/main".to_owned(), ..Event::new(EventKind::WorkflowDispatch) };
    expanded(&world.node, 2, dispatch, "broken.yml").await;
    world.node.copy.until("the receiver has refused", has_error).await;
    let chat = world.webhook("chat", &[]);
    assert_eq!(field(&received(&chat, 3), "/data/number"), [3, 1, 2]);
    world.node.handle.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn old_message_is_given_up_and_the_rule_says_so() {
    let world = World::new().await;
    let _down = world.webhook("chat", &[Some(500); 100]);
    let to = ["ann@example.com", "busy@example.com"].map(str::to_owned);
    world.rule("team", world.settings.mail_target(&to).unwrap());
    world.night().await;
    let state = world.node.copy.until("the receiver has refused", has_error).await;
    let_time_pass(&world.node.copy, state.now.plus_millis(3600 * 1000));
    assert!(world.drained("team").await.last_error.unwrap().1.contains("busy@example.com"));
    assert_eq!((world.mail.received(1).unwrap().len(), world.node.copy.state().notifications.len()), (1, 1));
    let later = state.now.plus_millis(limits::NOTIFICATION_MILLIS);
    let_time_pass(&world.node.copy, later);
    let record = world.drained("chat").await;
    assert_eq!((record.dropped, record.last_sent_at), (1, None));
    assert!(record.last_error.unwrap().1.starts_with("gave up on team/demo#1: the receiver answered 500"));
    world.node.handle.shutdown().await;
}

/// Goes in steps, because a jump of the time counts towards no deadline.
fn let_time_pass(copy: &OneCopy, until: domain::Timestamp) {
    while copy.state().now < until {
        let next = copy.state().now.plus_millis(domain::MAX_STEP_MILLIS).min(until);
        copy.apply_at(next, Command::from(state_machine::ForgetRuns { runs: Vec::new() }));
    }
}

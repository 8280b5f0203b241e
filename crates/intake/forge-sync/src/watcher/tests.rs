//! Watches a GitHub App on a cluster that loses chosen proposals.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::ClusterState;
use common::tasks::TaskBoard;
use domain::{ConnectionKind, ConnectionSettings, LogIndex, Release, Reply};
use fixtures::MockForge;
use fixtures::mock_forge::Environment;
use fixtures::wait::{LIMIT, until};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use raft_store::replica::{Leadership, ProposeError, Replica};
use secrets::{Purpose, Vault};
use serde_json::json;
use state_machine::{Apply as _, Command, Effect, Entry, PutConnection};
use tokio::sync::{broadcast, watch};

use crate::{ConnectionSecrets, Connector};

const NAME: &str = "hub";
/// No wait lasts until the next regular check.
const INTERVAL: Duration = LIMIT.saturating_add(Duration::from_secs(10));

/// What happens to the next `MoveRefs`.
#[derive(Debug, Clone, Copy)]
enum Fault {
    Fails,
    Hangs,
}

#[derive(Default)]
struct FaultyCluster {
    state: Mutex<Arc<ClusterState>>,
    /// The commands that were applied.
    log: Mutex<Vec<Command>>,
    fault: Mutex<Option<Fault>>,
}

impl FaultyCluster {
    fn apply(&self, command: Command) -> Reply {
        let mut log = self.log.lock();
        log.push(command.clone());
        let entry = Entry::new(clock::now(), command);
        Arc::make_mut(&mut self.state.lock()).apply(log.len() as LogIndex, &entry).0
    }

    fn count_listed_repos(&self) -> usize {
        let state = self.state();
        state.repos.iter().filter(|(id, _)| state.has_seen_all_refs(**id)).count()
    }
}

impl Replica for FaultyCluster {
    fn propose(&self, command: Command) -> BoxFuture<'_, Result<Reply, ProposeError>> {
        match self.fault.lock().take_if(|_| matches!(command, Command::MoveRefs(_))) {
            Some(Fault::Fails) => std::future::ready(Err(ProposeError::Unavailable)).boxed(),
            Some(Fault::Hangs) => std::future::pending().boxed(),
            None => std::future::ready(Ok(self.apply(command))).boxed(),
        }
    }

    fn state(&self) -> Arc<ClusterState> {
        Arc::clone(&self.state.lock())
    }

    fn applied(&self) -> watch::Receiver<LogIndex> {
        watch::channel(1).1
    }

    fn effects(&self) -> broadcast::Receiver<(LogIndex, Effect)> {
        broadcast::channel(1).1
    }

    fn confirm(&self) -> BoxFuture<'_, Result<(), ProposeError>> {
        self.current()
    }

    fn current(&self) -> BoxFuture<'_, Result<(), ProposeError>> {
        std::future::ready(Ok(())).boxed()
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        watch::channel(Leadership { term: 1, leader: None, is_me: true }).1
    }
}

/// An organisation that is connected, and whose repositories are not enabled yet.
struct Organization {
    cluster: Arc<FaultyCluster>,
    connector: Connector,
    forge: MockForge,
    /// The forge's ids.
    repos: Vec<u64>,
}

impl Organization {
    fn with_repos(count: usize) -> Self {
        let forge = MockForge::github().unwrap();
        let app = forge.register_application(&forge.url(), &forge.url()).unwrap();
        forge.set_installed("acme", true);
        let repos = Vec::from_iter((0..count).map(|number| {
            let id =
                forge.add_repo(&format!("acme/app-{number}"), &format!("{}/app-{number}.git", forge.url()));
            forge.set_head(id, "main", &"a".repeat(40)).unwrap();
            id
        }));

        let cluster = Arc::new(FaultyCluster::default());
        Arc::make_mut(&mut cluster.state.lock()).release = Release::current();
        let key_file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&key_file, "01".repeat(32)).unwrap();
        let of_node = notify::Settings { vault: Vault::read(key_file.path()).unwrap(), ..Default::default() };
        let connector = Connector::new(Arc::clone(&cluster) as _, of_node, None, TaskBoard::default());

        let secrets = ConnectionSecrets {
            client_secret: app.client_secret,
            private_key: app.private_key,
            ..Default::default()
        };
        let settings = Arc::new(ConnectionSettings {
            kind: ConnectionKind::GitHub,
            url: forge.url(),
            api_url: forge.api_url(),
            client_id: app.client_id,
            secrets: connector.seal_json(Purpose::Connection(NAME), &secrets).unwrap(),
            groups: vec!["acme".to_owned()],
            enable_all: vec!["acme".to_owned()],
            groups_claim: String::new(),
            scopes: Vec::new(),
            app_url: String::new(),
            has_forge_names: false.into(),
            sign_in_urls: Vec::new().into(),
        });
        cluster.apply(PutConnection { name: NAME.into(), settings, expected_version: None }.into());
        Self { cluster, connector, forge, repos }
    }

    async fn lead(&self) -> Infallible {
        let version = self.cluster.state().connections.get(&NAME.into()).unwrap().version;
        Box::pin(self.connector.clone().watch(
            NAME.into(),
            version,
            INTERVAL,
            TaskBoard::default(),
            common::live::Live::default(),
        ))
        .await
    }

    /// Lets a new leader watch the connection until `end` is ready.
    async fn lead_during(&self, end: impl Future<Output = ()>) {
        tokio::select! {
            never = self.lead() => match never {},
            () = end => {}
        }
    }

    async fn until_all_are_listed(&self) {
        let are_listed = async || (self.cluster.count_listed_repos() == self.repos.len()).then_some(());
        until("all repositories have their first list", are_listed).await;
    }

    /// Returns an organisation whose only repository has a new branch, of which no webhook tells.
    async fn after_silent_push() -> Self {
        let organization = Self::with_repos(1);
        organization.lead_during(organization.until_all_are_listed()).await;
        organization.forge.push_silently(organization.repos[0], "topic", &"b".repeat(40), "ada").unwrap();
        organization
    }

    async fn until_push_is_accepted(&self) {
        until("the push has a delivery", async || {
            let state = self.cluster.state();
            state.deliveries.iter().any(|(_, one)| one.event.git_ref == "refs/heads/topic").then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn found_push_is_proposed_again_before_the_next_regular_check() {
    let organization = Organization::after_silent_push().await;
    *organization.cluster.fault.lock() = Some(Fault::Fails);

    organization.lead_during(organization.until_push_is_accepted()).await;
}

#[tokio::test]
async fn found_push_outlasts_a_short_outage_of_the_forge() {
    let organization = Organization::after_silent_push().await;
    let Organization { cluster, forge, .. } = &organization;
    let count_lists = || forge.calls().iter().filter(|call| call.target.contains("/pulls")).count();
    let earlier_lists = count_lists();

    let outage = async {
        until("the new leader has seen the push", async || (count_lists() > earlier_lists).then_some(()))
            .await;
        forge.set_down(true);
        until("a check has failed", async || {
            cluster.state().contacts.iter().any(|(_, contact)| contact.error.is_some()).then_some(())
        })
        .await;
        forge.set_down(false);
        organization.until_push_is_accepted().await;
    };
    organization.lead_during(outage).await;
}

#[tokio::test]
async fn lost_first_list_is_made_up_for_before_further_repositories_are_enabled() {
    for fault in [Fault::Fails, Fault::Hangs] {
        let organization = Organization::with_repos(2);
        let cluster = &organization.cluster;
        *cluster.fault.lock() = Some(fault);

        if matches!(fault, Fault::Hangs) {
            let is_proposed = async || cluster.fault.lock().is_none().then_some(());
            organization.lead_during(until("the first list is proposed", is_proposed)).await;
        }
        organization.lead_during(organization.until_all_are_listed()).await;

        let log = cluster.log.lock();
        let steps = log.iter().filter_map(|command| match command {
            Command::EnableRepo(_) => Some("enable"),
            Command::MoveRefs(_) => Some("list"),
            _ => None,
        });
        assert_eq!(Vec::from_iter(steps), ["enable", "list", "enable", "list"], "{fault:?}");
    }
}

#[tokio::test]
async fn repository_of_the_last_release_gets_the_rules_of_its_environments_after_the_upgrade() {
    let organization = Organization::with_repos(1);
    let Organization { cluster, forge, repos, .. } = &organization;
    let rules = json!([{ "type": "wait_timer", "wait_timer": 5 }]);
    let description = json!({ "name": "production", "protection_rules": rules });
    let production = Environment { description, ..Environment::default() };
    forge.change_repo(repos[0], |repo| repo.actions.environments = vec![production]).unwrap();

    Arc::make_mut(&mut cluster.state.lock()).release = Release::SIXTH;
    organization.lead_during(organization.until_all_are_listed()).await;
    assert!(cluster.state().environments.is_empty());

    Arc::make_mut(&mut cluster.state.lock()).release = Release::current();
    let has_timer =
        async || cluster.state().environments.iter().any(|(_, one)| *one.wait_seconds == 300).then_some(());
    organization.lead_during(until("production has its timer", has_timer)).await;
}

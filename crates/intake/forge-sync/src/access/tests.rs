//! Renews the tokens of many repositories on a cluster whose writes take a second each.

use std::sync::Arc;
use std::time::Duration;

use cluster_state::{ClusterState, ForgeFacts};
use common::tasks::TaskBoard;
use domain::{
    ConnectionKind, ConnectionSettings, ForgeAccess, LogIndex, Release, Reply, RepoId, Sealed, Timestamp,
};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use raft_store::replica::{Leadership, ProposeError, Replica};
use secrets::Vault;
use state_machine::{Apply as _, Command, Effect, EnableRepo, Entry, PutConnection};
use tokio::sync::{broadcast, watch};
use tokio::time::Instant;

use crate::{ConnectionSecrets, Connector, Server};

const REPOS: u64 = 250;
const TOKEN: &str = "new-token";

#[derive(Default)]
struct SlowCluster {
    state: Mutex<Arc<ClusterState>>,
    /// The updates of these repositories are lost.
    unlucky: Mutex<Vec<RepoId>>,
}

impl SlowCluster {
    fn apply(&self, command: impl Into<Command>) -> Reply {
        let entry = Entry::new(Timestamp(1), command.into());
        let (reply, _) = Arc::make_mut(&mut self.state.lock()).apply(1, &entry);
        assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
        reply
    }
}

impl Replica for SlowCluster {
    fn propose(&self, command: Command) -> BoxFuture<'_, Result<Reply, ProposeError>> {
        Box::pin(async move {
            tokio::time::sleep(Duration::from_secs(1)).await;
            let Command::UpdateLinkedRepo(update) = command else { panic!("{command:?}") };
            let is_lost = self.unlucky.lock().contains(&update.repo);
            if is_lost { Err(ProposeError::Unavailable) } else { Ok(self.apply(update)) }
        })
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

fn enable(number: u64) -> EnableRepo {
    let facts = ForgeFacts {
        id: number,
        owner_id: 1,
        name: format!("acme/app-{number}").parse().unwrap(),
        clone_url: format!("https://forge.invalid/acme/app-{number}.git"),
        is_public: false,
        is_archived: false.into(),
    };
    EnableRepo {
        id: RepoId(number.into()),
        connection: "forge".into(),
        facts,
        webhook_secret: Sealed([1].into()),
        access: ForgeAccess::default(),
        expected_version: None,
        disabled_workflows: Vec::new().into(),
        environments: None.into(),
        shadow: None.into(),
    }
}

/// Returns a connection whose repositories have no token yet.
async fn connect() -> (Arc<SlowCluster>, Server) {
    let cluster = Arc::new(SlowCluster::default());
    Arc::make_mut(&mut cluster.state.lock()).release = Release::current();
    let settings = Arc::new(ConnectionSettings {
        kind: ConnectionKind::Gitea,
        url: "https://forge.invalid".to_owned(),
        api_url: "https://forge.invalid/api/v1".to_owned(),
        client_id: String::new(),
        secrets: Sealed([1].into()),
        groups: vec!["acme".to_owned()],
        enable_all: Vec::new(),
        groups_claim: String::new(),
        scopes: Vec::new(),
        app_url: String::new(),
        has_forge_names: false.into(),
        sign_in_urls: Vec::new().into(),
    });
    cluster.apply(PutConnection {
        name: "forge".into(),
        settings: Arc::clone(&settings),
        expected_version: None,
    });
    for number in 1..=REPOS {
        cluster.apply(enable(number));
    }
    let key_file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&key_file, "01".repeat(32)).unwrap();
    let of_node = notify::Settings { vault: Vault::read(key_file.path()).unwrap(), ..Default::default() };
    let connector = Connector::new(Arc::clone(&cluster) as _, of_node, None, TaskBoard::default());
    let secrets = ConnectionSecrets { token: TOKEN.to_owned(), ..Default::default() };
    (cluster, connector.server_with("forge", settings, secrets).await.unwrap())
}

fn without_token(server: &Server) -> Vec<RepoId> {
    let state = server.connector.state();
    let lacking = state.repos.iter().filter(|(_, repo)| server.stored_token(repo).as_deref() != Some(TOKEN));
    lacking.map(|(id, _)| *id).collect()
}

#[tokio::test(start_paused = true)]
async fn many_repositories_wait_for_few_writes() {
    let (_, server) = connect().await;
    assert_eq!(without_token(&server).len() as u64, REPOS);
    // The clock is simulated, so each second is one wait for a write.
    for waits in [3, 0] {
        let start = Instant::now();
        assert_eq!(server.update_access().await, [""; 0]);
        assert_eq!((start.elapsed().as_secs(), without_token(&server)), (waits, Vec::new()));
    }
}

#[tokio::test(start_paused = true)]
async fn lost_update_holds_up_no_other_repository_and_is_made_up_for() {
    let (cluster, server) = connect().await;
    let unlucky = vec![RepoId(1), RepoId(150)];
    cluster.unlucky.lock().clone_from(&unlucky);
    assert_eq!(server.update_access().await, [ProposeError::Unavailable.to_string()]);
    assert_eq!(without_token(&server), unlucky);
    cluster.unlucky.lock().clear();
    assert_eq!(server.update_access().await, [""; 0]);
    assert_eq!(without_token(&server), []);
}

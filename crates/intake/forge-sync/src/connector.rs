//! `Connector`, which holds what all work with connections needs.

use std::sync::Arc;

use clock::now;
use cluster_state::ClusterState;
use common::error::with_context;
use common::tasks::TaskBoard;
use domain::{ConnectionSettings, ContactKind, Reply, RepoId, Sealed};
use forge_api::ForgeClient;
use forge_api::github::App;
use raft_store::replica::SharedReplica;
use secrets::{CLUSTER_SCOPE, Purpose};
use serde::Serialize;
use serde::de::DeserializeOwned;
use state_machine::{Command, ReportContact};
use tokio::sync::OnceCell;
use tokio_util::task::TaskTracker;

use crate::job_tokens::BotLogins;
use crate::people::Renewals;
use crate::reporting::AppIds;
use crate::server::InstallationTokens;
use crate::{ConnectionSecrets, Error, Server};

/// One node's access to the connections. Clones share their state.
#[derive(Clone)]
pub struct Connector(pub(crate) Arc<Shared>);

pub(crate) struct Shared {
    pub(crate) replica: SharedReplica,
    settings: notify::Settings,
    /// The App of `[github_app]`.
    pub(crate) configured_app: Option<App>,
    /// Created at first use, because it reads the machine's certificates and most clusters have no connection.
    client: OnceCell<ForgeClient>,
    pub(crate) renewals: Renewals,
    pub(crate) installation_tokens: InstallationTokens,
    pub(crate) bot_logins: BotLogins,
    pub(crate) app_ids: AppIds,
    pub(crate) tasks: TaskTracker,
    pub(crate) board: TaskBoard,
}

impl Connector {
    #[must_use]
    pub fn new(
        replica: SharedReplica,
        settings: notify::Settings,
        configured_app: Option<App>,
        board: TaskBoard,
    ) -> Self {
        let (client, renewals, installation_tokens, bot_logins, tasks) = Default::default();
        Self(Arc::new(Shared {
            replica,
            settings,
            configured_app,
            client,
            renewals,
            installation_tokens,
            bot_logins,
            app_ids: AppIds::default(),
            tasks,
            board,
        }))
    }

    /// Returns the URL at which people and forges reach the cluster.
    #[must_use]
    pub fn base_url(&self) -> String {
        self.0.settings.with_cluster_settings(&self.state()).base_url
    }

    /// Like [`Self::base_url`], for requests that carry a credential.
    #[must_use]
    pub fn encrypted_url(&self) -> String {
        self.0.settings.with_cluster_settings(&self.state()).encrypted_url()
    }

    /// Like [`Self::encrypted_url`], for any of [`Self::entrances`].
    #[must_use]
    pub fn encrypt(&self, url: &str) -> String {
        self.0.settings.encrypt(url)
    }

    pub(crate) fn own_url(&self) -> &str {
        &self.0.settings.own_url
    }

    /// Returns the URL of the load balancer, or else those of all peers.
    #[must_use]
    pub fn entrances(&self) -> Vec<String> {
        self.state().entrances(&self.base_url())
    }

    /// Returns the URL at which people who come to this node sign in with a connection.
    #[must_use]
    pub fn sign_in_url(&self, connection: &str) -> String {
        let state = self.state();
        let known = state.connections.get(&connection.into());
        self.choose_sign_in_url(known.map_or(&[], |known| &known.settings.sign_in_urls))
    }

    /// Returns the URL to which a provider sends the browser after a sign-in.
    #[must_use]
    pub fn callback_url(&self, connection: &str) -> String {
        crate::callback_url(&self.sign_in_url(connection), connection)
    }

    pub async fn client(&self) -> Result<ForgeClient, Error> {
        let timeout = self.0.settings.timeout;
        let create = || async {
            tokio::task::spawn_blocking(move || ForgeClient::new(timeout))
                .await
                .map_err(Error::node)?
                .map_err(Error::node)
        };
        self.0.client.get_or_try_init(create).await.cloned()
    }

    /// Opens a stored connection.
    pub async fn server(&self, name: &str) -> Result<Server, Error> {
        let known = self.state().connections.get(&name.into()).map(|known| Arc::clone(&known.settings));
        let settings = known.ok_or_else(|| Error::not_found("connection", name))?;
        let secrets = self.open_json(Purpose::Connection(name), &settings.secrets)?;
        self.server_with(name, settings, secrets).await
    }

    /// Opens a connection that is not stored yet.
    pub async fn server_with(
        &self,
        name: &str,
        settings: Arc<ConnectionSettings>,
        secrets: ConnectionSecrets,
    ) -> Result<Server, Error> {
        let client = self.client().await?;
        let callback_url = crate::callback_url(&self.choose_sign_in_url(&settings.sign_in_urls), name);
        Ok(Server { connector: self.clone(), name: name.into(), settings, secrets, client, callback_url })
    }

    pub fn seal_json(&self, purpose: Purpose<'_>, value: &impl Serialize) -> Result<Sealed, Error> {
        self.seal(CLUSTER_SCOPE, purpose, &serde_json::to_string(value).map_err(Error::node)?)
    }

    pub fn open_json<T: DeserializeOwned>(&self, purpose: Purpose<'_>, sealed: &Sealed) -> Result<T, Error> {
        // The parser's message could quote a secret.
        serde_json::from_str(&self.open(CLUSTER_SCOPE, purpose, sealed)?)
            .map_err(|_| Error::node("a stored secret is damaged"))
    }

    pub fn seal(&self, scope: &str, purpose: Purpose<'_>, text: &str) -> Result<Sealed, Error> {
        Ok(Sealed(self.0.settings.vault.seal(scope, purpose, text).map_err(Error::node)?.into()))
    }

    pub(crate) fn open(&self, scope: &str, purpose: Purpose<'_>, sealed: &Sealed) -> Result<String, Error> {
        let opened = self.0.settings.vault.open(scope, purpose, &sealed.0);
        opened.map_err(|why| Error::Node(with_context("cannot open a secret of the connection", why)))
    }

    /// Shows the result of a webhook, fetch or commit status on the repository's page, unless that shows the same
    /// already.
    pub async fn report_contact(&self, repo: RepoId, kind: ContactKind, error: Option<String>) {
        self.report(ReportContact { repo, kind, error, is_of_connection: false }).await;
    }

    /// Like [`Self::report_contact`], for a failed request of the connection itself.
    pub(crate) async fn report_own_failure(&self, repo: RepoId, kind: ContactKind, why: String) {
        self.report(ReportContact { repo, kind, error: Some(why), is_of_connection: true }).await;
    }

    async fn report(&self, report: ReportContact) {
        if report.should_record(&self.state(), now())
            && let Err(error) = self.commit(report).await
        {
            tracing::debug!(%error, "cannot record a contact with a forge");
        }
    }

    pub(crate) fn state(&self) -> Arc<ClusterState> {
        self.0.replica.state()
    }

    /// Proposes a command, and waits until this node has applied it.
    pub(crate) async fn commit(&self, command: impl Into<Command>) -> Result<Reply, Error> {
        match self.0.replica.propose(command.into()).await? {
            Reply::Refused(refusal) => Err(refusal.into()),
            reply => Ok(self.0.replica.current().await.map(|()| reply)?),
        }
    }
}

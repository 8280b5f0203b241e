//! Keeps a connection's webhooks and application true to the cluster's addresses (docs/adr/0107).

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use cluster_state::ClusterState;
use domain::{Capability, Fence, NodeId, RepoId, WebhookTargets, is_same_address};
use forge_api::Error::{RateLimited, Unavailable};
use forge_api::{ExistingWebhooks, OAuthApplication, github};
use secrets::Purpose;
use state_machine::{AddressChange, RecordAddresses};

use crate::{ConnectionSecrets, Connector, Error, Server};

/// Leaves time for the watcher's other work, and spares the forge's rate limit.
const MAX_REPOS_PER_STEP: usize = 10;

#[must_use]
pub fn callback_url(sign_in_url: &str, connection: &str) -> String {
    format!("{sign_in_url}/login/{connection}/callback")
}

impl Connector {
    /// `allowed` has the URLs that the application is known to allow. Prefers a load balancer, then this node, and then
    /// another peer that runs.
    pub(crate) fn choose_sign_in_url(&self, allowed: &[String]) -> String {
        let state = self.state();
        let base_url = self.base_url();
        let has_load_balancer = state.peer_at(&base_url).is_none();
        if allowed.is_empty() || has_load_balancer && allowed.contains(&base_url) {
            return base_url;
        }

        let is_own = |url: &&String| is_same_address(url, self.own_url());
        let runs = |url: &&String| {
            state.peer_at(url).and_then(|id| state.nodes.get(&id)).is_some_and(|node| !node.lost)
        };
        let found = allowed.iter().find(is_own).or_else(|| allowed.iter().find(runs));
        found.cloned().unwrap_or_else(|| if has_load_balancer { base_url } else { self.own_url().to_owned() })
    }

    /// Returns the peers that the leader cannot reach.
    pub(crate) fn absent_peers(&self, linked: &[String]) -> BTreeSet<NodeId> {
        let state = self.state();
        let own = state.peer_at(self.own_url());
        let absent = state.peers().filter(|(_, node)| !linked.iter().any(|name| name == node.name.as_str()));
        absent.map(|(id, _)| *id).filter(|id| own.is_some_and(|own| own != *id)).collect()
    }
}

impl Server {
    /// Returns the connection's application if Troupe may change it: the token's account has made it under Troupe's name,
    /// and it serves nothing but this connection.
    pub async fn own_application(&self) -> Result<Option<OAuthApplication>, Error> {
        if self.is_app()
            || self.forge().is_none()
            || !self.connector.state().release.has(Capability::PeerUrls)
        {
            return Ok(None);
        }

        let found = self.api(&self.secrets.token)?.own_oauth_application(&self.settings.client_id).await?;
        let end = callback_url("", &self.name);
        Ok(found.filter(|application| application.redirect_uris.iter().all(|url| url.ends_with(&end))))
    }

    /// Returns where an App's webhook goes if it is to reach the cluster at `target`.
    #[must_use]
    pub fn app_webhook_url(&self, target: &str) -> String {
        github::accepted_webhook_url(&self.settings.api_url, &format!("{target}{}", self.app_webhook_path()))
    }

    pub(crate) fn app_webhook_path(&self) -> String {
        format!("/v1/connections/{}/webhook", self.name)
    }
}

/// What the leader has told one forge about the cluster's addresses.
pub(crate) struct AddressKeeper {
    version: Fence,
    /// The addresses for which the fields below hold.
    entrances: Vec<String>,
    is_application_done: bool,
    /// Set from a change of the application until a sign-in works. A second change would not help either.
    has_changed_in_vain: bool,
    /// The peers that were absent when the App's webhook was last looked at.
    app_checked_with: Option<BTreeSet<NodeId>>,
    /// The webhooks that `done_repos` have.
    targets: Vec<String>,
    done_repos: HashSet<RepoId>,
    /// These repositories are tried again after [`Self::retry`].
    failed_repos: BTreeMap<RepoId, String>,
    failure: Option<String>,
}

impl AddressKeeper {
    pub(crate) fn new(version: Fence) -> Self {
        Self {
            version,
            entrances: Vec::new(),
            is_application_done: false,
            has_changed_in_vain: false,
            targets: Vec::new(),
            app_checked_with: None,
            done_repos: HashSet::new(),
            failed_repos: BTreeMap::new(),
            failure: None,
        }
    }

    /// Does the next part of the work. Sends no request if there is none, or after a failure.
    pub(crate) async fn step(&mut self, connector: &Connector, name: &str, absent: &BTreeSet<NodeId>) {
        // A node that has moved would take its own new URL for a load balancer's.
        if connector.state().peer_at(connector.own_url()).is_none() {
            return;
        }
        let entrances = connector.entrances();
        if entrances != self.entrances {
            *self = Self { entrances, ..Self::new(self.version) };
        }
        let targets = connector.webhook_targets();
        if targets != self.targets {
            self.targets = targets;
            self.done_repos.clear();
        }

        if self.failure.is_none()
            && let Err(error) = self.try_step(connector, name, absent).await
        {
            self.failure = Some(format!("the forge lacks the cluster's new addresses: {error}"));
        }
    }

    pub(crate) fn problems(&self) -> impl Iterator<Item = String> {
        self.failure.iter().chain(self.failed_repos.values()).cloned()
    }

    /// Lets the next steps repeat what has failed. After a failed sign-in, the application may have a lost secret.
    pub(crate) fn retry(&mut self, has_sign_in_failed: bool) {
        self.failure = None;
        self.failed_repos.clear();
        self.has_changed_in_vain &= has_sign_in_failed;
        self.is_application_done &= !has_sign_in_failed || self.has_changed_in_vain;
    }

    async fn try_step(
        &mut self,
        connector: &Connector,
        name: &str,
        absent: &BTreeSet<NodeId>,
    ) -> Result<(), Error> {
        let server = connector.server(name).await?;
        if server.forge().is_none() {
            return Ok(());
        }
        if server.is_app() {
            return self.follow_with_app(&server, absent).await;
        }

        // Webhooks do not wait for an application that cannot be changed.
        self.follow_with_webhooks(&server).await?;
        if !self.is_application_done {
            self.follow_with_application(&server).await?;
            self.is_application_done = true;
        }
        Ok(())
    }

    async fn follow_with_application(&mut self, server: &Server) -> Result<(), Error> {
        let Some(application) = server.own_application().await? else { return Ok(()) };
        let callbacks = Vec::from_iter(self.entrances.iter().map(|url| callback_url(url, &server.name)));
        let works = application.redirect_uris == callbacks
            && match server.provider().check().await {
                Err(error @ (Unavailable(_) | RateLimited(_))) => return Err(error.into()),
                checked => checked.is_ok(),
            };
        if works && *server.settings.sign_in_urls == self.entrances {
            return Ok(());
        }

        let mut secrets = server.settings.secrets.clone();
        if !works {
            // Sealing must not fail after the old secret has stopped working.
            let seal = |secrets| server.connector.seal_json(Purpose::Connection(&server.name), &secrets);
            seal(server.secrets.clone())?;
            let api = server.api(&server.secrets.token)?;
            let client_secret = api.change_oauth_application(&application, &callbacks).await?;
            secrets = seal(ConnectionSecrets { client_secret, ..server.secrets.clone() })?;
            tracing::info!(connection = %server.name, ?callbacks, "changed the redirect URLs of the application");
        }
        self.record(server, AddressChange::Application { sign_in_urls: self.entrances.clone(), secrets })
            .await?;
        self.has_changed_in_vain = !works;
        Ok(())
    }

    async fn follow_with_webhooks(&mut self, server: &Server) -> Result<(), Error> {
        let state = server.connector.state();
        let wanted = self.targets.clone();
        let Some(mut recorded) = unless_current(&state, server, &wanted) else { return Ok(()) };

        // If the addresses change again, the next leader must know which webhooks may be there.
        let unknown = Vec::from_iter(wanted.iter().filter(|url| !recorded.changing.contains(url)).cloned());
        if !unknown.is_empty() {
            recorded.changing.extend(unknown);
            self.record(server, AddressChange::Webhooks(recorded)).await?;
        }

        let is_open = |id: &RepoId| {
            let is_shown =
                state.repo_status(*id).link.is_some_and(|link| !link.is_missing && !*link.is_archived);
            is_shown && !self.done_repos.contains(id)
        };
        let mut open =
            Vec::from_iter(state.repos_of_connection(&server.name).map(|(_, id)| id).filter(is_open));
        let count = open.len();
        open.retain(|id| !self.failed_repos.contains_key(id));
        open.truncate(MAX_REPOS_PER_STEP);

        let mut done = 0;
        for (id, repo) in open.into_iter().filter_map(|id| Some((id, state.repos.get(&id)?))) {
            match server.put_webhooks(id, repo.name.as_str(), &wanted, ExistingWebhooks::Keep).await {
                Ok(()) => done += usize::from(self.done_repos.insert(id)),
                Err(error @ Error::Server(Unavailable(_) | RateLimited(_))) => return Err(error),
                Err(error) => drop(
                    self.failed_repos
                        .insert(id, format!("the webhooks of {} are outdated: {error}", repo.name)),
                ),
            }
        }

        if done < count {
            return Ok(());
        }
        self.record(server, AddressChange::Webhooks(WebhookTargets { current: wanted, changing: Vec::new() }))
            .await
    }

    /// Moves the App's only webhook if it goes to an absent peer, or to an address that the cluster no longer has.
    async fn follow_with_app(&mut self, server: &Server, absent: &BTreeSet<NodeId>) -> Result<(), Error> {
        if self.app_checked_with.as_ref() == Some(absent) {
            return Ok(());
        }
        let state = server.connector.state();
        let present =
            self.entrances.iter().filter(|url| state.peer_at(url).is_none_or(|id| !absent.contains(&id)));
        let mut wanted = Vec::from_iter(present.map(|url| server.app_webhook_url(url)));
        // An App that GitHub cannot reach has a placeholder.
        let placeholder = server.app_webhook_url("http://localhost");
        wanted.retain(|url| *url != placeholder);

        let app = server.app()?;
        let url = app.settings().await?.webhook_url;
        let is_own = url == placeholder
            || url
                .strip_suffix(&server.app_webhook_path())
                .is_some_and(|target| server.is_own_target(target));
        if let Some(first) = wanted.first().filter(|_| is_own && !wanted.contains(&url)) {
            app.move_webhook(first, &server.secrets.webhook_secret).await?;
            tracing::info!(connection = %server.name, url = first, "moved the webhook of the App");
        }

        if unless_current(&state, server, &self.entrances).is_some() {
            let targets = WebhookTargets { current: self.entrances.clone(), changing: Vec::new() };
            self.record(server, AddressChange::Webhooks(targets)).await?;
        }
        self.app_checked_with = Some(absent.clone());
        Ok(())
    }

    async fn record(&self, server: &Server, change: AddressChange) -> Result<(), Error> {
        let command = RecordAddresses { name: Arc::clone(&server.name), version: self.version, change };
        server.connector.commit(command).await.map(drop)
    }
}

/// Returns what the state says about the connection's webhooks, unless they all go to `wanted`.
fn unless_current(state: &ClusterState, server: &Server, wanted: &[String]) -> Option<WebhookTargets> {
    let recorded = &*state.connections.get(&server.name)?.webhooks;
    (recorded.current != wanted || !recorded.changing.is_empty()).then(|| recorded.clone())
}

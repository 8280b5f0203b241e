//! Creates, moves and removes the webhooks of a connection's repositories. An App has one webhook for all of them.

use domain::{ContactKind, RepoId, is_same_address};
use forge::Forge;
use forge_api::{ExistingWebhooks, NewWebhook};

use crate::{Connector, Error, Server};

/// So many webhooks outlive the loss of any minority of the voters, of whom there are at most seven.
const MAX_WEBHOOKS: usize = 4;
const HOOKS_PATH: &str = "/v1/hooks/";

impl Connector {
    /// Returns the cluster's URLs to which each repository sends its events. The state recognises the copies. Lost peers
    /// get none, because Gitea sends one webhook at a time, and waits five seconds for a silent server.
    pub(crate) fn webhook_targets(&self) -> Vec<String> {
        let state = self.state();
        let is_lost = |url: &String| {
            state.peer_at(url).and_then(|id| state.nodes.get(&id)).is_some_and(|node| node.lost)
        };

        let mut targets = self.entrances();
        if !targets.iter().all(is_lost) {
            targets.retain(|url| !is_lost(url));
        }
        targets.truncate(MAX_WEBHOOKS);
        targets
    }
}

impl Server {
    /// The URL has the repository's id, so it survives a rename.
    pub(crate) fn webhook_url(&self, target: &str, id: RepoId) -> String {
        // A webhook that carries its secret needs HTTPS, even with the cluster's own certificate.
        let needs_https = self.forge().is_some_and(Forge::sends_webhook_secret);
        let target = if needs_https { &self.connector.encrypt(target) } else { target };
        format!("{target}{HOOKS_PATH}{id}")
    }

    /// Returns whether the cluster has or had this URL. A webhook to any other is a person's, and stays.
    pub(crate) fn is_own_target(&self, url: &str) -> bool {
        let state = self.connector.state();
        let recorded = state.connections.get(&self.name).map(|known| &*known.webhooks);
        let mut recorded = recorded.into_iter().flat_map(|known| known.current.iter().chain(&known.changing));

        state.peer_at(url).is_some()
            || is_same_address(url, &self.connector.base_url())
            || recorded.any(|known| is_same_address(known, url))
    }

    /// Replaces all webhooks of the cluster in a repository, also those from when it had another id here.
    pub(crate) async fn create_webhooks(&self, id: RepoId, name: &str) -> Result<(), Error> {
        self.put_webhooks(id, name, &self.connector.webhook_targets(), ExistingWebhooks::Replace).await?;
        if !self.is_app() && self.has_failed_to_create_webhook(id) {
            self.connector.report_contact(id, ContactKind::Webhook, None).await;
        }
        Ok(())
    }

    pub(crate) async fn put_webhooks(
        &self,
        id: RepoId,
        name: &str,
        targets: &[String],
        existing: ExistingWebhooks,
    ) -> Result<(), Error> {
        if self.is_app() {
            return Ok(());
        }
        let secret = self.webhook_secret(id)?;
        let urls = Vec::from_iter(targets.iter().map(|target| self.webhook_url(target, id)));
        let wanted = Vec::from_iter(targets.iter().zip(&urls).map(|(target, url)| NewWebhook {
            url,
            secret: &secret,
            checks_certificate: url.starts_with(target),
        }));

        let is_own = |url: &str| {
            url.split_once(HOOKS_PATH).is_some_and(|(target, end)| {
                self.is_own_target(target) && (existing == ExistingWebhooks::Replace || end == id.to_string())
            })
        };
        Ok(self.api(&self.secrets.token)?.put_webhooks(name, &wanted, is_own, existing).await?)
    }

    /// Removes the webhooks of `id` from a repository. The name may belong to another one by now.
    pub async fn remove_webhook(&self, id: RepoId, name: &str) -> Result<(), Error> {
        let end = format!("{HOOKS_PATH}{id}");
        let api = self.api(&self.secrets.token)?;
        Ok(api.put_webhooks(name, &[], |url| url.ends_with(&end), ExistingWebhooks::Keep).await?)
    }

    pub(crate) fn has_failed_to_create_webhook(&self, id: RepoId) -> bool {
        let state = self.connector.state();
        state.contacts.get(&(id, ContactKind::Webhook)).is_some_and(|one| one.is_of_connection)
    }
}

//! Builds and sends notifications, by webhook and by mail.

mod chat;
mod mail;
mod message;
mod webhook;

use std::collections::BTreeSet;
use std::time::Duration;

use domain::{Notification, NotificationId, NotificationTarget, Sealed, WebhookFormat};
use reqwest::Url;
use secrets::{NOTIFICATION_RULES_SCOPE, Purpose, Vault};

pub use mail::{MailSettings, Mailer};
use message::Message;
pub use webhook::{PostError, new_secret, post_signed};

/// Why mail settings or a notification target are invalid. The message never shows a secret.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("invalid {field}: {why}")]
    Invalid { field: &'static str, why: String },
    #[error(transparent)]
    NoKey(#[from] secrets::NoKey),
}

fn invalid(field: &'static str, why: impl Into<String>) -> Error {
    Error::Invalid { field, why: why.into() }
}

/// Checks a mail address, and drops its display name.
pub fn bare_address(field: &'static str, text: &str) -> Result<String, Error> {
    Ok(mail::parse_mailbox(field, text)?.email.to_string())
}

/// Why a notification could not be delivered.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{why}")]
pub struct Failure {
    /// A one-line description that contains no secrets.
    pub why: String,
    /// The minimum delay before a retry. None if the failure is permanent.
    pub retry_after: Option<Duration>,
}

impl Failure {
    /// Creates a failure that may be retried without a minimum delay.
    pub fn temporary(why: impl std::fmt::Display) -> Self {
        let why = common::text::one_line(&why.to_string()).chars().take(500).collect();
        Self { why, retry_after: Some(Duration::ZERO) }
    }
}

/// What is read about a run when its notification is sent. It is empty once the run has left the state.
#[derive(Debug, Default)]
pub struct RunDetails {
    pub pull_request: Option<domain::PullRequest>,
    /// The line that explains the first failure.
    pub cause: Option<String>,
}

/// The mail addresses that a notification has already been sent to. A retry skips them.
pub type DeliveredAddresses = BTreeSet<String>;

/// The settings that a node needs to report runs to other servers.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The URL at which people reach the cluster, without a `/` at the end.
    pub base_url: String,
    /// The URL of this very node.
    pub own_url: String,
    /// The port of `http.listen`, which takes both HTTP and HTTPS. None if the operator has named a proxy.
    pub http_port: Option<u16>,
    pub vault: Vault,
    pub mailer: common::live::Live<Option<Mailer>>,
    /// Time limit for one request or mail.
    pub timeout: Duration,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            base_url: "http://127.0.0.1:7070".to_owned(),
            own_url: String::new(),
            http_port: None,
            vault: Vault::default(),
            mailer: None.into(),
            timeout: Duration::from_secs(15),
        }
    }
}

const NO_MAILER: &str = "this node has no mail server; set mail.url and mail.from with `troupe cluster set`";

impl Settings {
    /// Returns a copy that uses the cluster-wide public URL as `base_url`, if one is set.
    #[must_use]
    pub fn with_cluster_settings(&self, state: &cluster_state::ClusterState) -> Self {
        let agreed = state.agreed_setting(&domain::settings::PUBLIC_URL).filter(|url| !url.is_empty());
        let is_stored = state.stored_setting(&domain::settings::PUBLIC_URL).is_some();
        let own = if is_stored { &self.own_url } else { &self.base_url };
        Self { base_url: agreed.unwrap_or_else(|| own.clone()), ..self.clone() }
    }

    /// Returns `base_url` for requests that carry a credential: with HTTPS, if it leads over a network straight to a
    /// node. `base_url` itself stays plain there, because forges and clouds do not trust the cluster's CA.
    #[must_use]
    pub fn encrypted_url(&self) -> String {
        self.encrypt(&self.base_url)
    }

    /// Does the same for another URL of the cluster.
    #[must_use]
    pub fn encrypt(&self, url: &str) -> String {
        self.with_https(url).unwrap_or_else(|| url.to_owned())
    }

    fn with_https(&self, url: &str) -> Option<String> {
        let own_port = self.http_port?;
        let url = Url::parse(url).ok().filter(|url| url.scheme() == "http")?;
        let host = url.host_str().filter(|host| !domain::is_loopback_host(host))?;
        // Another program on port 80 is a proxy on the node's own machine.
        let port = url.port().or((own_port == 80).then_some(80))?;
        Some(format!("https://{host}:{port}{}", url.path().trim_end_matches('/')))
    }

    /// Validates a webhook's URL and secret, and encrypts both for the notification rule named `rule`.
    pub fn webhook_target(
        &self,
        rule: &str,
        url: &str,
        secret: &str,
        format: WebhookFormat,
    ) -> Result<NotificationTarget, Error> {
        let url = webhook::parse_url(url)?;
        let secret = secret.trim();
        if format == WebhookFormat::Matrix {
            webhook::split_matrix_url(url.clone())?;
        }
        webhook::parse_signing_key(secret)?;
        let seal = |purpose, text| {
            self.vault.seal(NOTIFICATION_RULES_SCOPE, purpose, text).map(|bytes| Sealed(bytes.into()))
        };
        Ok(NotificationTarget::Webhook {
            server: url.origin().ascii_serialization(),
            url: seal(Purpose::RuleUrl(rule), url.as_str())?,
            secret: seal(Purpose::RuleSecret(rule), secret)?,
            format: format.into(),
        })
    }

    /// Builds a mail target from a list of addresses, dropping display names and duplicates. Fails if an
    /// address is invalid or the node has no mail server.
    pub fn mail_target(&self, addresses: &[String]) -> Result<NotificationTarget, Error> {
        let bare = addresses.iter().map(|text| bare_address("mail", text));
        let to = bare.collect::<Result<BTreeSet<_>, Error>>()?.into_iter().collect();
        self.mailer.get().map(|_| NotificationTarget::Mail { to }).ok_or_else(|| invalid("mail", NO_MAILER))
    }

    /// Sends the notification about a run, without retrying. Adds the mail addresses that got it to
    /// `reached`.
    pub async fn send(
        &self,
        id: &NotificationId,
        notification: &Notification,
        details: &RunDetails,
        target: &NotificationTarget,
        reached: &mut DeliveredAddresses,
    ) -> Result<(), Failure> {
        self.deliver(&Message::for_run(id, notification, details, &self.base_url), target, reached).await
    }

    /// Sends a test notification, without retrying.
    pub async fn send_test(&self, rule: &str, target: &NotificationTarget) -> Result<(), Failure> {
        let message = Message::test(rule, chrono::Utc::now(), rand::random(), &self.base_url);
        self.deliver(&message, target, &mut DeliveredAddresses::new()).await
    }

    async fn deliver(
        &self,
        message: &Message,
        target: &NotificationTarget,
        reached: &mut DeliveredAddresses,
    ) -> Result<(), Failure> {
        match target {
            NotificationTarget::Webhook { url, secret, format, .. } => {
                let closed =
                    |why| Failure::temporary(format!("cannot open the rule's URL and secret: {why}"));
                let url = self
                    .vault
                    .open(NOTIFICATION_RULES_SCOPE, Purpose::RuleUrl(&message.rule), &url.0)
                    .map_err(closed)?;
                let secret = self
                    .vault
                    .open(NOTIFICATION_RULES_SCOPE, Purpose::RuleSecret(&message.rule), &secret.0)
                    .map_err(closed)?;
                webhook::send(message, &url, &secret, **format, self.timeout).await
            }
            NotificationTarget::Mail { to } => {
                let mailer = self.mailer.get().ok_or_else(|| Failure::temporary(NO_MAILER))?;
                Box::pin(mailer.send(message, to, reached, self.timeout)).await
            }
        }
    }
}

#[cfg(test)]
mod tests;

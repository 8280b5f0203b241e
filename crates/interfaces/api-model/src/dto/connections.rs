//! Connections and their repositories as the API shows them. No answer contains a secret.

use std::sync::Arc;

use cluster_state::ClusterState;
use domain::{Connection, ConnectionKind, ContactKind, RepoId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::names::CONNECTION_NAME;

/// The kind of server that a connection leads to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum ConnectionKindName {
    /// GitHub or GitHub Enterprise Server, through an App.
    Github,
    /// Gitea.
    Gitea,
    /// Forgejo.
    Forgejo,
    /// GitLab.
    Gitlab,
    /// An OpenID Connect provider, only for signing in.
    Oidc,
}

impl ConnectionKindName {
    /// Returns the name for people.
    #[must_use]
    pub fn title(self) -> &'static str {
        match self {
            Self::Github => "GitHub",
            Self::Gitea => "Gitea",
            Self::Forgejo => "Forgejo",
            Self::Gitlab => "GitLab",
            Self::Oidc => "OpenID Connect",
        }
    }
}

impl From<ConnectionKindName> for ConnectionKind {
    fn from(kind: ConnectionKindName) -> Self {
        match kind {
            ConnectionKindName::Github => Self::GitHub,
            ConnectionKindName::Gitea => Self::Gitea,
            ConnectionKindName::Forgejo => Self::Forgejo,
            ConnectionKindName::Gitlab => Self::GitLab,
            ConnectionKindName::Oidc => Self::Oidc,
        }
    }
}

impl From<ConnectionKind> for ConnectionKindName {
    fn from(kind: ConnectionKind) -> Self {
        match kind {
            ConnectionKind::GitHub => Self::Github,
            ConnectionKind::Gitea => Self::Gitea,
            ConnectionKind::Forgejo => Self::Forgejo,
            ConnectionKind::GitLab => Self::Gitlab,
            ConnectionKind::Oidc => Self::Oidc,
        }
    }
}

/// A connection to add or to change. An existing connection keeps the values of omitted fields. Its kind and
/// addresses cannot change.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PutConnection {
    /// Kind of server. Required for a new connection.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kind: Option<ConnectionKindName>,
    /// The forge's web address, or the provider's issuer. Default for GitHub: `https://github.com`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// Base URL of the forge's API. Default: the usual one for `url`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub api_url: Option<String>,
    /// Organisations, teams (`ORGANISATION/TEAM`) or groups whose members may sign in; at least one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub groups: Option<Vec<String>>,
    /// Organisations whose repositories are all enabled, including future ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub enable_all: Option<Vec<String>>,
    /// For Gitea, Forgejo and GitLab: the token of an account that administers the repositories.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// Client id of the OAuth application or GitHub App. If omitted, `token` is used to create an application.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_id: Option<String>,
    /// The secret that belongs to `client_id`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_secret: Option<String>,
    /// For GitHub: the App's private key in PEM format.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub private_key: Option<String>,
    /// For GitHub: the secret of the App's webhook.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub webhook_secret: Option<String>,
    /// For GitHub: the code that it returns for an App's manifest. It stands for all of the App's credentials.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub manifest_code: Option<String>,
    /// For OpenID Connect: the claim that lists a person's groups. Default: `groups`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub groups_claim: Option<String>,
    /// True if its people have the same names in the forges that send webhooks. Environments that prevent self-review
    /// can then tell them from whoever has pushed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forge_names: Option<bool>,
    /// For OpenID Connect: further scopes to request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scopes: Option<Vec<String>>,
    /// The peers' URLs whose callbacks you have allowed in the application. Troupe keeps this list itself for an
    /// application that it has made in Gitea or Forgejo.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sign_in_urls: Option<Vec<String>>,
}

/// Answer to adding or changing a connection.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ConnectionPut")]
pub struct PutConnectionReply {
    /// Name of the connection.
    pub name: String,
    /// True if the connection existed before.
    pub existed: bool,
    /// The redirect URL that the OAuth application must allow.
    pub callback_url: String,
    /// The page on which the GitHub App is installed for repositories; null for other kinds.
    pub install_url: Option<String>,
    /// What may keep the connection from working.
    pub warnings: Vec<String>,
}

/// A connection to a forge or an identity provider.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ConnectionView {
    /// Name of the connection.
    #[schemars(extend("pattern" = CONNECTION_NAME))]
    pub name: String,
    /// Kind of server.
    pub kind: ConnectionKindName,
    /// The forge's web address, or the provider's issuer.
    pub url: String,
    /// Base URL of the forge's API; empty for an identity provider.
    pub api_url: String,
    /// Client id of the OAuth application or GitHub App.
    pub client_id: String,
    /// Organisations, teams or groups whose members may sign in.
    pub groups: Vec<String>,
    /// Organisations whose repositories are all enabled.
    pub enable_all: Vec<String>,
    /// The claim that lists a person's groups. Only an identity provider uses it.
    pub groups_claim: String,
    /// True if its people have the same names in the forges that send webhooks.
    pub forge_names: bool,
    /// Further scopes that are requested from an identity provider.
    pub scopes: Vec<String>,
    /// The page of the GitHub App; null for other kinds.
    pub app_url: Option<String>,
    /// Number of enabled repositories.
    pub repos: u64,
    /// Why the leader's last check failed; null if it succeeded.
    pub problem: Option<String>,
    /// Time since which the checks have failed.
    pub problem_since: Option<u64>,
}

impl ConnectionView {
    #[must_use]
    pub fn from_state(state: &ClusterState, name: &Arc<str>, connection: &Connection) -> Self {
        let settings = (*connection.settings).clone();
        let (problem_since, problem) =
            connection.problem.as_ref().map(|(since, why)| (since.0, why.to_string())).unzip();
        Self {
            name: name.to_string(),
            kind: settings.kind.into(),
            url: settings.url,
            api_url: settings.api_url,
            client_id: settings.client_id,
            groups: settings.groups,
            enable_all: settings.enable_all,
            groups_claim: settings.groups_claim,
            forge_names: *settings.has_forge_names,
            scopes: settings.scopes,
            app_url: Some(settings.app_url).filter(|url| !url.is_empty()),
            repos: state.repos_of_connection(name).count() as u64,
            problem,
            problem_since,
        }
    }
}

/// The result of one check of a connection.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ConnectionCheckView {
    /// What was tried.
    pub name: String,
    /// With a warning, builds work, but something is slower or missing.
    #[schemars(extend("enum" = ["passed", "warning", "failed"]))]
    pub outcome: String,
    /// What was found, or what to do. May be empty.
    pub detail: String,
}

/// Answer to removing a connection.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ConnectionRemoved {
    /// Name of the connection.
    pub removed: String,
}

/// A repository in a forge.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ForgeRepoView {
    /// Full name in the forge.
    pub name: String,
    /// True if the repository is enabled in this cluster.
    pub enabled: bool,
    /// True if anyone can read the repository in the forge.
    pub public: bool,
}

/// Answer to enabling a repository.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct RepoEnabled {
    /// Name of the repository, as the forge writes it.
    pub name: String,
    /// True if the repository was registered before.
    pub existed: bool,
    /// What could not be set up.
    pub warnings: Vec<String>,
}

/// Answer to disabling a repository.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct RepoDisabled {
    /// Name of the repository. It keeps its runs, secrets and all other settings.
    pub disabled: String,
    /// Empty, because the repository is not removed.
    pub removed: String,
    /// What was not removed in the forge.
    pub warnings: Vec<String>,
}

/// Who may read a repository's runs, logs and artifacts.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Visibility {
    /// True for anyone, even without signing in.
    pub public: bool,
}

/// The result of trying a repository's credentials.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct CredentialCheck {
    /// Why the repository cannot be fetched; null if it can.
    pub fetch_error: Option<String>,
    /// Why commit statuses cannot be set; null if they can, or if the repository reports none.
    pub status_error: Option<String>,
    /// Why pull requests get no comments; null if they can, or if `failure_comment` is off.
    #[serde(default)]
    pub comment_error: Option<String>,
}

/// A repository's last contacts with its forge. Each is null until the first one.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct Contacts {
    /// The last webhook that came.
    pub webhook: Option<ContactView>,
    /// The last fetch of the sources.
    pub fetch: Option<ContactView>,
    /// The last commit status that was sent.
    pub status: Option<ContactView>,
    /// The last request without a valid signature, unless a webhook has come since. Anyone can send one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unsigned_request: Option<ContactView>,
    /// The last report of a deployment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deployment: Option<ContactView>,
    /// The last try to comment on a pull request's failures.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<ContactView>,
}

/// A webhook, fetch or commit status.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ContactView {
    /// Time of the contact.
    pub at: u64,
    /// What went wrong; null if it succeeded.
    pub error: Option<String>,
}

impl Contacts {
    pub(super) fn from_state(state: &ClusterState, repo: RepoId) -> Self {
        let view = |kind| {
            let contact = state.contacts.get(&(repo, kind))?;
            Some(ContactView { at: contact.at.0, error: contact.error.as_deref().map(str::to_owned) })
        };
        Self {
            webhook: view(ContactKind::Webhook),
            fetch: view(ContactKind::Fetch),
            status: view(ContactKind::Status),
            deployment: view(ContactKind::Deployment),
            comment: view(ContactKind::Comment),
            unsigned_request: view(ContactKind::UnsignedRequest)
                .filter(|request| view(ContactKind::Webhook).is_none_or(|webhook| webhook.at < request.at)),
        }
    }

    /// Returns each contact that all repositories have, with its name for people.
    #[must_use]
    pub fn all(&self) -> [(&'static str, Option<&ContactView>); 3] {
        [
            ("webhook", self.webhook.as_ref()),
            ("fetch", self.fetch.as_ref()),
            ("commit status", self.status.as_ref()),
        ]
    }

    /// Returns each contact that failed, with its name.
    pub fn failed(&self) -> impl Iterator<Item = (&'static str, &ContactView)> {
        let all = self
            .all()
            .into_iter()
            .chain([("deployment report", self.deployment.as_ref()), ("comment", self.comment.as_ref())]);
        all.filter_map(|(name, contact)| Some((name, contact.filter(|contact| contact.error.is_some())?)))
    }

    /// Returns the name, time and error of each contact that failed.
    pub fn failures(&self) -> impl Iterator<Item = (&'static str, u64, &str)> {
        self.failed().filter_map(|(name, contact)| Some((name, contact.at, contact.error.as_deref()?)))
    }
}

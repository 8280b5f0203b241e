//! Connections to forges and identity providers, and the repositories that were enabled through them.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::limits::{MAX_NAME_BYTES, MAX_SEALED_BYTES, check_list};
use crate::{Fence, Refusal, Sealed, SinceFormat, Timestamp, invalid};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ConnectionKind {
    GitHub,
    Gitea,
    Forgejo,
    GitLab,
    /// An OpenID Connect provider. It signs people in, but has no repositories.
    Oidc,
}

/// What an administrator sets for a connection.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ConnectionSettings {
    pub kind: ConnectionKind,
    /// The forge's web address, or the provider's issuer.
    pub url: String,
    /// Empty for an identity provider.
    pub api_url: String,
    pub client_id: String,
    /// The client secret and the forge's credentials, as JSON.
    pub secrets: Sealed,
    /// Only members of these organisations or groups may sign in. In lower case.
    pub groups: Vec<String>,
    /// Every repository of these organisations is enabled.
    pub enable_all: Vec<String>,
    /// The claim in which an identity provider lists a person's groups.
    pub groups_claim: String,
    /// Further scopes to request from an identity provider.
    pub scopes: Vec<String>,
    /// The page of a GitHub App, where people install it. Otherwise empty.
    pub app_url: String,
    /// Whether its people have the same names in the forges that send webhooks. An administrator vouches for that.
    pub has_forge_names: SinceFormat<4, bool>,
    /// The cluster's URLs to which the application may send people back. Empty if that is not known.
    pub sign_in_urls: SinceFormat<7, Vec<String>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Connection {
    pub settings: Arc<ConnectionSettings>,
    /// Index of the last entry that changed the settings.
    pub version: Fence,
    /// Index of the last entry that enabled a repository. Roles that were read before it are incomplete.
    pub repos_version: Fence,
    /// When the leader's checks began to fail, and why. None while they succeed.
    pub problem: Option<(Timestamp, Arc<str>)>,
    /// True if the problem concerns the whole connection, not only some organisations or repositories.
    pub is_down: bool,
    pub webhooks: SinceFormat<7, WebhookTargets>,
}

/// The cluster's URLs to which a connection's webhooks go.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct WebhookTargets {
    /// Every repository has these.
    pub current: Vec<String>,
    /// Some repositories may have these too, while the leader changes their webhooks.
    pub changing: Vec<String>,
}

impl ConnectionSettings {
    /// Returns whether a person with these groups may sign in.
    #[must_use]
    pub fn admits(&self, groups: &[String]) -> bool {
        self.groups.iter().any(|listed| groups.contains(listed))
    }

    /// Returns whether a repository belongs to an organisation whose members, or some of them, may sign in.
    #[must_use]
    pub fn lists_owner_of(&self, repo: &str) -> bool {
        let owner = |name: &str| name.split('/').next().unwrap_or_default().to_lowercase();
        self.groups.iter().any(|group| owner(group) == owner(repo))
    }

    /// Checks everything that does not need the server.
    pub fn check(&self) -> Result<(), Refusal> {
        let is_bad = |text: &String| text.len() > MAX_NAME_BYTES || text.contains(char::is_control);
        for (field, list) in
            [("groups", &self.groups), ("enable_all", &self.enable_all), ("scopes", &self.scopes)]
        {
            check_list(list).map_err(|why| invalid(field, why))?;
            if list.iter().any(|entry| entry.is_empty() || is_bad(entry)) {
                return Err(invalid(field, format!("expected 1 to {MAX_NAME_BYTES} bytes in each entry")));
            }
        }
        let texts = [("url", &self.url), ("api_url", &self.api_url), ("client_id", &self.client_id)];
        let more = [("groups_claim", &self.groups_claim), ("app_url", &self.app_url)];
        if let Some((field, _)) = texts.into_iter().chain(more).find(|(_, text)| is_bad(text)) {
            return Err(invalid(field, format!("expected one line of at most {MAX_NAME_BYTES} bytes")));
        }
        if self.groups.is_empty() {
            return Err(invalid(
                "groups",
                "name at least one organisation or group whose members may sign in",
            ));
        }
        if self.kind == ConnectionKind::Oidc && !self.enable_all.is_empty() {
            return Err(invalid("enable_all", "an identity provider has no repositories"));
        }
        if self.secrets.0.len() > MAX_SEALED_BYTES {
            return Err(invalid("token", format!("the secrets have more than {MAX_SEALED_BYTES} bytes")));
        }
        Ok(())
    }

    /// Refuses another server, because the ids of people and repositories would mean others there, and it would
    /// get the stored tokens.
    pub fn check_same_server(&self, new: &Self) -> Result<(), Refusal> {
        if (self.kind, &self.url, &self.api_url) == (new.kind, &new.url, &new.api_url) {
            return Ok(());
        }
        Err(invalid("url", "a connection keeps its kind and addresses; remove it and add it again"))
    }
}

/// Ties a repository to the forge that it was enabled in.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RepoLink {
    pub connection: Arc<str>,
    /// The forge's id of the repository, which survives a rename.
    pub forge_id: u64,
    /// True if anyone can read the repository in the forge.
    pub is_public: bool,
    /// True while the forge does not find it. Its address may then lead to another repository.
    pub is_missing: bool,
    /// Pushes up to this time are known to have arrived.
    pub pushes_checked_until: Timestamp,
    pub is_archived: SinceFormat<4, bool>,
    /// True once the rules of its environments were copied from the forge. Later changes here are the team's own.
    pub has_forge_rules: SinceFormat<7, bool>,
}

/// The ways in which the cluster and a repository's forge talk to each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ContactKind {
    Webhook,
    Fetch,
    Status,
    /// A request without a valid signature. Anyone can send one, so it says nothing about the webhook.
    UnsignedRequest,
    /// The report of a deployment.
    Deployment,
    /// The comment about a pull request's failures.
    Comment,
}

/// The last webhook, fetch or commit status of a repository.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Contact {
    pub at: Timestamp,
    /// None if it succeeded.
    pub error: Option<Arc<str>>,
    /// True if the request was the connection's own: creating the webhook, or looking the repository up.
    pub is_of_connection: bool,
}

/// Checks a connection's name, which appears in URLs and before the names of its people.
pub fn check_connection_name(name: &str) -> Result<(), Refusal> {
    let is_plain = name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-');
    let is_reserved = ["group", "token", "node", "connection", "new"].contains(&name);
    if name.len() <= 30 && is_plain && name.starts_with(|c: char| c.is_ascii_lowercase()) && !is_reserved {
        return Ok(());
    }
    let why = "expected 1 to 30 characters of a-z 0-9 -, the first a letter, and not group, token, node, \
               connection or new";
    Err(invalid("name", why))
}

/// Returns whether two URLs differ at most in their schemes. A node takes HTTP and HTTPS on one port.
#[must_use]
pub fn is_same_address(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(|url| url.split_once("://").map_or(url, |(_, rest)| rest));
    one.eq_ignore_ascii_case(other)
}

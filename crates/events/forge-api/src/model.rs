//! What callers give to a forge's API and get from it, in the same form for all forges.

use domain::Right;
use forge::Delivery;
use forge::github::Permissions;
use forge::status::State;
use serde_json::Value;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Account {
    /// The forge's number of the account, which survives a rename.
    pub id: String,
    /// The login.
    pub name: String,
    /// GitHub names only an address that the person has made public.
    pub mail: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForgeRepo {
    /// Survives renames and transfers.
    pub id: u64,
    /// The id of the user or organization; on GitLab, of the namespace.
    pub owner_id: u64,
    pub full_name: String,
    pub clone_url: String,
    pub default_branch: String,
    /// Whether anyone can read the code without signing in.
    pub is_public: bool,
    pub is_archived: bool,
    /// What the token's account may do with the code. On GitLab only membership counts, even for the
    /// instance's administrators. Means nothing for an installation token of a GitHub App.
    pub right: Option<Right>,
}

/// A push that was found in the forge's API. Its webhook may not have arrived.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissedPush {
    /// Unix time, by the forge's clock.
    pub at_seconds: u64,
    /// Its key and digest stay the same for this feed entry, but differ from those of the push's webhook.
    pub delivery: Delivery,
}

/// A branch or a tag.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForgeRef {
    /// The full name.
    pub git_ref: String,
    pub commit: String,
    pub is_protected: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenPullRequest {
    /// The ref from which git fetches its head.
    pub git_ref: String,
    pub commit: String,
    /// The field `pull_request` of a webhook from GitHub.
    pub description: Value,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Deployment {
    /// The repository's name on the forge.
    pub repository: String,
    pub environment: String,
    /// The full name of the ref.
    pub git_ref: String,
    pub commit: String,
    /// The id of the job, which tells this deployment from others of the same commit.
    pub job: String,
    pub state: State,
    pub log_url: String,
    pub environment_url: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JobToken {
    pub token: String,
    pub lifetime_seconds: u64,
    /// What the job wanted to write, but the token may not.
    pub denied_writes: Vec<String>,
}

/// The account as which one repository's jobs act. GitLab makes an account for each token, with this display name.
// Not `Debug`, because it holds a secret.
pub struct JobAccount {
    pub name: String,
    pub password: String,
}

pub struct JobTokenRequest<'a> {
    /// The repository's full name.
    pub repository: &'a str,
    pub account: &'a JobAccount,
    pub wanted: &'a Permissions,
    /// Names the token's job, without spaces.
    pub label: &'a str,
    /// Says whether the job with a label has ended. Its token is then removed, if it cannot expire.
    pub has_ended: &'a (dyn Fn(&str) -> bool + Sync),
}

impl JobTokenRequest<'_> {
    pub(crate) fn reads(&self, name: &str) -> bool {
        self.wanted.contains_key(name)
    }

    pub(crate) fn writes(&self, name: &str) -> bool {
        self.wanted.get(name).is_some_and(|level| level == "write")
    }
}

/// Returns what a job wants to write beyond that. Identity tokens come from the cluster.
pub(crate) fn denied_writes(wanted: &Permissions, is_granted: impl Fn(&str) -> bool) -> Vec<String> {
    let writes = wanted.iter().filter(|(_, level)| *level == "write").map(|(name, _)| name);
    writes.filter(|name| *name != domain::IDENTITY_PERMISSION && !is_granted(name)).cloned().collect()
}

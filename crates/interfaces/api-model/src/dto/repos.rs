//! Repositories as the API shows them. No answer contains a secret or a credential.

use cluster_state::ClusterState;
use cluster_state::options::{SHELLS, TRIALS};
use domain::{CloneCredential, Repo, RepoId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::names::REPO_NAME;
use super::{ChosenOptions, Contacts, OptionsView};

/// The forges that support commit statuses.
pub const STATUS_FORGES: [&str; 6] =
    ["github", "gitlab", "gitea", "forgejo", "bitbucket", "bitbucket-data-center"];

/// A repository to register or to change. Unless a field says otherwise, an existing repository keeps the
/// values of omitted fields. Maintainers change their options with `PUT /v1/options/{repo}` instead.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
// `options` gets all other fields, and refuses those that it does not know.
#[schemars(deny_unknown_fields)]
pub struct PutRepo {
    /// URL to clone from, with https, http, ssh or git; 1 to 2048 bytes. A user and password in it are stored
    /// as `token`.
    #[schemars(length(min = 1, max = 2048))]
    pub clone_url: String,
    /// Secret that webhooks are signed with, 8 to 256 bytes. Required for a new repository, unless it is polled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    pub webhook_secret: Option<String>,
    /// Token for fetching over HTTP, or `USER:TOKEN` if the forge requires its own user name. Null removes
    /// it.
    #[serde(default, with = "given", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub token: Option<Option<String>>,
    /// Private key for fetching over SSH, as `ssh-keygen` writes it, without a passphrase. Null removes it.
    #[serde(default, with = "given", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub ssh_key: Option<Option<String>>,
    /// Where to report commit statuses. Null stops reporting them.
    #[serde(default, with = "given", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<PutStatuses>")]
    pub statuses: Option<Option<PutStatuses>>,
    /// Seconds between two requests to the git server for changed branches and tags, from 5 to 86400. 0 stops them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 86400))]
    pub poll_seconds: Option<u32>,
    /// The repository's id on its forge, for `github.repository_id`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forge_id: Option<u64>,
    /// The repository owner's id on the forge, for `github.repository_owner_id`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forge_owner_id: Option<u64>,
    /// True if a changed clone URL still leads to the same repository, as after a rename or a move.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub renamed: bool,
    /// True if a changed clone URL leads to another repository, which takes the name. That deletes the old one's
    /// secrets, variables and caches. Another host or path needs either this or `renamed`.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub replace: bool,
    #[serde(flatten)]
    pub options: ChosenOptions,
}

/// Whether a repository or a workflow starts runs.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RepoSwitch {
    /// False to start no runs. The repository keeps its runs, secrets and all other settings.
    pub enabled: bool,
    /// Path or file name of the one workflow to switch, for all branches.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workflow: Option<String>,
}

// Not derived, so that secrets are never shown.
impl std::fmt::Debug for PutRepo {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PutRepo").field("options", &self.options).finish_non_exhaustive()
    }
}

/// Where to report commit statuses.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PutStatuses {
    /// Kind of forge.
    #[schemars(extend("enum" = STATUS_FORGES))]
    pub forge: String,
    /// Base URL of the forge's API, such as `https://api.github.com`; 1 to 1024 bytes.
    #[schemars(length(min = 1, max = 1024))]
    pub api_url: String,
    /// Token that may set commit statuses, at most 4096 bytes. If omitted, the stored token is kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 4096))]
    pub token: Option<String>,
}

/// Serde helpers that distinguish an omitted field (`None`) from null (`Some(None)`).
mod given {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(super) fn deserialize<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<Option<T>>, D::Error> {
        Option::deserialize(deserializer).map(Some)
    }

    pub(super) fn serialize<T: Serialize, S: Serializer>(
        value: &Option<Option<T>>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        value.as_ref().and_then(Option::as_ref).serialize(serializer)
    }
}

/// A registered repository.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct RepoView {
    /// Name of the repository.
    #[schemars(extend("pattern" = REPO_NAME))]
    pub name: String,
    /// Clone URL, without credentials.
    pub clone_url: String,
    /// Kind of credential used for cloning: `nothing`, `token` or `ssh_key`.
    #[schemars(extend("enum" = ["nothing", "token", "ssh_key"]))]
    pub cloned_with: String,
    /// Where commit statuses are reported; null if they are not.
    pub statuses: Option<StatusesView>,
    /// Seconds between two requests to the git server for changes; 0 if it is not polled.
    pub poll_seconds: u32,
    /// True if it runs in shadow: its runs report nothing and deploy nothing.
    pub shadow: bool,
    /// Branches that are protected because the forge protects them.
    pub forge_protected_branches: Vec<String>,
    /// True if nobody may open a shell in its jobs.
    pub shells_off: bool,
    /// True if it takes no trials.
    pub trials_off: bool,
    /// Why it starts no runs; missing if it does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String", extend("enum" = ["disabled", "archived", "moved"]))]
    pub inactive: Option<String>,
    /// The repository's id in this cluster. It changes if a different clone URL replaces the repository.
    pub id: u64,
    /// The repository's id on its forge. If null, `github.repository_id` is the value of `id`.
    pub forge_id: Option<u64>,
    /// The repository owner's id on the forge; null if none is registered.
    pub forge_owner_id: Option<u64>,
    /// Name of the connection through which the repository was enabled; null if it was registered by hand.
    pub connection: Option<String>,
    /// True if anyone may read the repository's runs, logs and artifacts.
    pub public: bool,
    /// The last webhook, fetch and commit status.
    pub contacts: Contacts,
    /// Time when the repository was registered.
    pub created_at: u64,
    #[serde(flatten)]
    pub options: OptionsView,
}

/// Where commit statuses are reported.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct StatusesView {
    /// Kind of forge.
    #[schemars(extend("enum" = STATUS_FORGES))]
    pub forge: String,
    /// Base URL of the forge's API.
    pub api_url: String,
}

impl RepoView {
    /// Returns the refs that are protected besides the default branch, by the option or by the forge.
    #[must_use]
    pub fn other_protected_refs(&self) -> Vec<String> {
        [self.options.get(&cluster_state::options::PROTECTED_REFS), self.forge_protected_branches.clone()]
            .concat()
    }

    #[must_use]
    pub fn from_state(state: &ClusterState, id: RepoId, repo: &Repo) -> Self {
        // Credentials cannot be removed from a URL that does not parse, so show an empty URL instead.
        let clone_url =
            git_url::parse(&repo.clone_url).map_or_else(|_| String::new(), |url| git_url::redacted(&url));
        let cloned_with = match repo.access.clone {
            CloneCredential::Nobody => "nothing",
            CloneCredential::Token(_) => "token",
            CloneCredential::Key(_) => "ssh_key",
        };
        let statuses = repo.access.status.as_ref();
        let status = state.repo_status(id);
        Self {
            name: repo.name.to_string(),
            clone_url,
            cloned_with: cloned_with.to_owned(),
            statuses: statuses
                .map(|to| StatusesView { forge: to.forge.clone(), api_url: to.api_url.clone() }),
            poll_seconds: *repo.poll_seconds,
            shadow: status.shadow.is_some(),
            forge_protected_branches: repo.forge_protected_branches().to_vec(),
            shells_off: !SHELLS.get(repo),
            trials_off: !TRIALS.get(repo),
            inactive: status.inactivity.map(|why| why.as_str().to_owned()),
            id: id.numeric(),
            forge_id: repo.trust.forge_id,
            forge_owner_id: repo.trust.forge_owner_id,
            connection: status.link.map(|link| link.connection.to_string()),
            public: status.is_public,
            contacts: Contacts::from_state(state, id),
            created_at: repo.created_at.0,
            options: OptionsView::new(repo),
        }
    }
}

/// Answer to registering or changing a repository.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "RepoPut")]
pub struct PutRepoReply {
    /// Name of the repository.
    #[schemars(extend("pattern" = REPO_NAME))]
    pub name: String,
    /// True if the repository existed before.
    pub existed: bool,
    /// Secrets that were deleted because the new clone URL leads to a different repository. An environment's
    /// secrets are listed as `ENVIRONMENT/NAME`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dropped_secrets: Vec<String>,
    /// True if the new clone URL leads to a different repository, which starts without the old repository's
    /// secrets, variables, caches, volumes and runs.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub replaced: bool,
}

/// Answer to removing a repository.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct RepoRemoved {
    /// Name of the repository.
    #[schemars(extend("pattern" = REPO_NAME))]
    pub removed: String,
}

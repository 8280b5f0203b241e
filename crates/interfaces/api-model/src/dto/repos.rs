//! Repositories as the API shows them. No answer contains a secret or a credential.

use cluster_state::ClusterState;
use domain::{CloneCredential, Repo, RepoId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Contacts;
use super::names::{MAX_LABEL_BYTES, MAX_LABELS, REPO_NAME};

/// The forges that support commit statuses.
pub const STATUS_FORGES: [&str; 6] =
    ["github", "gitlab", "gitea", "forgejo", "bitbucket", "bitbucket-data-center"];

/// A repository to register or to change. Unless a field says otherwise, an existing repository keeps the
/// values of omitted fields.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PutRepo {
    /// URL to clone from, with https, http, ssh or git; 1 to 2048 bytes. A user and password in it are stored
    /// as `token`.
    #[schemars(length(min = 1, max = 2048))]
    pub clone_url: String,
    /// Secret that webhooks are signed with, 8 to 256 bytes. Required for a new repository, unless it is polled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    pub webhook_secret: Option<String>,
    /// Labels added to every job of the repository: at most 64, each 1 to 100 bytes without spaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Vec<String>", length(max = MAX_LABELS), inner(length(min = 1, max = MAX_LABEL_BYTES)))]
    pub labels: Option<Vec<String>>,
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
    /// True if runs for commits from forks wait for approval. Default for a new repository: true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub approve_forks: Option<bool>,
    /// True if every job gets a Docker engine of its own, for `docker build`, Compose and the like. Whoever can
    /// push to the repository can then become root on its nodes. Forks and outside events never get one.
    /// Default for a new repository: false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub docker: Option<bool>,
    /// Which runs get a rootless Docker engine. Default: `trusted` in edition 0.4 and later, unless `docker` is
    /// given as false; else `off`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rootless_docker: Option<RootlessDockerName>,
    /// True if the repositories in `shares_actions_with` may use this repository's actions and workflows,
    /// even if it is private. Runs for forks can never use a private repository's actions. Default for a new
    /// repository: false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shares_actions: Option<bool>,
    /// True if the repository's badges can be read without a token. Default for a new repository: false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub public_badges: Option<bool>,
    /// True if jobs start from a snapshot of their set-up, which may be a day old. Default for a new repository:
    /// true from edition 0.5 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reuse_setup: Option<bool>,
    /// True to retry a job once if all its failed tests are known to be flaky. Default: false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_flaky: Option<bool>,
    /// True to cancel a run when a newer commit of its pull request or unprotected branch runs the same workflow.
    /// Runs that may deploy or publish go on. Default: false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cancel_replaced: Option<bool>,
    /// True to build the merge of a pull request with its base; false to build its head commit. Default for a
    /// new repository: true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub builds_merge: Option<bool>,
    /// True if the commit statuses of a merge queue are named like those of pull requests. Default for a new
    /// repository: true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shares_status_names: Option<bool>,
    /// True to report a commit status for each job as well as for the run. Default for a new repository:
    /// true in edition 0.4 and later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job_statuses: Option<bool>,
    /// True to report the status `troupe`, which covers all workflows of a commit. Default for a new repository:
    /// true in edition 0.5 and later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub combined_status: Option<bool>,
    /// Seconds between two requests to the git server for changed branches and tags, from 5 to 86400. 0 stops them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 86400))]
    pub poll_seconds: Option<u32>,
    /// False to refuse all shells in its jobs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shells: Option<bool>,
    /// False to refuse all trials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trials: Option<bool>,
    /// Branches and full refs that are protected in addition to the default branch. Patterns may use `*`,
    /// `**` and a leading `!`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protected_refs: Option<Vec<String>>,
    /// Other repositories on the same server from which this repository's credentials may fetch submodules
    /// and large files: paths such as `acme/lib`, prefixes such as `acme/*`, or URLs. Default for a new
    /// repository: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub submodules: Option<Vec<String>>,
    /// Repositories that may use this repository's actions: names such as `acme/web`, or prefixes such as
    /// `acme/*`. Default when `shares_actions` is turned on: all repositories with the same name up to the
    /// last `/`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shares_actions_with: Option<Vec<String>>,
    /// True if protected refs get their own named volumes, and outside events get no named volumes. Default
    /// for a new repository: true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub separate_volumes: Option<bool>,
    /// The repository's id on its forge, for `github.repository_id`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forge_id: Option<u64>,
    /// The repository owner's id on the forge, for `github.repository_owner_id`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forge_owner_id: Option<u64>,
    /// True if a changed clone URL still leads to the same repository, as after a rename or a move.
    /// Otherwise, a URL that leads elsewhere replaces the repository with a new one.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub renamed: bool,
}

/// Which runs get a rootless Docker engine: none, all but those for forks and outside events, or all.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RootlessDockerName {
    #[default]
    Off,
    Trusted,
    All,
}

impl From<domain::RootlessDocker> for RootlessDockerName {
    fn from(runs: domain::RootlessDocker) -> Self {
        match runs {
            domain::RootlessDocker::Off => Self::Off,
            domain::RootlessDocker::Trusted => Self::Trusted,
            domain::RootlessDocker::All => Self::All,
        }
    }
}

impl From<RootlessDockerName> for domain::RootlessDocker {
    fn from(runs: RootlessDockerName) -> Self {
        match runs {
            RootlessDockerName::Off => Self::Off,
            RootlessDockerName::Trusted => Self::Trusted,
            RootlessDockerName::All => Self::All,
        }
    }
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
        f.debug_struct("PutRepo").field("labels", &self.labels).finish_non_exhaustive()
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
    /// True if runs for commits from forks wait for approval.
    pub approve_forks: bool,
    /// True if every job gets a Docker engine of its own.
    pub docker: bool,
    /// Which runs get a rootless Docker engine, unless `docker` gives them one with root.
    #[serde(default)]
    pub rootless_docker: RootlessDockerName,
    /// The edition whose defaults the repository has, such as `0.4`.
    #[serde(default)]
    pub edition: String,
    /// A release newer than the edition, some of whose defaults the repository has kept; usually missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub kept_release: Option<String>,
    /// True if other repositories may use this repository's actions and workflows.
    pub shares_actions: bool,
    /// True if the repository's badges can be read without a token.
    #[serde(default)]
    pub public_badges: bool,
    /// True if jobs start from a snapshot of their set-up.
    #[serde(default)]
    pub reuse_setup: bool,
    /// True if a job is retried once if all its failed tests are known to be flaky.
    #[serde(default)]
    pub retry_flaky: bool,
    /// True if a push cancels the runs that it replaces.
    #[serde(default)]
    pub cancel_replaced: bool,
    /// True if a pull request is built as merged into its base.
    #[serde(default)]
    pub builds_merge: bool,
    /// True if the commit statuses of a merge queue are named like those of pull requests.
    #[serde(default)]
    pub shares_status_names: bool,
    /// True if each job has a commit status.
    #[serde(default)]
    pub job_statuses: bool,
    /// True if each commit has one status for all its workflows.
    #[serde(default)]
    pub combined_status: bool,
    /// Seconds between two requests to the git server for changes; 0 if it is not polled.
    #[serde(default)]
    pub poll_seconds: u32,
    /// True if it runs in shadow: its runs report nothing and deploy nothing.
    #[serde(default)]
    pub shadow: bool,
    /// Branches that are protected because the forge protects them.
    #[serde(default)]
    pub forge_protected_branches: Vec<String>,
    /// True if nobody may open a shell in its jobs.
    #[serde(default)]
    pub shells_off: bool,
    /// True if it takes no trials.
    #[serde(default)]
    pub trials_off: bool,
    /// Why it starts no runs; missing if it does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String", extend("enum" = ["disabled", "archived", "moved"]))]
    pub inactive: Option<String>,
    /// The repository's id in this cluster. It changes if a different clone URL replaces the repository.
    #[serde(default)]
    pub id: u64,
    /// The repository's id on its forge. If null, `github.repository_id` is the value of `id`.
    #[serde(default)]
    pub forge_id: Option<u64>,
    /// The repository owner's id on the forge; null if none is registered.
    #[serde(default)]
    pub forge_owner_id: Option<u64>,
    /// Patterns of the refs that are protected in addition to the default branch.
    #[serde(default)]
    pub protected_refs: Vec<String>,
    /// Other repositories that this repository's credentials may fetch. Null means all, as before release
    /// 0.3.
    #[serde(default)]
    pub submodules: Option<Vec<String>>,
    /// Repositories that may use this repository's actions if `shares_actions` is true. Null means all, as
    /// before release 0.3.
    #[serde(default)]
    pub shares_actions_with: Option<Vec<String>>,
    /// True if protected refs have their own named volumes.
    #[serde(default)]
    pub separate_volumes: bool,
    /// Name of the connection through which the repository was enabled; null if it was registered by hand.
    #[serde(default)]
    pub connection: Option<String>,
    /// True if anyone may read the repository's runs, logs and artifacts.
    #[serde(default)]
    pub public: bool,
    /// The last webhook, fetch and commit status.
    #[serde(default)]
    pub contacts: Contacts,
    /// Labels added to every job of the repository.
    pub labels: Vec<String>,
    /// Time when the repository was registered.
    pub created_at: u64,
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
            approve_forks: repo.approve_forks,
            docker: *repo.docker,
            rootless_docker: repo.rootless_docker().into(),
            edition: repo.edition().to_string(),
            kept_release: state.kept_release_of(repo).map(|release| release.to_string()),
            shares_actions: *repo.shares_actions,
            public_badges: *repo.public_badges,
            reuse_setup: *repo.reuses_setup,
            retry_flaky: *repo.retries_flaky,
            cancel_replaced: *repo.cancels_replaced,
            builds_merge: repo.checks.builds_merge,
            shares_status_names: repo.checks.shares_status_names,
            job_statuses: repo.checks.has_job_statuses,
            combined_status: *repo.checks.has_combined_status,
            poll_seconds: *repo.poll_seconds,
            shadow: status.shadow.is_some(),
            forge_protected_branches: repo.forge_protected_branches().to_vec(),
            shells_off: *repo.trust.forbids_shells,
            trials_off: *repo.trust.forbids_trials,
            inactive: status.inactivity.map(|why| why.as_str().to_owned()),
            id: id.numeric(),
            forge_id: repo.trust.forge_id,
            forge_owner_id: repo.trust.forge_owner_id,
            protected_refs: repo.trust.protected_refs.clone(),
            submodules: repo.trust.submodules.clone(),
            shares_actions_with: repo.trust.action_users.clone(),
            separate_volumes: repo.trust.separates_volumes,
            connection: status.link.map(|link| link.connection.to_string()),
            public: status.is_public,
            contacts: Contacts::from_state(state, id),
            labels: repo.labels.iter().map(str::to_owned).collect(),
            created_at: repo.created_at.0,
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

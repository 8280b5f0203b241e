//! The record of a repository.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::replay::Preset;
use crate::{
    CloneCredential, Fence, ForgeAccess, Labels, RepoName, RootlessDocker, Sealed, SinceFormat, Timestamp,
    TrustSettings,
};

/// A new option needs no field here. It is a row in `cluster_state::options`.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Repo {
    /// Unique within the cluster.
    pub name: RepoName,
    pub clone_url: String,
    /// HMAC key of the repository's webhooks.
    pub webhook_secret: Sealed,
    /// Credentials for the forge and the git server.
    pub access: ForgeAccess,
    /// If true, runs of pull requests from forks wait for an approval.
    pub approve_forks: bool,
    /// Added to the labels of each job.
    pub labels: Labels,
    /// The number of the next run.
    pub next_number: u64,
    pub created_at: Timestamp,
    /// Index of the last entry that registered or changed the repository.
    pub version: Fence,
    /// If true, each job gets a Docker engine of its own, and can become root on its node.
    pub docker: SinceFormat<2, bool>,
    /// If true, the repositories listed in `trust` may use this repository's actions and workflows, even if
    /// it is private.
    pub shares_actions: SinceFormat<2, bool>,
    /// If true, badges can be read without a token.
    pub public_badges: SinceFormat<2, bool>,
    pub checks: SinceFormat<3, CheckSettings>,
    pub trust: SinceFormat<3, TrustSettings>,
    /// The name under which the repository was registered, if it has been renamed since.
    pub first_name: SinceFormat<3, Option<RepoName>>,
    /// If true, jobs start from snapshots of their set-up.
    pub reuses_setup: SinceFormat<3, bool>,
    /// Only for [`crate::replay`]. None before release 0.4.
    pub recorded_defaults: SinceFormat<4, Option<Preset>>,
    /// None follows the default.
    pub chosen_rootless_docker: SinceFormat<4, Option<RootlessDocker>>,
    /// How often the git server is asked for changed refs. 0 if it is not.
    pub poll_seconds: SinceFormat<4, u32>,
    /// Only for [`crate::replay`]: the cluster's last release before 0.5, if that was newer than its preset or this one.
    pub kept_release: SinceFormat<5, Option<crate::Release>>,
    /// If true, a job is retried once if all its failed tests are known to be flaky.
    pub retries_flaky: SinceFormat<5, bool>,
    /// If true, a push cancels the runs that it replaces, as far as that is safe.
    pub cancels_replaced: SinceFormat<5, bool>,
    /// The options that have no field above and differ from their defaults: their keys, and their values in JSON.
    pub options: SinceFormat<6, BTreeMap<String, String>>,
}

/// Marks a repository that is built beside its forge's own CI, and its runs. They report nothing and deploy nothing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Shadow {
    pub has_secrets: bool,
}

impl Repo {
    /// Creates a record in which everything else is off or empty.
    #[must_use]
    pub fn new(name: RepoName, clone_url: String, webhook_secret: Sealed) -> Self {
        Self {
            name,
            clone_url,
            webhook_secret,
            access: ForgeAccess::default(),
            approve_forks: false,
            labels: Labels::default(),
            next_number: 1,
            created_at: Timestamp::default(),
            version: Fence::default(),
            docker: SinceFormat::default(),
            shares_actions: SinceFormat::default(),
            public_badges: SinceFormat::default(),
            checks: SinceFormat::default(),
            trust: SinceFormat::default(),
            first_name: SinceFormat::default(),
            reuses_setup: SinceFormat::default(),
            recorded_defaults: SinceFormat::default(),
            chosen_rootless_docker: SinceFormat::default(),
            poll_seconds: SinceFormat::default(),
            kept_release: SinceFormat::default(),
            retries_flaky: SinceFormat::default(),
            cancels_replaced: SinceFormat::default(),
            options: SinceFormat::default(),
        }
    }

    /// Returns the name that the repository's secrets are sealed for. It does not change with a rename.
    #[must_use]
    pub fn sealing_name(&self) -> &str {
        self.first_name.as_ref().unwrap_or(&self.name).as_str()
    }

    /// Returns all sealed values in the repository's record.
    pub fn sealed_mut(&mut self) -> impl Iterator<Item = &mut Sealed> {
        let clone = match &mut self.access.clone {
            CloneCredential::Nobody => None,
            CloneCredential::Token(sealed) | CloneCredential::Key(sealed) => Some(sealed),
        };
        let status = self.access.status.as_mut().map(|status| &mut status.token);
        [Some(&mut self.webhook_secret), clone, status].into_iter().flatten()
    }
}

/// What pull requests build, and which commit statuses the forge gets.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CheckSettings {
    /// If true, a pull request is built as merged into its base. Otherwise its head is built.
    pub builds_merge: bool,
    /// If true, the statuses of a merge queue are named like those of pull requests.
    pub shares_status_names: bool,
    /// If true, each job gets its own commit status in addition to the run's status.
    pub has_job_statuses: bool,
    /// If true, each commit also gets one status that covers all its workflows.
    pub has_combined_status: SinceFormat<5, bool>,
}

impl std::fmt::Debug for Repo {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Repo").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Records that the forge refused a repository's last commit status.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RefusedStatus {
    pub at: Timestamp,
    pub why: String,
}

//! Editions: the defaults that a repository or a cluster has, named after the release that introduced them
//! (docs/adr/0051).
//!
//! To change a default, add a [`NewDefault`] under the unreleased edition. Never change a released edition.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::{CheckSettings, Release, Repo, RepoName, TrustSettings};

/// The variant order is part of the stored format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Edition {
    /// The defaults of releases 0.1 and 0.2.
    V0_2,
    V0_3,
    V0_4,
    V0_5,
}

impl Edition {
    pub const ALL: [Self; 4] = [Self::V0_2, Self::V0_3, Self::V0_4, Self::V0_5];

    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::V0_2 => "0.2",
            Self::V0_3 => "0.3",
            Self::V0_4 => "0.4",
            Self::V0_5 => "0.5",
        }
    }

    /// Returns the newest edition that the nodes of a release know.
    #[must_use]
    pub fn newest_in(release: Release) -> Self {
        Self::ALL.into_iter().rfind(|edition| edition.release() <= release).unwrap_or(Self::V0_2)
    }

    /// Returns the release that has added the edition.
    #[must_use]
    pub fn release(self) -> Release {
        match self {
            Self::V0_2 => Release::SECOND,
            Self::V0_3 => Release::THIRD,
            Self::V0_4 => Release::FOURTH,
            Self::V0_5 => Release::FIFTH,
        }
    }

    #[must_use]
    pub fn has(self, default: NewDefault) -> bool {
        self >= default.since()
    }

    /// Returns the settings with which a repository of this edition begins.
    #[must_use]
    pub fn settings_of_new_repo(self, name: &RepoName) -> (CheckSettings, TrustSettings) {
        let mut checks = CheckSettings::default();
        let mut trust = TrustSettings::default();
        for default in NewDefault::ALL.into_iter().filter(|default| self.has(*default)) {
            default.set(Switches { name, shares_actions: false, checks: &mut checks, trust: &mut trust });
        }
        (checks, trust)
    }
}

impl fmt::Display for Edition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected one of the editions {}", Edition::ALL.map(Edition::as_str).join(", "))]
pub struct UnknownEdition;

impl FromStr for Edition {
    type Err = UnknownEdition;

    fn from_str(text: &str) -> Result<Self, UnknownEdition> {
        Self::ALL.into_iter().find(|edition| edition.as_str() == text.trim()).ok_or(UnknownEdition)
    }
}

/// A default that an edition has changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum NewDefault {
    BuildMerge,
    ShareStatusNames,
    SeparateVolumes,
    ListedSubmodules,
    ListedActionUsers,
    RunnerImage,
    RootlessDocker,
    SafeJobsGoOn,
    LostDeploymentsEnd,
    JobStatuses,
    TokensReadNoSecrets,
    KnownReviewers,
    NetworkInJobs,
    ForgeStateCounts,
    ForgeTokens,
    RunApiInJobs,
    ChainsStop,
    LongestPathFirst,
    CompilerCaches,
    PersonalMail,
    ForgeDeployments,
    OrdinaryRights,
    IdleMemory,
    OneFileSystem,
    ForgeAddress,
    RunnerNames,
    HiddenMirror,
    CommittedActions,
    OneMemoryLimit,
    DeploymentTools,
    DisabledIsNotRemoved,
    StatementsGoWithArtifacts,
    DefaultBranchDispatch,
    MissingLabelsExpire,
    BranchesLowerTrust,
    QuietJobTokens,
    StatusesOfRefs,
    OneStatusPerName,
    MachineInLog,
    ProxyFirst,
    TokenAliases,
    FairSize,
    TokenNames,
    PullRequestBranches,
    VolumeEviction,
    WarmContainers,
}

/// The settings of a repository that an edition sets.
struct Switches<'a> {
    name: &'a RepoName,
    shares_actions: bool,
    checks: &'a mut CheckSettings,
    trust: &'a mut TrustSettings,
}

impl NewDefault {
    pub const ALL: [Self; 46] = [
        Self::BuildMerge,
        Self::ShareStatusNames,
        Self::SeparateVolumes,
        Self::ListedSubmodules,
        Self::ListedActionUsers,
        Self::RunnerImage,
        Self::RootlessDocker,
        Self::SafeJobsGoOn,
        Self::LostDeploymentsEnd,
        Self::JobStatuses,
        Self::TokensReadNoSecrets,
        Self::KnownReviewers,
        Self::NetworkInJobs,
        Self::ForgeStateCounts,
        Self::ForgeTokens,
        Self::RunApiInJobs,
        Self::ChainsStop,
        Self::LongestPathFirst,
        Self::CompilerCaches,
        Self::PersonalMail,
        Self::ForgeDeployments,
        Self::OrdinaryRights,
        Self::IdleMemory,
        Self::OneFileSystem,
        Self::ForgeAddress,
        Self::RunnerNames,
        Self::HiddenMirror,
        Self::CommittedActions,
        Self::OneMemoryLimit,
        Self::DeploymentTools,
        Self::DisabledIsNotRemoved,
        Self::StatementsGoWithArtifacts,
        Self::DefaultBranchDispatch,
        Self::MissingLabelsExpire,
        Self::BranchesLowerTrust,
        Self::QuietJobTokens,
        Self::StatusesOfRefs,
        Self::OneStatusPerName,
        Self::MachineInLog,
        Self::ProxyFirst,
        Self::TokenAliases,
        Self::FairSize,
        Self::TokenNames,
        Self::PullRequestBranches,
        Self::VolumeEviction,
        Self::WarmContainers,
    ];

    #[must_use]
    pub fn since(self) -> Edition {
        match self {
            Self::BuildMerge
            | Self::ShareStatusNames
            | Self::SeparateVolumes
            | Self::ListedSubmodules
            | Self::ListedActionUsers
            | Self::DefaultBranchDispatch
            | Self::MissingLabelsExpire
            | Self::FairSize
            | Self::TokenNames
            | Self::PullRequestBranches
            | Self::VolumeEviction
            | Self::WarmContainers => Edition::V0_3,
            Self::RunnerImage
            | Self::RootlessDocker
            | Self::SafeJobsGoOn
            | Self::LostDeploymentsEnd
            | Self::JobStatuses
            | Self::TokensReadNoSecrets
            | Self::KnownReviewers
            | Self::NetworkInJobs
            | Self::ForgeStateCounts
            | Self::ForgeTokens
            | Self::RunApiInJobs
            | Self::ChainsStop
            | Self::LongestPathFirst
            | Self::CompilerCaches
            | Self::PersonalMail
            | Self::ForgeDeployments
            | Self::BranchesLowerTrust
            | Self::QuietJobTokens
            | Self::StatusesOfRefs
            | Self::OneStatusPerName
            | Self::MachineInLog
            | Self::ProxyFirst => Edition::V0_4,
            Self::OrdinaryRights
            | Self::IdleMemory
            | Self::OneFileSystem
            | Self::ForgeAddress
            | Self::RunnerNames
            | Self::HiddenMirror
            | Self::OneMemoryLimit
            | Self::DeploymentTools
            | Self::DisabledIsNotRemoved
            | Self::StatementsGoWithArtifacts
            | Self::CommittedActions
            | Self::TokenAliases => Edition::V0_5,
        }
    }

    /// Returns whether this release, one before 0.5, has given the default to all editions, so that its users may rely
    /// on it. `BranchesLowerTrust` and `OneStatusPerName` are left out, because they only took something away.
    pub fn is_imposed_by(self, release: Release) -> bool {
        let was_for_all = matches!(
            self,
            Self::DefaultBranchDispatch
                | Self::MissingLabelsExpire
                | Self::FairSize
                | Self::TokenNames
                | Self::PullRequestBranches
                | Self::VolumeEviction
                | Self::WarmContainers
                | Self::QuietJobTokens
                | Self::StatusesOfRefs
                | Self::MachineInLog
                | Self::ProxyFirst
        );
        was_for_all && (self.since().release()..Release::FIFTH).contains(&release)
    }

    /// Returns the name used in the API. Clients depend on these names.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::BuildMerge => "build_merge",
            Self::ShareStatusNames => "share_status_names",
            Self::SeparateVolumes => "separate_volumes",
            Self::ListedSubmodules => "listed_submodules",
            Self::ListedActionUsers => "listed_action_users",
            Self::RunnerImage => "runner_image",
            Self::RootlessDocker => "rootless_docker",
            Self::SafeJobsGoOn => "safe_jobs_go_on",
            Self::LostDeploymentsEnd => "lost_deployments_end",
            Self::JobStatuses => "job_statuses",
            Self::TokensReadNoSecrets => "tokens_read_no_secrets",
            Self::KnownReviewers => "known_reviewers",
            Self::NetworkInJobs => "network_in_jobs",
            Self::ForgeStateCounts => "forge_state_counts",
            Self::ForgeTokens => "forge_tokens",
            Self::RunApiInJobs => "run_api_in_jobs",
            Self::ChainsStop => "chains_stop",
            Self::LongestPathFirst => "longest_path_first",
            Self::CompilerCaches => "compiler_caches",
            Self::PersonalMail => "personal_mail",
            Self::ForgeDeployments => "forge_deployments",
            Self::OrdinaryRights => "ordinary_rights",
            Self::IdleMemory => "idle_memory",
            Self::OneFileSystem => "one_file_system",
            Self::ForgeAddress => "forge_address",
            Self::RunnerNames => "runner_names",
            Self::HiddenMirror => "hidden_mirror",
            Self::CommittedActions => "committed_actions",
            Self::OneMemoryLimit => "one_memory_limit",
            Self::DeploymentTools => "deployment_tools",
            Self::DisabledIsNotRemoved => "disabled_is_not_removed",
            Self::StatementsGoWithArtifacts => "statements_go_with_artifacts",
            Self::DefaultBranchDispatch => "default_branch_dispatch",
            Self::MissingLabelsExpire => "missing_labels_expire",
            Self::BranchesLowerTrust => "branches_lower_trust",
            Self::QuietJobTokens => "quiet_job_tokens",
            Self::StatusesOfRefs => "statuses_of_refs",
            Self::OneStatusPerName => "one_status_per_name",
            Self::MachineInLog => "machine_in_log",
            Self::ProxyFirst => "proxy_first",
            Self::TokenAliases => "token_aliases",
            Self::FairSize => "fair_size",
            Self::TokenNames => "token_names",
            Self::PullRequestBranches => "pull_request_branches",
            Self::VolumeEviction => "volume_eviction",
            Self::WarmContainers => "warm_containers",
        }
    }

    /// Stores the default, if it has a setting of its own. The readers of the others ask the edition.
    fn set(self, Switches { name, shares_actions, checks, trust }: Switches<'_>) {
        match self {
            Self::BuildMerge => checks.builds_merge = true,
            Self::ShareStatusNames => checks.shares_status_names = true,
            Self::SeparateVolumes => trust.separates_volumes = true,
            Self::JobStatuses => checks.has_job_statuses = true,
            Self::ListedSubmodules => drop(trust.submodules.get_or_insert_default()),
            Self::ListedActionUsers if shares_actions => trust.share_actions_with_owner(name),
            Self::ListedActionUsers
            | Self::RunnerImage
            | Self::RootlessDocker
            | Self::SafeJobsGoOn
            | Self::LostDeploymentsEnd
            | Self::TokensReadNoSecrets
            | Self::KnownReviewers
            | Self::NetworkInJobs
            | Self::ForgeStateCounts
            | Self::ForgeTokens
            | Self::RunApiInJobs
            | Self::ChainsStop
            | Self::LongestPathFirst
            | Self::CompilerCaches
            | Self::PersonalMail
            | Self::ForgeDeployments
            | Self::OrdinaryRights
            | Self::IdleMemory
            | Self::OneFileSystem
            | Self::ForgeAddress
            | Self::RunnerNames
            | Self::HiddenMirror
            | Self::OneMemoryLimit
            | Self::DeploymentTools
            | Self::DisabledIsNotRemoved
            | Self::StatementsGoWithArtifacts
            | Self::CommittedActions
            | Self::DefaultBranchDispatch
            | Self::MissingLabelsExpire
            | Self::BranchesLowerTrust
            | Self::QuietJobTokens
            | Self::StatusesOfRefs
            | Self::OneStatusPerName
            | Self::MachineInLog
            | Self::ProxyFirst
            | Self::TokenAliases
            | Self::FairSize
            | Self::TokenNames
            | Self::PullRequestBranches
            | Self::VolumeEviction
            | Self::WarmContainers => {}
        }
    }

    fn is_in_effect(self, repo: &Repo) -> bool {
        match self {
            Self::BuildMerge => repo.checks.builds_merge,
            Self::ShareStatusNames => repo.checks.shares_status_names,
            Self::SeparateVolumes => repo.trust.separates_volumes,
            Self::ListedSubmodules => repo.trust.submodules.is_some(),
            Self::ListedActionUsers => repo.trust.action_users.is_some(),
            Self::RunnerImage
            | Self::SafeJobsGoOn
            | Self::LostDeploymentsEnd
            | Self::TokensReadNoSecrets
            | Self::KnownReviewers
            | Self::NetworkInJobs
            | Self::ForgeStateCounts
            | Self::ForgeTokens
            | Self::RunApiInJobs
            | Self::ChainsStop
            | Self::LongestPathFirst
            | Self::CompilerCaches
            | Self::PersonalMail
            | Self::ForgeDeployments
            | Self::OrdinaryRights
            | Self::IdleMemory
            | Self::OneFileSystem
            | Self::ForgeAddress
            | Self::RunnerNames
            | Self::HiddenMirror
            | Self::OneMemoryLimit
            | Self::DeploymentTools
            | Self::DisabledIsNotRemoved
            | Self::StatementsGoWithArtifacts
            | Self::CommittedActions
            | Self::DefaultBranchDispatch
            | Self::MissingLabelsExpire
            | Self::BranchesLowerTrust
            | Self::QuietJobTokens
            | Self::StatusesOfRefs
            | Self::OneStatusPerName
            | Self::MachineInLog
            | Self::ProxyFirst
            | Self::TokenAliases
            | Self::FairSize
            | Self::TokenNames
            | Self::PullRequestBranches
            | Self::VolumeEviction
            | Self::WarmContainers => repo.has(self),
            Self::JobStatuses => repo.checks.has_job_statuses,
            Self::RootlessDocker => !*repo.docker && repo.rootless_docker() != crate::RootlessDocker::Off,
        }
    }
}

impl Repo {
    #[must_use]
    pub fn edition(&self) -> Edition {
        // Releases before 0.4 recorded no edition. Only a repository of 0.2 or earlier can lack a list of submodules.
        let unrecorded = if self.trust.submodules.is_some() { Edition::V0_3 } else { Edition::V0_2 };
        self.recorded_edition.unwrap_or(unrecorded)
    }

    /// Callers use [`JobView::has_default`], which also knows about an unfinished upgrade.
    pub fn has(&self, default: NewDefault) -> bool {
        self.edition().has(default) || self.kept_release.is_some_and(|release| default.is_imposed_by(release))
    }

    /// Returns the repository in another edition. It gets the defaults of every edition after its own. Going back
    /// keeps the stored settings, because they may be protections.
    #[must_use]
    pub fn in_edition(&self, edition: Edition) -> Self {
        let mut repo = Self { recorded_edition: Some(edition).into(), ..self.clone() };
        // Whoever chooses an older edition gets exactly its defaults.
        repo.kept_release = self.kept_release.filter(|kept| *kept <= edition.release()).into();
        let is_new = |default: &NewDefault| edition.has(*default) && !self.edition().has(*default);
        for default in NewDefault::ALL.into_iter().filter(is_new) {
            default.set(Switches {
                name: &self.name,
                shares_actions: *self.shares_actions,
                checks: &mut repo.checks,
                trust: &mut repo.trust,
            });
        }
        repo
    }

    /// Returns the defaults that another edition would turn on (true) or off (false).
    #[must_use]
    pub fn changes_in_edition(&self, edition: Edition) -> Vec<(NewDefault, bool)> {
        let after = self.in_edition(edition);
        let all = NewDefault::ALL.into_iter().map(|default| (default, default.is_in_effect(&after)));
        all.filter(|(default, is_on)| default.is_in_effect(self) != *is_on).collect()
    }
}

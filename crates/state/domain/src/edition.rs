//! Editions: the defaults that a repository or a cluster has, named after the release that introduced them
//! (docs/adr/0051).
//!
//! To change a default, add a [`NewDefault`] under the unreleased edition. Never change a released edition.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::{Capability, CheckSettings, Release, Repo, RepoName, TrustSettings};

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
    pub fn settings_of_new_repo(self, name: &RepoName) -> EditionSettings {
        let mut settings = EditionSettings::default();
        for default in NewDefault::ALL.into_iter().filter(|default| self.has(*default)) {
            default.set(&mut settings, name, false);
        }
        settings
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

/// Which repositories got a default from the release that added it.
#[derive(PartialEq)]
enum Rollout {
    ByEdition,
    /// Releases before 0.5 gave it to all editions, so their users may rely on it.
    Imposed,
}

macro_rules! new_defaults {
    ($($name:ident: $text:literal, $edition:ident, $rollout:ident;)*) => {
        /// A default that an edition has changed.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum NewDefault {
            $($name,)*
        }

        impl NewDefault {
            pub const ALL: [Self; [$($text),*].len()] = [$(Self::$name),*];

            /// Returns the name used in the API. Clients depend on these names.
            #[must_use]
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$name => $text,)* }
            }

            #[must_use]
            pub fn since(self) -> Edition {
                match self { $(Self::$name => Edition::$edition,)* }
            }

            fn rollout(self) -> Rollout {
                match self { $(Self::$name => Rollout::$rollout,)* }
            }
        }
    };
}

// A default with a setting of its own also needs an arm in `set` and in `is_in_effect`.
// `BranchesLowerTrust` and `OneStatusPerName` do not count as imposed, because they only took something away.
new_defaults! {
    BuildMerge: "build_merge", V0_3, ByEdition;
    ShareStatusNames: "share_status_names", V0_3, ByEdition;
    SeparateVolumes: "separate_volumes", V0_3, ByEdition;
    ListedSubmodules: "listed_submodules", V0_3, ByEdition;
    ListedActionUsers: "listed_action_users", V0_3, ByEdition;
    RunnerImage: "runner_image", V0_4, ByEdition;
    RootlessDocker: "rootless_docker", V0_4, ByEdition;
    SafeJobsGoOn: "safe_jobs_go_on", V0_4, ByEdition;
    LostDeploymentsEnd: "lost_deployments_end", V0_4, ByEdition;
    JobStatuses: "job_statuses", V0_4, ByEdition;
    TokensReadNoSecrets: "tokens_read_no_secrets", V0_4, ByEdition;
    KnownReviewers: "known_reviewers", V0_4, ByEdition;
    NetworkInJobs: "network_in_jobs", V0_4, ByEdition;
    ForgeStateCounts: "forge_state_counts", V0_4, ByEdition;
    ForgeTokens: "forge_tokens", V0_4, ByEdition;
    RunApiInJobs: "run_api_in_jobs", V0_4, ByEdition;
    ChainsStop: "chains_stop", V0_4, ByEdition;
    LongestPathFirst: "longest_path_first", V0_4, ByEdition;
    CompilerCaches: "compiler_caches", V0_4, ByEdition;
    PersonalMail: "personal_mail", V0_4, ByEdition;
    ForgeDeployments: "forge_deployments", V0_4, ByEdition;
    OrdinaryRights: "ordinary_rights", V0_5, ByEdition;
    IdleMemory: "idle_memory", V0_5, ByEdition;
    SlotsFollowMachine: "slots_follow_machine", V0_5, ByEdition;
    BuilderLayers: "builder_layers", V0_5, ByEdition;
    OneFileSystem: "one_file_system", V0_5, ByEdition;
    ForgeAddress: "forge_address", V0_5, ByEdition;
    RunnerNames: "runner_names", V0_5, ByEdition;
    HiddenMirror: "hidden_mirror", V0_5, ByEdition;
    ReadsNeedPermissions: "reads_need_permissions", V0_5, ByEdition;
    CommittedActions: "committed_actions", V0_5, ByEdition;
    OneMemoryLimit: "one_memory_limit", V0_5, ByEdition;
    KeptDirectories: "kept_directories", V0_5, ByEdition;
    SlowShortcutsDrop: "slow_shortcuts_drop", V0_5, ByEdition;
    DeploymentTools: "deployment_tools", V0_5, ByEdition;
    ManyTagsWait: "many_tags_wait", V0_5, ByEdition;
    OneBuildPerPush: "one_build_per_push", V0_5, ByEdition;
    QuietReturningRefs: "quiet_returning_refs", V0_5, ByEdition;
    FiltersSeeSkippedPushes: "filters_see_skipped_pushes", V0_5, ByEdition;
    StrictNewestArtifact: "strict_newest_artifact", V0_5, ByEdition;
    MailToMaintainers: "mail_to_maintainers", V0_5, ByEdition;
    DisabledIsNotRemoved: "disabled_is_not_removed", V0_5, ByEdition;
    StatementsGoWithArtifacts: "statements_go_with_artifacts", V0_5, ByEdition;
    CombinedStatus: "combined_status", V0_5, ByEdition;
    EarlyFailure: "early_failure", V0_5, ByEdition;
    CurrentWorkFirst: "current_work_first", V0_5, ByEdition;
    DefaultBranchDispatch: "default_branch_dispatch", V0_3, Imposed;
    MissingLabelsExpire: "missing_labels_expire", V0_3, Imposed;
    BranchesLowerTrust: "branches_lower_trust", V0_4, ByEdition;
    QuietJobTokens: "quiet_job_tokens", V0_4, Imposed;
    StatusesOfRefs: "statuses_of_refs", V0_4, Imposed;
    OneStatusPerName: "one_status_per_name", V0_4, ByEdition;
    MachineInLog: "machine_in_log", V0_4, Imposed;
    ProxyFirst: "proxy_first", V0_4, Imposed;
    TokenAliases: "token_aliases", V0_5, ByEdition;
    WarmFirstPushes: "warm_first_pushes", V0_5, ByEdition;
    FairSize: "fair_size", V0_3, Imposed;
    TokenNames: "token_names", V0_3, Imposed;
    PullRequestBranches: "pull_request_branches", V0_3, Imposed;
    VolumeEviction: "volume_eviction", V0_3, Imposed;
    WarmContainers: "warm_containers", V0_3, Imposed;
    ReuseSetup: "reuse_setup", V0_5, ByEdition;
    DetailedMessages: "detailed_messages", V0_5, ByEdition;
    WideSearch: "wide_search", V0_5, ByEdition;
    OutsidersStayPublic: "outsiders_stay_public", V0_5, ByEdition;
}

/// The settings of a repository that an edition sets.
#[derive(Debug, Default)]
pub struct EditionSettings {
    pub checks: CheckSettings,
    pub trust: TrustSettings,
    pub reuses_setup: bool,
}

impl NewDefault {
    /// Returns whether this release gives the default to all editions.
    #[must_use]
    pub fn is_imposed_by(self, release: Release) -> bool {
        self.rollout() == Rollout::Imposed
            && self.since().release() <= release
            && !release.has(Capability::StrictEditions)
    }

    /// Stores the default, if it has a setting of its own. The readers of the others ask the edition.
    fn set(self, settings: &mut EditionSettings, name: &RepoName, shares_actions: bool) {
        let EditionSettings { checks, trust, reuses_setup } = settings;
        match self {
            Self::BuildMerge => checks.builds_merge = true,
            Self::ShareStatusNames => checks.shares_status_names = true,
            Self::SeparateVolumes => trust.separates_volumes = true,
            Self::JobStatuses => checks.has_job_statuses = true,
            Self::CombinedStatus => *checks.has_combined_status = true,
            Self::ReuseSetup => *reuses_setup = true,
            Self::ListedSubmodules => drop(trust.submodules.get_or_insert_default()),
            Self::ListedActionUsers if shares_actions => trust.share_actions_with_owner(name),
            _ => {}
        }
    }

    fn is_in_effect(self, repo: &Repo) -> bool {
        match self {
            Self::BuildMerge => repo.checks.builds_merge,
            Self::ShareStatusNames => repo.checks.shares_status_names,
            Self::SeparateVolumes => repo.trust.separates_volumes,
            Self::ListedSubmodules => repo.trust.submodules.is_some(),
            Self::ListedActionUsers => repo.trust.action_users.is_some(),
            Self::JobStatuses => repo.checks.has_job_statuses,
            Self::CombinedStatus => *repo.checks.has_combined_status,
            Self::ReuseSetup => *repo.reuses_setup,
            Self::RootlessDocker => !*repo.docker && repo.rootless_docker() != crate::RootlessDocker::Off,
            _ => repo.has(self),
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

    /// Callers use `JobView::has_default`, which also knows about an unfinished upgrade.
    pub fn has(&self, default: NewDefault) -> bool {
        self.edition().has(default) || self.kept_release.is_some_and(|release| default.is_imposed_by(release))
    }

    /// Returns the repository in another edition. It gets the defaults of every edition after its own. Going back
    /// keeps the stored settings, because they may be protections.
    #[must_use]
    pub fn in_edition(&self, edition: Edition) -> Self {
        let mut settings = EditionSettings {
            checks: *self.checks,
            trust: (*self.trust).clone(),
            reuses_setup: *self.reuses_setup,
        };
        let is_new = |default: &NewDefault| edition.has(*default) && !self.edition().has(*default);
        for default in NewDefault::ALL.into_iter().filter(is_new) {
            default.set(&mut settings, &self.name, *self.shares_actions);
        }
        Self {
            recorded_edition: Some(edition).into(),
            // Whoever chooses an older edition gets exactly its defaults.
            kept_release: self.kept_release.filter(|kept| *kept <= edition.release()).into(),
            checks: settings.checks.into(),
            trust: settings.trust.into(),
            reuses_setup: settings.reuses_setup.into(),
            ..self.clone()
        }
    }

    /// Returns the defaults that another edition would turn on (true) or off (false).
    #[must_use]
    pub fn changes_in_edition(&self, edition: Edition) -> Vec<(NewDefault, bool)> {
        let after = self.in_edition(edition);
        let all = NewDefault::ALL.into_iter().map(|default| (default, default.is_in_effect(&after)));
        all.filter(|(default, is_on)| default.is_in_effect(self) != *is_on).collect()
    }
}

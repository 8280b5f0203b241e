//! Decides how far a run is trusted, and what runs of each level may use (docs/operations/security.md).
//!
//! No other module may base a decision on `Event::from_fork`.

use serde::{Deserialize, Serialize};

use crate::planted_bugs::{Rule, is_lifted};
use crate::replay::OldRule;
use crate::{
    AllowListError, Event, EventKind, PullRequest, Repo, RepoName, Shadow, SinceFormat, VolumeScope,
    branches, limits, names,
};

/// How far a run is trusted, judged by who could have chosen its code or input. Ordered from least to most
/// trusted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum TrustLevel {
    /// The commits come from someone without push access, or Dependabot started the run.
    Fork,
    /// The repository's own code, started by an event that people without push access can cause.
    OutsideEvent,
    /// Code that anyone with push access could have written.
    Branch,
    /// Code on the default branch, or on another ref that the repository lists as protected.
    ProtectedRef,
}

macro_rules! resources {
    ($($resource:ident: $name:literal from $level:ident,)*) => {
        /// A resource that only runs with a high enough trust level may use.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Resource {
            $($resource,)*
        }

        impl Resource {
            pub const ALL: &[Self] = &[$(Self::$resource,)*];

            /// Returns the resource's name as listed in docs/operations/security.md.
            #[must_use]
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$resource => $name,)*
                }
            }

            #[must_use]
            pub const fn lowest_level(self) -> TrustLevel {
                match self {
                    $(Self::$resource => TrustLevel::$level,)*
                }
            }
        }
    };
}

resources! {
    Secrets: "secrets" from OutsideEvent,
    WritingToken: "a token that writes" from OutsideEvent,
    IdentityTokens: "identity tokens" from OutsideEvent,
    Submodules: "private submodules" from OutsideEvent,
    SharedActions: "private actions" from OutsideEvent,
    OtherArtifacts: "artifacts of other runs" from OutsideEvent,
    Devices: "devices" from OutsideEvent,
    CacheWrites: "saving caches" from Branch,
    NamedVolumes: "named volumes" from Branch,
    Engine: "a Docker engine" from Branch,
    OrdinaryRights: "Docker's ordinary rights" from Branch,
    // A stranger's code could hold memory that the node cannot measure, or take it faster than the node reacts.
    IdleMemory: "idle memory" from Branch,
    ToolCopies: "private copies of installed tools" from Branch,
    InstalledTools: "installed tools" from ProtectedRef,
}

/// The sender of Dependabot's events. No person can have this name.
pub const DEPENDABOT: &str = "dependabot[bot]";

impl TrustLevel {
    pub const ALL: [Self; 4] = [Self::Fork, Self::OutsideEvent, Self::Branch, Self::ProtectedRef];

    /// Determines the trust level of an event's runs. `is_protected` must be true only if the ref being built
    /// is protected and contains the commit. `cause` is the level of the triggering run of a `workflow_run`
    /// event, if known.
    #[must_use]
    pub fn decide(event: &Event, is_protected: bool, cause: Option<Self>) -> Self {
        let of_ref = if is_protected { Self::ProtectedRef } else { Self::Branch };
        if event.from_fork {
            Self::Fork
        } else if event.is_trial() {
            Self::Branch
        } else if event.kind == EventKind::WorkflowRun {
            // A `workflow_run` run usually consumes the triggering run's output, so it inherits that level.
            cause.map_or(Self::OutsideEvent, |cause| cause.clamp(Self::OutsideEvent, of_ref))
        } else if event.sender == DEPENDABOT && !event.kind.builds_default_branch() {
            Self::Fork
        } else if event.kind.can_come_from_outsiders() {
            Self::OutsideEvent
        } else if event.kind.builds_pull_request() {
            // A merged pull request builds its base, but the workflow may still check out the head branch.
            Self::Branch
        } else {
            of_ref
        }
    }

    #[must_use]
    pub fn allows(self, resource: Resource) -> bool {
        self >= resource.lowest_level()
    }

    /// Returns whether a run of this level may restore a cache saved at the level `writer`. Runs of outside
    /// events get the default branch's secrets, so they must not restore caches from ordinary branches.
    #[must_use]
    pub fn restores_from(self, writer: Self) -> bool {
        self == Self::Fork || writer == self || writer == Self::ProtectedRef
    }

    /// Returns the name used in the API. Clients depend on these names.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Fork => "fork",
            Self::OutsideEvent => "outside_event",
            Self::Branch => "branch",
            Self::ProtectedRef => "protected_ref",
        }
    }
}

impl std::fmt::Display for TrustLevel {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.as_str().replace('_', " "))
    }
}

/// Facts about an event that the expansion has checked against the git server and the cluster state.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct VerifiedFacts {
    pub level: TrustLevel,
    /// Whether the ref being built is protected. Can also be true at the level `OutsideEvent`.
    pub is_protected: bool,
    /// Full ref of the default branch.
    pub default_ref: String,
    /// The head commit of the pull request that the event concerns, if any. Set only for events that build
    /// the default branch.
    pub pull_request_head: String,
    /// The pull request whose commits the event builds.
    pub pull_request: Option<PullRequest>,
    /// Whether that pull request cannot be merged into its base.
    pub has_conflict: SinceFormat<4, bool>,
    /// The forge's id of the sender, which stays when they change their name. Empty if the webhook has none.
    pub sender_id: SinceFormat<4, String>,
    /// How many runs in a row may have started each other before this event. See `ClusterState::chain_length`.
    pub chain_length: SinceFormat<4, u8>,
    /// The state machine sets it when it creates the runs.
    pub shadow: SinceFormat<4, Option<Shadow>>,
    /// The commit that the workflow files were read at. For a fork's pull request, it is one of the base branch.
    pub workflow_commit: SinceFormat<5, String>,
    /// Whether all files of an action named with `$/` come from the commit. False only in runs from before release 0.7.
    pub has_committed_actions: SinceFormat<5, bool>,
    /// Whether `secrets.GITEA_TOKEN` and similar names hold the job's token. Only nodes of 0.6 read it.
    pub has_token_aliases: SinceFormat<5, bool>,
    /// Whether the repository was private then, both here and in its forge. None if that was not known.
    pub is_private: SinceFormat<5, Option<bool>>,
    /// Where the commit has left its base branch. Empty on that branch, and for a merge. Read it with [`Event::base_commit`].
    pub base_commit: SinceFormat<5, String>,
    /// Set if an option of the repository holds the runs. Read it with [`Event::approval_cause`].
    pub hold: SinceFormat<6, Option<crate::ApprovalCause>>,
}

impl VerifiedFacts {
    /// Returns the facts of an event of which nothing could be checked.
    pub fn none() -> Self {
        Self {
            level: TrustLevel::Fork,
            is_protected: false,
            default_ref: String::new(),
            pull_request_head: String::new(),
            pull_request: None,
            has_conflict: false.into(),
            sender_id: String::new().into(),
            chain_length: 0.into(),
            workflow_commit: Default::default(),
            has_committed_actions: Default::default(),
            has_token_aliases: Default::default(),
            is_private: Default::default(),
            base_commit: Default::default(),
            hold: None.into(),
            shadow: None.into(),
        }
    }
}

impl EventKind {
    /// Returns whether someone without push access can cause this kind of event. Among events that build the
    /// default branch, these are the kinds to which GitHub gives read-only caches.
    #[must_use]
    pub fn can_come_from_outsiders(self) -> bool {
        match self {
            Self::PullRequestReview | Self::PullRequestReviewComment => true,
            Self::Schedule
            | Self::RepositoryDispatch
            | Self::Delete
            | Self::RegistryPackage
            | Self::PageBuild
            | Self::WorkflowRun => false,
            other => other.builds_default_branch(),
        }
    }
}

impl Event {
    /// Returns the trust level of the event's runs. Events from before release 0.3 have no stored level, and
    /// never count as protected.
    #[must_use]
    pub fn trust(&self) -> TrustLevel {
        let unstored = || TrustLevel::decide(self, false, Some(TrustLevel::Branch));
        self.verified.as_ref().map_or_else(unstored, |verified| verified.level)
    }

    /// Returns the level that code must have to be trusted with all that the event's runs can get. That is more than their
    /// own level if they get the secrets of a protected ref.
    #[must_use]
    pub fn privilege(&self) -> TrustLevel {
        match self.trust() {
            TrustLevel::Fork => TrustLevel::Fork,
            _ if self.kind == EventKind::AdHoc || self.is_trial() => TrustLevel::Branch,
            _ if self.verified.as_ref().is_none_or(|verified| verified.is_protected) => {
                TrustLevel::ProtectedRef
            }
            _ => TrustLevel::Branch,
        }
    }

    pub fn has_conflict(&self) -> bool {
        self.verified.as_ref().is_some_and(|verified| *verified.has_conflict)
    }

    /// Returns whether the event builds the commit with which its pull request was merged.
    #[must_use]
    pub fn builds_merged_pull_request(&self) -> bool {
        self.merge.as_ref().is_some_and(|merge| merge.git_ref == self.base_ref)
    }

    #[must_use]
    pub fn may_use(&self, resource: Resource) -> bool {
        let is_withheld = self.trial.as_ref().is_some_and(|trial| match resource {
            Resource::Secrets | Resource::WritingToken => !trial.has_secrets,
            Resource::CacheWrites | Resource::NamedVolumes | Resource::IdentityTokens => true,
            _ => false,
        });
        let is_kept_from_shadow = self.shadow().is_some_and(|shadow| match resource {
            Resource::Secrets => !shadow.has_secrets,
            Resource::WritingToken | Resource::IdentityTokens => true,
            _ => false,
        });
        // Its purpose keeps secrets from a warm-up.
        let is_kept_from_warm_up = self.warm_up.is_some()
            && matches!(
                resource,
                Resource::WritingToken
                    | Resource::IdentityTokens
                    | Resource::OtherArtifacts
                    | Resource::NamedVolumes
            );
        !is_withheld && !is_kept_from_shadow && !is_kept_from_warm_up && self.reach().allows(resource)
    }

    /// Returns the level that decides what the event's jobs can fetch. A warm-up for forks builds trusted code on trusted
    /// machines, but reaches no more than a fork.
    #[must_use]
    pub fn reach(&self) -> TrustLevel {
        if self.is_warm_up_for_forks() { TrustLevel::Fork } else { self.trust() }
    }

    fn may_use_stored_credentials(&self) -> bool {
        !self.from_fork && !self.is_warm_up_for_forks()
    }

    /// Returns whether the event's runs build or follow commits that nobody with push access has seen.
    /// Dependabot counts as having push access.
    #[must_use]
    pub fn needs_approval(&self) -> bool {
        self.from_fork && !*self.is_from_member
    }

    /// Returns whether the event builds a pull request from a fork. Its workflow files are then read from the
    /// base, so that outsiders cannot choose what runs.
    #[must_use]
    pub fn has_foreign_head(&self) -> bool {
        self.from_fork && self.kind.builds_pull_request()
    }

    /// Returns whether the event's runs can read variables. As on GitHub, a fork's pull request cannot.
    #[must_use]
    pub fn gets_variables(&self) -> bool {
        !self.has_foreign_head()
    }

    pub fn concerns_pull_request(&self) -> bool {
        self.kind.builds_pull_request() || self.kind == EventKind::PullRequestTarget || self.from_fork
    }

    /// Returns whether the results of the event's runs say something about its commit. Those of trials, warm-ups and
    /// runs in shadow do not.
    #[must_use]
    pub fn is_real(&self) -> bool {
        !self.is_trial()
            && self.warm_up.is_none()
            && (self.shadow().is_none() || is_lifted(Rule::ShadowCountsForNothing))
    }

    /// Returns whether the event's jobs may see a run of the event `other`, and take its artifacts.
    #[must_use]
    pub fn may_read_run(&self, other: &Self) -> bool {
        (other.shadow().is_none() || self.shadow().is_some())
            && (other.warm_up.is_none() || self.warm_up.is_some())
    }

    /// Returns whether the event's runs count towards the status of its ref. Pull requests and outside events
    /// do not, so that outsiders cannot change a badge.
    #[must_use]
    pub fn counts_for_ref(&self) -> bool {
        !self.concerns_pull_request() && self.is_real() && self.trust() != TrustLevel::OutsideEvent
    }

    /// Such runs have the default branch's ref, but may use the files of any branch.
    #[must_use]
    pub fn follows_unprotected_branch(&self) -> bool {
        self.kind == EventKind::WorkflowRun && self.trust() == TrustLevel::Branch
    }

    /// Returns the commit on which the runs' statuses are posted, or an empty string if there is none.
    #[must_use]
    pub fn status_commit(&self) -> &str {
        match &*self.verified {
            _ if self.is_trial() || self.warm_up.is_some() => "",
            Some(verified) if self.kind.builds_default_branch() && verified.level < TrustLevel::Branch => {
                &verified.pull_request_head
            }
            _ => &self.commit,
        }
    }

    /// Returns whether the ref that is built matches one of these patterns. An empty list matches every
    /// event.
    #[must_use]
    pub fn matches_refs(&self, refs: &[String]) -> bool {
        // A trial's commit is not on its ref. Before release 0.3, the refs of the other events were not verified.
        let is_claimed = self.is_trial()
            || self.verified.is_none()
                && matches!(
                    self.kind,
                    EventKind::Create | EventKind::Deployment | EventKind::DeploymentStatus
                );
        refs.is_empty() || !is_claimed && branches::include(refs, self.ref_and_commit().0)
    }
}

/// The prefixes that a run's ref can have. Only the first two, branches and tags, can be protected.
const NAMESPACES: [&str; 5] =
    ["refs/heads/", "refs/tags/", "refs/pull/", "refs/merge-requests/", "refs/pull-requests/"];

/// Returns the number in a pull request's own ref.
#[must_use]
pub fn pull_request_in_ref(git_ref: &str) -> Option<u64> {
    let rest = NAMESPACES[2..].iter().find_map(|start| git_ref.strip_prefix(start))?;
    rest.split('/').next()?.parse().ok().filter(|number| *number > 0)
}

fn is_branch_or_tag(git_ref: &str) -> bool {
    NAMESPACES[..2].iter().any(|start| git_ref.starts_with(start))
}

/// Formats patterns for a message, with `refs/heads/` spelled out so that `v*` is not mistaken for tags.
#[must_use]
pub fn full_refs(patterns: &[String]) -> String {
    let full = |pattern: &String| {
        let (not, name) = pattern.strip_prefix('!').map_or(("", pattern.as_str()), |name| ("!", name));
        format!("{not}{}{name}", if name.starts_with("refs/") { "" } else { "refs/heads/" })
    };
    Vec::from_iter(patterns.iter().map(full)).join(", ")
}

/// Validates an allow-list of branch names, full refs and patterns.
pub fn check_refs(patterns: &[String]) -> Result<(), AllowListError> {
    limits::check_list(patterns)?;
    for pattern in patterns {
        branches::check(pattern)?;
        let name = pattern.trim_start_matches('!');
        let is_known = !name.starts_with("refs/") || NAMESPACES.iter().any(|known| name.starts_with(known));
        if !is_known || name.ends_with('/') {
            return Err(AllowListError::MatchesNoRef { pattern: pattern.clone() });
        }
    }
    match patterns.first().filter(|first| first.starts_with('!')) {
        Some(first) => Err(AllowListError::BeginsWithExclusion { pattern: first.clone() }),
        None => Ok(()),
    }
}

/// Whom a repository trusts, and what its runs may access. The defaults match the behaviour before release
/// 0.3.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TrustSettings {
    /// Patterns of the branches and tags that are protected in addition to the default branch.
    pub protected_refs: Vec<String>,
    /// Repository paths on the git server that may be fetched with the stored credentials. An entry may be a
    /// prefix followed by `*`. None allows all paths.
    pub submodules: Option<Vec<String>>,
    /// Name patterns of the repositories that may use this repository's shared actions. None allows all.
    pub action_users: Option<Vec<String>>,
    /// If false, all runs share the same named volumes, except runs from forks.
    pub separates_volumes: bool,
    /// The forge's ids for the repository and its owner. Stored here because ids in webhooks cannot be
    /// trusted.
    pub forge_id: Option<u64>,
    pub forge_owner_id: Option<u64>,
    pub forbids_shells: SinceFormat<4, bool>,
    pub forbids_trials: SinceFormat<4, bool>,
    /// The names of the branches that the forge protects. They count while `protected_refs` is empty.
    pub forge_protected_branches: SinceFormat<4, Vec<String>>,
}

impl TrustSettings {
    /// Validates the settings. The error holds the name of the invalid field and the reason.
    pub fn check(&self) -> Result<(), (&'static str, AllowListError)> {
        let names = |list: &Option<Vec<String>>| names::check_patterns(list.as_deref().unwrap_or_default());
        check_refs(&self.protected_refs).map_err(|why| ("protected_refs", why))?;
        if let Some(wrong) =
            self.protected_refs.iter().find(|one| one.starts_with("refs/") && !is_branch_or_tag(one))
        {
            return Err(("protected_refs", AllowListError::NotBranchOrTag { pattern: wrong.clone() }));
        }
        names(&self.submodules).map_err(|why| ("submodules", why))?;
        names(&self.action_users).map_err(|why| ("shares_actions_with", why))
    }
}

impl Repo {
    /// Returns whether a full ref is protected.
    #[must_use]
    pub fn protects(&self, git_ref: &str, default_ref: &str) -> bool {
        let is_listed = match &self.trust.protected_refs[..] {
            [] => self
                .forge_protected_branches()
                .iter()
                .any(|name| git_ref.strip_prefix("refs/heads/") == Some(name)),
            listed => branches::include(listed, git_ref),
        };
        is_branch_or_tag(git_ref) && (git_ref == default_ref || is_listed)
    }

    /// Returns the branches that are protected here because the forge protects them.
    #[must_use]
    pub fn forge_protected_branches(&self) -> &[String] {
        let follows =
            self.trust.protected_refs.is_empty() && !self.preset().follows(OldRule::IgnoredForgeState);
        if follows { &self.trust.forge_protected_branches } else { &[] }
    }

    #[must_use]
    pub fn volume_scope(&self, event: &Event) -> VolumeScope {
        if !self.trust.separates_volumes && !event.from_fork && !event.is_trial() && event.warm_up.is_none() {
            VolumeScope::Branches
        } else if !event.may_use(Resource::NamedVolumes) {
            VolumeScope::Job
        } else if event.trust() == TrustLevel::ProtectedRef {
            VolumeScope::ProtectedRefs
        } else if event.verified.as_ref().is_some_and(|verified| verified.is_protected) {
            // This run gets the protected ref's environments and secrets, so it must not execute files that a
            // branch's run left in a volume.
            VolumeScope::Job
        } else {
            VolumeScope::Branches
        }
    }

    /// Returns patterns of the repositories from which a run may fetch submodules and LFS files with the
    /// stored credentials. `own` is this repository's path on its git server.
    #[must_use]
    pub fn credential_scope(&self, event: &Event, own: &str) -> Vec<String> {
        match &self.trust.submodules {
            _ if !event.may_use_stored_credentials() => Vec::new(),
            None => vec![names::ANY.to_owned()],
            Some(listed) => {
                let listed = listed.iter().filter(|_| event.may_use(Resource::Submodules));
                listed.cloned().chain([own.to_owned()]).collect()
            }
        }
    }

    /// Returns whether a run of the repository `user` may fetch this repository's actions with its stored
    /// credentials.
    #[must_use]
    pub fn shares_actions_with(&self, user: &RepoName, event: &Event) -> bool {
        let is_listed = |users: &[String]| users.iter().any(|one| names::matches(one, user.as_str()));
        *self.shares_actions
            && match &self.trust.action_users {
                None => event.may_use_stored_credentials(),
                Some(users) => {
                    event.may_use(Resource::SharedActions) && (*user == self.name || is_listed(users))
                }
            }
    }
}

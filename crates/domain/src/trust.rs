//! Decides how far a run is trusted, and what runs of each level may use (docs/operations/security.md).
//!
//! The only code that asks whether commits come from a fork.

use serde::{Deserialize, Serialize};

use crate::{Event, EventKind, Repo, RepoName, branches, limits, names};

/// Who can have chosen the code or the input of a run. From least to most trusted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum TrustLevel {
    /// The commits are from somebody who may not push, or Dependabot has started the run.
    Fork,
    /// The repository's own code, started by an event that strangers can cause.
    OutsideEvent,
    /// Everybody who may push.
    Branch,
    /// Those who may push to the default branch, or to another ref that the repository lists.
    ProtectedRef,
}

macro_rules! resources {
    ($($resource:ident: $name:literal from $level:ident,)*) => {
        /// Something that not every run may use.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Resource {
            $($resource,)*
        }

        impl Resource {
            pub const ALL: &[Self] = &[$(Self::$resource,)*];

            /// The name of its row in docs/operations/security.md.
            #[must_use]
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$resource => $name,)*
                }
            }

            fn lowest_level(self) -> TrustLevel {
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
    Submodules: "private submodules" from OutsideEvent,
    SharedActions: "private actions" from OutsideEvent,
    GitObjects: "all git objects of the node's mirror" from OutsideEvent,
    OtherArtifacts: "artifacts of other runs" from OutsideEvent,
    Devices: "devices" from OutsideEvent,
    CacheWrites: "saving caches" from Branch,
    NamedVolumes: "named volumes" from Branch,
    Engine: "a Docker engine" from Branch,
    InstalledTools: "installed tools" from ProtectedRef,
}

/// The sender of Dependabot's events. No person can have this name.
const DEPENDABOT: &str = "dependabot[bot]";

impl TrustLevel {
    pub const ALL: [Self; 4] = [Self::Fork, Self::OutsideEvent, Self::Branch, Self::ProtectedRef];

    /// The level of an event's runs. `is_protected` is about the ref that they build, which must contain their commit.
    /// `cause` is the level of the run that they follow, if that is known.
    #[must_use]
    pub fn decide(event: &Event, is_protected: bool, cause: Option<Self>) -> Self {
        let of_ref = if is_protected { Self::ProtectedRef } else { Self::Branch };
        if event.from_fork {
            Self::Fork
        } else if event.kind == EventKind::WorkflowRun {
            // Such a run usually works on what the other one has made.
            cause.map_or(Self::OutsideEvent, |cause| cause.clamp(Self::OutsideEvent, of_ref))
        } else if event.sender == DEPENDABOT && !event.kind.builds_default_branch() {
            Self::Fork
        } else if event.kind.is_outside() {
            Self::OutsideEvent
        } else if event.kind.builds_pull_request() {
            // Once it is merged it builds its base, but its workflow may still check out its branch.
            Self::Branch
        } else {
            of_ref
        }
    }

    #[must_use]
    pub fn allows(self, resource: Resource) -> bool {
        self >= resource.lowest_level()
    }

    /// Whether its runs may restore a cache that a run of the level `writer` has saved. Outside events have the secrets
    /// of the default branch, so they do not trust branches.
    #[must_use]
    pub fn restores_from(self, writer: Self) -> bool {
        self == Self::Fork || writer == self || writer == Self::ProtectedRef
    }

    /// The name used in the API. The set of names is part of the API.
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

/// What the expansion has found out about an event, from the git server and the state.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct VerifiedFacts {
    pub level: TrustLevel,
    /// Whether the ref that is built is protected. Outside events build such a ref, too.
    pub is_protected: bool,
    /// Full ref of the default branch.
    pub default_ref: String,
    /// For an event that builds the default branch: the head of the pull request that it is about, if any.
    pub pull_request_head: String,
}

impl EventKind {
    /// Whether somebody who may not push can cause it. For events of the default branch, this is GitHub's list of those
    /// that only read caches.
    #[must_use]
    pub fn is_outside(self) -> bool {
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
    /// The level of its runs. Those from before release 0.3 have none stored, and never count as protected.
    #[must_use]
    pub fn trust(&self) -> TrustLevel {
        let unstored = || TrustLevel::decide(self, false, Some(TrustLevel::Branch));
        self.verified.as_ref().map_or_else(unstored, |verified| verified.level)
    }

    #[must_use]
    pub fn may_use(&self, resource: Resource) -> bool {
        self.trust().allows(resource)
    }

    /// Whether its runs build or follow commits that nobody with the right to push has seen. Dependabot has that right.
    #[must_use]
    pub fn needs_approval(&self) -> bool {
        self.from_fork
    }

    /// Whether it is about a pull request whose head is on no branch of the repository. Strangers must not decide what
    /// runs, so the workflow files then come from the base.
    #[must_use]
    pub fn has_foreign_head(&self) -> bool {
        self.from_fork && self.kind.builds_pull_request()
    }

    pub(crate) fn concerns_pull_request(&self) -> bool {
        self.kind.builds_pull_request() || self.kind == EventKind::PullRequestTarget || self.from_fork
    }

    /// Whether the results of its runs say something about its ref. Strangers must not change a badge.
    #[must_use]
    pub fn counts_for_ref(&self) -> bool {
        !self.concerns_pull_request() && self.trust() != TrustLevel::OutsideEvent
    }

    /// The commit that gets the statuses of its runs. Empty for none.
    #[must_use]
    pub fn status_commit(&self) -> &str {
        match &*self.verified {
            Some(verified) if self.kind.builds_default_branch() && verified.level < TrustLevel::Branch => {
                &verified.pull_request_head
            }
            _ => &self.commit,
        }
    }

    /// Whether the ref that is built matches one of these patterns. An empty list matches every event.
    #[must_use]
    pub fn matches_refs(&self, refs: &[String]) -> bool {
        // Before release 0.3, nobody checked the refs of these events.
        let is_claimed = self.verified.is_none()
            && matches!(self.kind, EventKind::Create | EventKind::Deployment | EventKind::DeploymentStatus);
        refs.is_empty() || !is_claimed && branches::include(refs, self.ref_and_commit().0)
    }
}

/// How the refs of runs begin. The first two can be protected.
const NAMESPACES: [&str; 5] =
    ["refs/heads/", "refs/tags/", "refs/pull/", "refs/merge-requests/", "refs/pull-requests/"];

fn is_branch_or_tag(git_ref: &str) -> bool {
    NAMESPACES[..2].iter().any(|start| git_ref.starts_with(start))
}

/// A list of patterns with their full refs, so that nobody takes `v*` for tags.
#[must_use]
pub fn full_refs(patterns: &[String]) -> String {
    let full = |pattern: &String| {
        let (not, name) = pattern.strip_prefix('!').map_or(("", pattern.as_str()), |name| ("!", name));
        format!("{not}{}{name}", if name.starts_with("refs/") { "" } else { "refs/heads/" })
    };
    Vec::from_iter(patterns.iter().map(full)).join(", ")
}

/// Says what is wrong with a list of branch names, full refs and patterns that gives a right.
pub(crate) fn check_refs(patterns: &[String]) -> Result<(), String> {
    limits::check_list(patterns)?;
    for pattern in patterns {
        branches::check(pattern)?;
        let name = pattern.trim_start_matches('!');
        let is_known = !name.starts_with("refs/") || NAMESPACES.iter().any(|known| name.starts_with(known));
        if !is_known || name.ends_with('/') {
            return Err(format!("{pattern:?} matches no ref; write main, release/* or refs/tags/v*"));
        }
    }
    match patterns.first().filter(|first| first.starts_with('!')) {
        Some(first) => Err(format!("{first:?} excludes refs; put a pattern before it that includes some")),
        None => Ok(()),
    }
}

/// Whom a repository trusts, and what its runs may reach. The default is what releases before 0.3 did.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TrustSettings {
    /// Patterns of the branches and tags that are protected beside the default branch.
    pub protected_refs: Vec<String>,
    /// Paths on its git server that its stored credentials may fetch, or their beginnings followed by `*`. None for all.
    pub submodules: Option<Vec<String>>,
    /// Repositories that may use its actions if it shares them, in the same form. None for all.
    pub action_users: Option<Vec<String>>,
    /// If false, all runs but those of forks have the same named volumes.
    pub separates_volumes: bool,
    /// The ids that its forge has for it and for its owner. Those in webhooks prove nothing.
    pub forge_id: Option<u64>,
    pub forge_owner_id: Option<u64>,
}

impl TrustSettings {
    /// Returns the name of a wrong field, and the reason.
    pub(crate) fn check(&self) -> Result<(), (&'static str, String)> {
        let names = |list: &Option<Vec<String>>| names::check_patterns(list.as_deref().unwrap_or_default());
        check_refs(&self.protected_refs).map_err(|why| ("protected_refs", why))?;
        if let Some(wrong) =
            self.protected_refs.iter().find(|one| one.starts_with("refs/") && !is_branch_or_tag(one))
        {
            return Err(("protected_refs", format!("expected branches or tags, found {wrong:?}")));
        }
        names(&self.submodules).map_err(|why| ("submodules", why))?;
        names(&self.action_users).map_err(|why| ("shares_actions_with", why))
    }
}

/// Which of a repository's named volumes a job gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VolumeScope {
    /// None: they are empty, and end with the job.
    Job,
    Branches,
    ProtectedRefs,
}

impl Repo {
    /// Whether a full ref is protected.
    #[must_use]
    pub fn protects(&self, git_ref: &str, default_ref: &str) -> bool {
        let listed = &self.trust.protected_refs;
        is_branch_or_tag(git_ref)
            && (git_ref == default_ref || !listed.is_empty() && branches::include(listed, git_ref))
    }

    #[must_use]
    pub fn volume_scope(&self, event: &Event) -> VolumeScope {
        if !self.trust.separates_volumes && !event.from_fork {
            VolumeScope::Branches
        } else if !event.may_use(Resource::NamedVolumes) {
            VolumeScope::Job
        } else if event.trust() == TrustLevel::ProtectedRef {
            VolumeScope::ProtectedRefs
        } else if event.verified.as_ref().is_some_and(|verified| verified.is_protected) {
            // It has the environments and secrets of that ref, so it must not run what a branch has left.
            VolumeScope::Job
        } else {
            VolumeScope::Branches
        }
    }

    /// Patterns of the repositories that a run may fetch submodules and large files from with the stored credentials.
    /// `own` is this one's path on its server.
    #[must_use]
    pub fn credential_scope(&self, event: &Event, own: &str) -> Vec<String> {
        match &self.trust.submodules {
            _ if event.from_fork => Vec::new(),
            None => vec![names::ANY.to_owned()],
            Some(listed) => {
                let listed = listed.iter().filter(|_| event.may_use(Resource::Submodules));
                listed.cloned().chain([own.to_owned()]).collect()
            }
        }
    }

    /// Whether a run of the repository `user` may fetch this one's actions with its credentials.
    #[must_use]
    pub fn shares_actions_with(&self, user: &RepoName, event: &Event) -> bool {
        let is_listed = |users: &[String]| users.iter().any(|one| names::matches(one, user.as_str()));
        *self.shares_actions
            && match &self.trust.action_users {
                None => !event.from_fork,
                Some(users) => {
                    event.may_use(Resource::SharedActions) && (*user == self.name || is_listed(users))
                }
            }
    }
}

//! What happened in a repository, in one form for all forges.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{DeliveryId, Shadow, SinceFormat, VerifiedFacts};

/// The normalised event of a delivery.
#[allow(clippy::derived_hash_with_manual_eq, reason = "the equality below is the derived one, only quicker")]
#[derive(Debug, Clone, Eq, Hash, Serialize, Deserialize)]
pub struct Event {
    pub kind: EventKind,
    /// Full ref, as in `refs/heads/main`.
    pub git_ref: String,
    /// The commit to build: 40 or 64 lower-case hexadecimal digits. Empty for a dispatch by branch name,
    /// which is resolved at expansion.
    pub commit: String,
    /// The commit before the event. Empty if there was none.
    pub before: String,
    /// The user as the forge identifies them. Never the commit's author field.
    pub sender: String,
    /// First line of the head commit's message, at most 200 characters. Must never be used as shell text.
    pub title: String,
    /// A JSON object in the form of GitHub's `github.event`, at most [`crate::limits::MAX_PAYLOAD_BYTES`].
    /// Empty if there is none.
    pub payload: String,
    /// If true, the commits come from someone without push access. Only `trust.rs` may base decisions on this
    /// field.
    pub from_fork: bool,
    /// For a pull request, the full ref of its target branch. Otherwise empty.
    pub base_ref: String,
    /// For `workflow_run`, the run that this event follows.
    pub cause: Option<crate::RunId>,
    /// The complete webhook payload as zlib-compressed JSON, at most
    /// [`crate::limits::MAX_COMPRESSED_PAYLOAD_BYTES`]. If set, `payload` is empty.
    pub whole: SinceFormat<2, Arc<[u8]>>,
    /// The merge commit that a pull request's jobs build. `commit` remains the pull request's head. Set
    /// during expansion.
    pub merge: SinceFormat<3, Option<Arc<Merge>>>,
    /// Set during expansion, which replaces what [`Event::set_pull_request_head`] has stored. See [`Event::trust`].
    pub verified: SinceFormat<3, Option<Arc<VerifiedFacts>>>,
    pub trial: SinceFormat<3, Option<Arc<Trial>>>,
    /// If true, the forge lets both the fork's owner and the sender push to this repository.
    pub is_from_member: SinceFormat<4, bool>,
    /// Set if the event creates its ref, or gives a pull request a commit. Other pushes need none.
    pub ref_move: SinceFormat<5, Option<Arc<MoveFacts>>>,
    /// Set if Troupe has made up the event to fill the caches of `git_ref`.
    pub warm_up: SinceFormat<5, Option<Arc<crate::WarmUp>>>,
    /// Whether a job's token has opened or changed the event's pull request.
    pub is_by_job: SinceFormat<6, bool>,
}

/// What the state machine must know about the move of a ref, and cannot read from a payload.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct MoveFacts {
    /// The full name of a pull request's branch. Empty for a fork, and for a push.
    pub branch: String,
    pub is_reopening: bool,
    /// If true, the event's runs wait for an approval.
    pub is_among_many_tags: bool,
}

/// The commit that merges a pull request into its base.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Merge {
    /// For example `refs/pull/7/merge`. For a pull request that is already merged, the base branch's ref.
    pub git_ref: String,
    pub commit: String,
    /// The raw git commit object, so that each node can recreate the merge from its parents. Empty if the
    /// commit is already on the base branch.
    pub object: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PullRequest {
    pub number: u64,
    /// The name of its branch. For a fork it is `OWNER:BRANCH`, so that it cannot pass for a branch of the repository.
    pub branch: String,
}

/// Marks an event whose commit was made from somebody's working tree, and is not on the forge (docs/adr/0044).
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Trial {
    /// The key of its objects in the table `trial_packs`.
    pub delivery: DeliveryId,
    /// The commit's parent, which is on the forge.
    pub base: String,
    pub has_secrets: bool,
}

// Not derived, to avoid comparing empty strings. An empty string has a dangling pointer, and glibc's
// comparison does a masked load from it, which costs about a hundred cycles. Every stored run's event is
// compared with another, so the derived version doubles the time to load runs from a snapshot.
impl PartialEq for Event {
    fn eq(&self, other: &Self) -> bool {
        let same =
            |mine: &str, others: &str| mine.len() == others.len() && (mine.is_empty() || mine == others);
        let Event {
            kind,
            git_ref,
            commit,
            before,
            sender,
            title,
            payload,
            from_fork,
            base_ref,
            cause,
            whole,
            merge,
            verified,
            trial,
            is_from_member,
            ref_move,
            warm_up,
            is_by_job,
        } = other;
        self.kind == *kind
            && same(&self.git_ref, git_ref)
            && same(&self.commit, commit)
            && same(&self.before, before)
            && same(&self.sender, sender)
            && same(&self.title, title)
            && same(&self.payload, payload)
            && self.from_fork == *from_fork
            && same(&self.base_ref, base_ref)
            && self.cause == *cause
            && self.whole == *whole
            && self.merge == *merge
            && self.verified == *verified
            && self.trial == *trial
            && self.is_from_member == *is_from_member
            && self.ref_move == *ref_move
            && self.warm_up == *warm_up
            && self.is_by_job == *is_by_job
    }
}

macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:ident: $name:literal,)*) => {
        /// The variant order is part of the stored format, so add kinds only at the end.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
        pub enum EventKind {
            $($(#[$doc])* $kind,)*
        }

        impl EventKind {
            /// All kinds, in the order of their encoded values.
            pub const ALL: &[Self] = &[$(Self::$kind,)*];

            /// Returns the name used in workflow files, in the API and in `GITHUB_EVENT_NAME`.
            #[must_use]
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$kind => $name,)*
                }
            }
        }
    };
}

kinds! {
    /// Commits pushed to a branch, or a tag pushed.
    Push: "push",
    /// Someone started a workflow through the API or the CLI.
    WorkflowDispatch: "workflow_dispatch",
    /// An ad hoc job, without a repository.
    AdHoc: "ad_hoc",
    /// Something happened to a pull request.
    PullRequest: "pull_request",
    /// A scheduled time of a workflow has come.
    Schedule: "schedule",
    /// Another system sent an event through the API, with its own type and data.
    RepositoryDispatch: "repository_dispatch",
    /// A run of another workflow was created or finished.
    WorkflowRun: "workflow_run",
    /// Like `PullRequest`, but the workflow runs from the default branch. It may get secrets, because it does
    /// not check out the pull request's commits by default.
    PullRequestTarget: "pull_request_target",
    PullRequestReview: "pull_request_review",
    /// A comment on a changed line of a pull request.
    PullRequestReviewComment: "pull_request_review_comment",
    Issues: "issues",
    /// A comment on an issue or on a whole pull request.
    IssueComment: "issue_comment",
    Release: "release",
    /// A branch or tag was created.
    Create: "create",
    /// A branch or tag was deleted.
    Delete: "delete",
    /// A merge queue asks for checks on a group of pull requests.
    MergeGroup: "merge_group",
    Label: "label",
    Milestone: "milestone",
    /// Someone starred the repository.
    Watch: "watch",
    Fork: "fork",
    /// A page of the wiki was changed.
    Gollum: "gollum",
    /// A private repository became public.
    Public: "public",
    PageBuild: "page_build",
    /// A commit's status changed.
    Status: "status",
    CheckRun: "check_run",
    CheckSuite: "check_suite",
    Deployment: "deployment",
    DeploymentStatus: "deployment_status",
    Discussion: "discussion",
    DiscussionComment: "discussion_comment",
    BranchProtectionRule: "branch_protection_rule",
    RegistryPackage: "registry_package",
    Project: "project",
    ProjectCard: "project_card",
    ProjectColumn: "project_column",
}

/// Which commit an event's runs build. Workflow files are read from the same commit, except for forks.
#[derive(PartialEq, Eq)]
enum BuildTarget {
    /// The last commit of the default branch.
    DefaultBranch,
    /// The head of a pull request, or its merge.
    PullRequest,
    /// The branch, tag or commit that the event names.
    Named,
}

impl Event {
    /// Drops `payload` if the event has the `whole` one.
    #[must_use]
    pub fn with_one_payload(mut self) -> Self {
        if !self.whole.is_empty() {
            self.payload.clear();
        }
        self
    }

    /// Creates an event with all other fields empty.
    #[must_use]
    pub fn new(kind: EventKind) -> Self {
        Self {
            kind,
            git_ref: String::new(),
            commit: String::new(),
            before: String::new(),
            sender: String::new(),
            title: String::new(),
            payload: String::new(),
            from_fork: false,
            base_ref: String::new(),
            cause: None,
            whole: SinceFormat::default(),
            merge: SinceFormat::default(),
            verified: SinceFormat::default(),
            trial: SinceFormat::default(),
            is_from_member: SinceFormat::default(),
            ref_move: SinceFormat::default(),
            warm_up: SinceFormat::default(),
            is_by_job: SinceFormat::default(),
        }
    }

    #[must_use]
    pub fn is_trial(&self) -> bool {
        self.trial.is_some()
    }

    /// Returns None unless the event's repository was in shadow when its runs were created.
    #[must_use]
    pub fn shadow(&self) -> Option<Shadow> {
        *self.verified.as_ref()?.shadow
    }

    /// None for events from before release 0.3, too.
    #[must_use]
    pub fn pull_request(&self) -> Option<&PullRequest> {
        self.verified.as_ref()?.pull_request.as_ref()
    }

    /// Returns the ref and the commit that jobs check out: the merge commit if there is one.
    #[must_use]
    pub fn ref_and_commit(&self) -> (&str, &str) {
        match &*self.merge {
            Some(merge) => (&merge.git_ref, &merge.commit),
            None => (&self.git_ref, &self.commit),
        }
    }
}

impl EventKind {
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|kind| kind.as_str() == name)
    }

    /// Returns whether somebody has asked for the event's runs.
    #[must_use]
    pub fn is_dispatch(self) -> bool {
        matches!(self, Self::WorkflowDispatch | Self::RepositoryDispatch)
    }

    /// Returns whether this kind of event always builds the default branch's latest commit and workflow
    /// files. The event's content then cannot choose what runs.
    #[must_use]
    pub fn builds_default_branch(self) -> bool {
        self.build_target() == BuildTarget::DefaultBranch
    }

    /// Returns whether this kind of event builds a pull request's commits.
    #[must_use]
    pub fn builds_pull_request(self) -> bool {
        self.build_target() == BuildTarget::PullRequest
    }

    fn build_target(self) -> BuildTarget {
        match self {
            Self::PullRequest | Self::PullRequestReview | Self::PullRequestReviewComment => {
                BuildTarget::PullRequest
            }
            Self::Push
            | Self::WorkflowDispatch
            | Self::AdHoc
            | Self::Release
            | Self::Create
            | Self::MergeGroup
            | Self::Deployment
            | Self::DeploymentStatus => BuildTarget::Named,
            Self::Schedule
            | Self::RepositoryDispatch
            | Self::WorkflowRun
            | Self::PullRequestTarget
            | Self::Issues
            | Self::IssueComment
            | Self::Delete
            | Self::Label
            | Self::Milestone
            | Self::Watch
            | Self::Fork
            | Self::Gollum
            | Self::Public
            | Self::PageBuild
            | Self::Status
            | Self::CheckRun
            | Self::CheckSuite
            | Self::Discussion
            | Self::DiscussionComment
            | Self::BranchProtectionRule
            | Self::RegistryPackage
            | Self::Project
            | Self::ProjectCard
            | Self::ProjectColumn => BuildTarget::DefaultBranch,
        }
    }
}

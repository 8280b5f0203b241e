//! What the cluster remembers of a commit, so that its verdict outlives its runs (docs/adr/0084).

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{DeliveryId, Event, EventKind, Fence, LogIndex, Outcome, RepoId, RunId, VerifiedFacts};

/// The path of the failed run that stands for a whole expansion.
pub const ALL_WORKFLOWS: &str = "workflows";

/// Bitbucket Cloud names the commit of a pull request with this many digits.
pub const ABBREVIATED_COMMIT_DIGITS: usize = 12;

/// What a job or a run adds to a status. Ordered from best to worst. The variant order is part of the stored format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum StatusResult {
    Skipped,
    Succeeded,
    /// Skipped because no node has the job's labels, or passed without such a job that it needs.
    Unserved,
    Unfinished,
    /// Did not run because a job that it needs has not succeeded.
    Blocked,
    Cancelled,
    Lost,
    Failed,
}

impl StatusResult {
    /// Returns whether the result lets a pull request be merged.
    #[must_use]
    pub fn passes(self) -> bool {
        self <= Self::Unserved
    }

    #[must_use]
    pub fn is_red(self) -> bool {
        self >= Self::Blocked
    }

    /// Returns the name used in the API. Clients depend on these names.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Skipped => "skipped",
            Self::Succeeded => "succeeded",
            Self::Unserved => "unserved",
            Self::Unfinished => "unfinished",
            Self::Blocked => "blocked",
            Self::Cancelled => "cancelled",
            Self::Lost => "lost",
            Self::Failed => "failed",
        }
    }
}

impl Event {
    /// Returns false before the event's expansion, which finds out the default branch.
    #[must_use]
    pub fn is_of_default_branch(&self) -> bool {
        self.verified.as_ref().is_some_and(|facts| facts.default_ref == self.git_ref)
    }

    /// Sets the commit that an unexpanded `pull_request_target` reports on. Grants no trust.
    pub fn set_pull_request_head(&mut self, commit: &str) {
        let facts = VerifiedFacts { pull_request_head: commit.to_owned(), ..VerifiedFacts::none() };
        self.verified = Some(Arc::new(facts)).into();
    }
}

impl EventKind {
    /// Returns whether the event's runs count for the combined status of their commit.
    #[must_use]
    pub fn checks_commit(self) -> bool {
        self.builds_pull_request() || matches!(self, Self::Push | Self::PullRequestTarget | Self::MergeGroup)
    }

    #[must_use]
    pub fn is_review(self) -> bool {
        matches!(self, Self::PullRequestReview | Self::PullRequestReviewComment)
    }

    /// By these events, workflows may release, deploy, or find out what has changed outside. So nothing that the
    /// cluster remembers stands in for the real thing.
    #[must_use]
    pub fn runs_fresh(self) -> bool {
        matches!(
            self,
            Self::Release
                | Self::Deployment
                | Self::Schedule
                | Self::RegistryPackage
                | Self::DeploymentStatus
                | Self::WorkflowDispatch
                | Self::RepositoryDispatch
                | Self::WorkflowRun
        )
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CommitRecord {
    /// One for each kind of event, ref and base.
    pub expansions: Vec<CommitExpansion>,
    /// The results of the runs that have left the state.
    pub results: Vec<Arc<RunResult>>,
}

/// What a run adds to its commit's verdict. It outlives a deletion, so it holds inputs and job keys only as hashes.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RunResult {
    pub id: RunId,
    pub number: u64,
    pub delivery: Option<DeliveryId>,
    pub is_rerun: bool,
    /// The id of the run's first attempt.
    pub first: RunId,
    pub github_run_number: u64,
    pub github_run_attempt: u32,
    pub path: Arc<str>,
    /// The workflow's name, or its path if it has none.
    pub name: Arc<str>,
    pub event: EventKind,
    pub git_ref: Arc<str>,
    /// A hash of what tells two events of one kind apart, such as the inputs of a dispatch.
    pub request: u64,
    /// A hash of the commit that was checked out, which may be a merge.
    pub built: u64,
    pub counts_for_ref: bool,
    pub has_conflict: bool,
    /// Whether the run failed before it had jobs.
    pub has_error: bool,
    pub outcome: Option<Outcome>,
    /// Whether the run is open and already shows its failures.
    pub is_failing: bool,
    /// Whether the run is for a review or for one of many tags, and was cancelled before anybody approved it.
    pub is_declined: bool,
    /// The segment of old runs that the run has moved to.
    pub segment: Option<LogIndex>,
    /// By the jobs' indices.
    pub jobs: Vec<JobResult>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct JobResult {
    /// A hash of the job's key.
    pub key: u64,
    /// A hash of its status's name in lower case.
    pub status: u64,
    pub group: Option<u16>,
    /// None for a group whose members account for its outcome.
    pub result: Option<StatusResult>,
    /// See [`crate::Job::result`].
    pub outcome: Option<Outcome>,
    pub is_group: bool,
    pub is_reused: bool,
    pub needs_unserved_job: bool,
    /// If the job has not passed: the needed jobs with which the failure began.
    pub causes: Box<[u16]>,
}

/// Sums up the deliveries of one kind that a commit had on one ref.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CommitExpansion {
    pub event: EventKind,
    pub git_ref: Arc<str>,
    /// The target branch of a pull request.
    pub base_ref: Arc<str>,
    pub is_of_default_branch: bool,
    /// The entry that ended the last delivery.
    pub ended_by: LogIndex,
    /// The entry that ended the last delivery with [`Coverage::Complete`].
    pub completed_by: Option<LogIndex>,
    pub summary: ExpansionSummary,
}

/// What an expansion says about the workflows that it has not started.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ExpansionSummary {
    pub coverage: Coverage,
    /// The other events for which the commit has workflows, and that must follow.
    pub awaited: Vec<EventKind>,
    pub skipped: Vec<SkippedWorkflow>,
}

impl ExpansionSummary {
    #[must_use]
    pub fn new(coverage: Coverage) -> Self {
        Self { coverage, awaited: Vec::new(), skipped: Vec::new() }
    }
}

/// How many of the workflows for its kind of event a delivery has reached. The variant order is part of the stored format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Coverage {
    /// The commit's message says `[skip ci]`, the event came late, or its ref is gone.
    NotBuilt,
    /// An activity such as `labeled` has not reached the workflows that test new commits.
    Partial,
    Complete,
    Cancelled,
    GivenUp,
}

impl Coverage {
    /// Returns what holds after a further delivery of the same kind. Only a complete one makes up for one that was dropped.
    #[must_use]
    pub fn followed_by(self, next: Self) -> Self {
        match next {
            Self::NotBuilt | Self::Partial if self != Self::NotBuilt => self,
            _ => next,
        }
    }
}

/// A workflow that listens for an event, and got no run from it. Or one whose run only says that it is invalid.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SkippedWorkflow {
    pub path: Arc<str>,
    pub name: Arc<str>,
    pub cause: SkipCause,
    /// For a push or [`SkipCause::Types`], the ref's last commit that ran the workflow. The state machine sets it.
    pub carried_from: Option<Arc<str>>,
    /// The workflow's path at that commit, if it had another one. The state machine sets it.
    pub renamed_from: Option<Arc<str>>,
    /// For an invalid workflow, the last commit for which its filter was asked. Empty for the start of the branch.
    /// The state machine sets it.
    pub filtered: Option<Arc<str>>,
}

impl SkippedWorkflow {
    #[must_use]
    pub fn new(path: &str, name: &str, cause: SkipCause) -> Self {
        Self {
            path: path.into(),
            name: name.into(),
            cause,
            carried_from: None,
            renamed_from: None,
            filtered: None,
        }
    }

    /// Returns the workflow's path at the commit whose result it carries.
    #[must_use]
    pub fn carried_path(&self) -> &Arc<str> {
        self.renamed_from.as_ref().unwrap_or(&self.path)
    }
}

/// The variant order is part of the stored format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum SkipCause {
    Paths,
    Disabled,
    /// The failed run decides this commit's verdict. The push that corrects the file goes on from before the error.
    Invalid,
    /// It runs for the pull request, but its `types` leave out new commits.
    Types,
}

impl SkipCause {
    /// Returns the name used in the API. Clients depend on these names.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Paths => "paths",
            Self::Disabled => "disabled",
            Self::Invalid => "invalid",
            Self::Types => "types",
        }
    }
}

impl CommitRecord {
    /// Returns the commits whose results this one carries.
    pub fn carried_commits(&self) -> impl Iterator<Item = &Arc<str>> {
        let skipped = self.expansions.iter().flat_map(|one| &one.summary.skipped);
        skipped.filter_map(|workflow| workflow.carried_from.as_ref())
    }

    /// Returns the pushes that have reached all workflows.
    pub fn built_pushes(&self) -> impl Iterator<Item = &CommitExpansion> {
        self.expansions.iter().filter(|one| one.event == EventKind::Push && one.completed_by.is_some())
    }
}

/// A repository, one of its commits, and the name of a status.
pub type StatusKey = (RepoId, Arc<str>, Arc<str>);

/// Says that a status must be sent which no run in the state owns.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CommitNotice {
    /// The entry that last changed the status.
    pub fence: Fence,
    /// Whether the status waits for a better token.
    pub is_refused: bool,
    /// Set for the further status that a workflow has under its path under `OldRule::PathStatuses`.
    pub of_path: Option<PathStatus>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PathStatus {
    pub path: Arc<str>,
    /// The name of the status that the workflow shares with others.
    pub shared_name: Arc<str>,
}

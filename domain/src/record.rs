//! The records of the replicated state. They are compact, and they enter the state hash whenever they change.
//!
//! Must not depend on the commands that change them (`apply/`).

use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

use serde::ser::SerializeStruct;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::split::split_record;

use crate::{
    Access, Added, BootId, Capacity, Concurrency, Condition, DeliveryId, Event, Fence, JobForm, JobId,
    Labels, LogIndex, NodeId, NodeName, RepoId, RepoName, Requirements, Resources, Retry, RunId, Sealed,
    Sizing, Timestamp, TokenId, TrustSettings,
};

/// How a job, attempt, run or step ended. Never changes once set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Outcome {
    /// Every step succeeded, except those that may fail.
    Succeeded,
    /// A step failed, the container could not start, or the workflow file is wrong.
    Failed,
    Cancelled,
    TimedOut,
    /// The condition was false.
    Skipped,
    /// The node was lost, and no attempts are left.
    Lost,
}

impl Outcome {
    /// Failed, timed out or lost.
    #[must_use]
    pub fn is_failure(self) -> bool {
        matches!(self, Self::Failed | Self::TimedOut | Self::Lost)
    }

    /// The name used in the API, logs and metrics. The set of names is part of the API.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
            Self::TimedOut => "timed_out",
            Self::Skipped => "skipped",
            Self::Lost => "lost",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum JobState {
    /// The number of jobs that must finish or open first.
    Waiting(u16),
    /// Ready to be placed.
    Queued,
    /// Paused, or waiting for an approval, a retry, its matrix or its concurrency group.
    Held,
    /// Given to a node that has not reported a start yet.
    Placed,
    Running,
    Finished(Outcome),
    /// All needed jobs are finished. The leader now decides what this job becomes.
    Deciding,
    /// A group with unfinished members.
    Open,
}

impl Default for JobState {
    fn default() -> Self {
        Self::Waiting(0)
    }
}

impl JobState {
    /// The name used in the API, errors and metrics. The set of names is part of the API.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Waiting(_) => "waiting",
            Self::Queued => "queued",
            Self::Held => "held",
            Self::Placed => "placed",
            Self::Running => "running",
            Self::Finished(_) => "finished",
            Self::Deciding => "deciding",
            Self::Open => "open",
        }
    }
}

split_record! {
    /// One job. The fields of its [`JobDefinition`] can be read as if they were its own.
    Job,
    /// The job as it was requested. Never changes, and many jobs share one.
    JobDefinition,

    /// Unique within the run.
    shared key: Arc<str>,
    /// The display name.
    shared name: Arc<str>,
    /// Index of the group that contains the job.
    shared group: Option<u16>,
    shared form: JobForm,
    /// If true, a failure fails neither the run nor the jobs that need this one.
    shared may_fail: bool,
    shared concurrency: Option<Arc<Concurrency>>,
    own state: JobState,
    /// Jobs with a higher priority go first.
    shared priority: i8,
    /// When the job starts, given how the needed jobs ended.
    shared condition: Condition,
    /// If true, the job runs even if its run is cancelled.
    shared lasting: bool,
    /// Someone cancelled the job. A running attempt is told again until it reports its end.
    own cancel_requested: bool,
    /// Number of attempts, including the current one.
    own attempts: u16,
    shared retry: Retry,
    /// Prefer the node that has the fewest jobs of this run.
    shared spread: bool,
    /// Name of the environment that the job is for.
    shared environment: Option<Arc<str>>,
    /// Attempts that ended because their node was lost.
    own losses: u16,
    /// Attempts that failed for another reason and were retried.
    own failures: u16,
    /// Node of the current or last attempt. Meaningless before the first attempt.
    own node: NodeId,
    /// Fence of the current or last attempt, or index of the entry that took the attempt back. 0 before the
    /// first attempt.
    own fence: Fence,
    /// Labels that a node must have.
    shared labels: Labels,
    shared resources: Resources,
    /// When the job last became `Queued`.
    own queued_at: Timestamp,
    /// When the job was last placed. 0 if never.
    own placed_at: Timestamp,
    /// When the job's container last started. 0 if never.
    own started_at: Timestamp,
    /// 0 until the job is finished.
    own finished_at: Timestamp,
    /// Indices of the needed jobs within the run.
    shared needs: Arc<[u16]>,
    shared requirements: Added<2, Option<Arc<Requirements>>>,
    /// See [`crate::NewJob::image`].
    shared image: Added<2, Option<Arc<str>>>,
    shared sizing: Added<3, Sizing>,
}

split_record! {
    /// One run. The fields of its [`RunKind`] can be read as if they were its own.
    Run,
    /// What the run was created from. Many runs share one. Only `jobs` can change, and the run then gets its
    /// own copy.
    RunKind,

    /// None for an ad hoc job.
    shared repo: Option<RepoId>,
    /// Counts up from 1 in each repository. Ad hoc runs have their own counter.
    own number: u64,
    /// The delivery that caused the run.
    shared delivery: Option<DeliveryId>,
    /// The run that this run repeats.
    shared rerun_of: Option<RunId>,
    /// Who asked for the rerun.
    shared rerun_by: Option<Arc<str>>,
    /// The workflow's name.
    shared name: Arc<str>,
    /// The display title of this run.
    shared title: Arc<str>,
    /// Path of the workflow file. Empty for an ad hoc job.
    shared path: Arc<str>,
    shared event: Arc<Event>,
    /// Number of jobs. Their ids are `JobId { run, index: 0..jobs }`. Grows when an undecided job becomes
    /// several jobs.
    shared jobs: u16,
    /// Number of jobs that no verdict has added. They come first.
    shared declared: u16,
    shared concurrency: Option<Arc<Concurrency>>,
    /// Number of unfinished jobs.
    own open_jobs: u16,
    own created_at: Timestamp,
    /// When the last job finished. 0 before that.
    own finished_at: Timestamp,
    /// The worst outcome of the jobs. Set once all of them are finished.
    own outcome: Option<Outcome>,
    /// Someone cancelled the run. Its `lasting` jobs still run.
    own cancel_requested: bool,
    /// Why the workflow cannot run, as `file:line:column: reason`.
    shared error: Option<Arc<str>>,
    /// Counts up from 1 for each workflow. 0 for runs of the first release, which counted only per
    /// repository.
    own counted: Added<2, u64>,
    /// If true, its jobs see the run's id as a number, and their workspace at GitHub's path. False for ad hoc
    /// runs, and for runs from before release 0.3 and their reruns: such things must not change within a run.
    shared is_like_github: Added<3, bool>,
}

/// The run that a rerun continues. Its jobs see this id and number, because earlier jobs may have put
/// them into the names of artifacts, caches or images.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct FirstRun {
    pub id: RunId,
    /// Among the runs of its workflow.
    pub number: u64,
    /// The highest `github.run_attempt` of the run that is repeated.
    pub attempts: u32,
    /// The latest rerun of all jobs among the runs that led to this one, this one included.
    pub full_rerun: Added<3, Option<RunId>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Attempt {
    pub node: NodeId,
    pub fence: Fence,
    pub placed_at: Timestamp,
    /// The node's clock. 0 until the container has started.
    pub started_at: Timestamp,
    /// When the end of the attempt was applied. 0 before that.
    pub finished_at: Timestamp,
    pub outcome: Option<Outcome>,
    /// Why the attempt did not succeed. Empty if it did, or if it is not finished.
    pub reason: Arc<str>,
    /// The steps as last reported.
    pub steps: Arc<[StepResult]>,
    /// Known only at the end.
    pub artifacts: Arc<[Artifact]>,
    /// Size of the logged output in bytes. Known only at the end.
    pub log_bytes: u64,
    /// Known only at the end.
    pub annotations: Arc<[Annotation]>,
}

/// A notice, warning or error that a job reports for a place in the sources.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Annotation {
    pub level: Level,
    pub message: String,
    /// Empty if there is none.
    pub title: String,
    /// Path in the repository. Empty if there is none.
    pub file: String,
    /// Counted from 1. 0 if there is none.
    pub line: u32,
    /// Counted from 1. 0 if there is none.
    pub column: u32,
    /// The step that reported the annotation.
    pub step: u16,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Level {
    Notice,
    Warning,
    Error,
}

impl Level {
    /// The name used in workflow commands and in the API.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Notice => "notice",
            Self::Warning => "warning",
            Self::Error => "error",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StepResult {
    /// Set once the process has exited by itself.
    pub exit_code: Option<i32>,
    /// The signal that ended the process, if one did.
    pub signal: Option<i32>,
    /// The computed name. Empty if the name in the specification applies.
    pub name: String,
    /// None until the step is over.
    pub outcome: Option<Outcome>,
    /// The node's clock. 0 until the step has started.
    pub started_at: Timestamp,
    /// The node's clock. 0 until the step has ended.
    pub finished_at: Timestamp,
}

/// A file that a job keeps from its workspace.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Artifact {
    /// The name given to `upload-artifact`. Empty for files that `x-troupe.artifacts` lists.
    pub name: String,
    /// Relative to the workspace.
    pub path: String,
    /// In bytes.
    pub size: u64,
    /// SHA-256 of the file's bytes.
    pub digest: [u8; 32],
}

/// A node as the state machine knows it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Node {
    /// Bound to the node id at the first registration.
    pub name: NodeName,
    /// The process that registered last. Every start of a node has a new id.
    pub boot: BootId,
    /// Address of the cluster port, `host:port`.
    pub cluster_addr: String,
    /// Address of the HTTP API, `host:port`.
    pub http_addr: String,
    pub labels: Labels,
    pub capacity: Capacity,
    /// The version of the node's binary.
    pub version: String,
    /// No new jobs are placed on the node until someone ends the drain.
    pub drain: bool,
    /// When the node ends the jobs that it still runs. None if it may finish them, or if `drain` is false.
    pub drain_until: Option<Timestamp>,
    /// Set if the current process is about to stop. No new jobs are placed until the node registers again.
    pub leave: Option<Leave>,
    /// The lease expired. Nothing is placed on the node until it registers again.
    pub lost: bool,
    /// Time of the last registration.
    pub registered_at: Timestamp,
}

/// A drain requested by a process that is about to stop. It ends when the node starts again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Leave {
    /// The process that stops.
    pub boot: BootId,
    /// When the node ends the jobs that it still runs. None lets them finish.
    pub until: Option<Timestamp>,
}

impl Node {
    /// Whether the node refuses new placements.
    #[must_use]
    pub fn drains(&self) -> bool {
        self.drain || self.leave.is_some()
    }

    /// Whether the node drains and the time for its running jobs is over.
    #[must_use]
    pub fn is_drained_by(&self, now: Timestamp) -> bool {
        let untils = [self.drain_until, self.leave.and_then(|leave| leave.until)];
        untils.into_iter().flatten().any(|until| until <= now)
    }
}

#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Repo {
    /// Unique within the cluster.
    pub name: RepoName,
    pub clone_url: String,
    /// HMAC key of the repository's webhooks.
    pub webhook_secret: Sealed,
    /// Credentials for the forge and the git server.
    pub access: Access,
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
    pub docker: Added<2, bool>,
    /// If true, the repositories that `trust` lists may use its actions and workflows, also if it is private.
    pub shares_actions: Added<2, bool>,
    /// If true, badges can be read without a token.
    pub public_badges: Added<2, bool>,
    pub checks: Added<3, Checks>,
    pub trust: Added<3, TrustSettings>,
}

/// What pull requests build, and which commit statuses the forge gets.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Checks {
    /// If true, a pull request is built as merged into its base. Otherwise its head is built.
    pub builds_merge: bool,
    /// If true, the statuses of a merge queue are named like those of pull requests.
    pub shares_status_names: bool,
    /// If true, each job has a status beside that of its run.
    pub has_job_statuses: bool,
}

impl std::fmt::Debug for Repo {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Repo").field("name", &self.name).finish_non_exhaustive()
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum DeliveryState {
    /// Waits to be given to a node for expansion.
    Pending {
        /// Earliest time of the next try.
        not_before: Timestamp,
        /// Why the last try failed. Empty before the first try.
        reason: Arc<str>,
    },
    Expanding {
        node: NodeId,
        /// The fence of this try.
        fence: Fence,
        since: Timestamp,
    },
    /// The expansion is done. It may have led to no runs.
    Expanded {
        runs: Arc<[RunId]>,
        /// Why there are no runs. Empty if there are some.
        reason: Arc<str>,
    },
}

impl DeliveryState {
    /// The name used in the API and in errors. The set of names is part of the API.
    #[must_use]
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Pending { .. } => "pending",
            Self::Expanding { .. } => "expanding",
            Self::Expanded { .. } => "expanded",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Delivery {
    pub repo: RepoId,
    pub event: Arc<Event>,
    /// For a dispatch, run only the workflow at this path. Otherwise empty.
    pub only_path: Arc<str>,
    pub accepted_at: Timestamp,
    /// Number of tries to expand the delivery so far.
    pub tries: u16,
    pub state: DeliveryState,
    /// Index of the entry that accepted the delivery. The runs of a repository follow this order. 0 for
    /// deliveries of the first release.
    pub accepted: Added<2, LogIndex>,
    /// The API token of the person who asked for it, if someone did.
    pub by: Added<2, Option<TokenId>>,
}

/// What an API token may do. Each right includes those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Right {
    /// Read everything except secrets.
    Read,
    /// Also submit, cancel and rerun.
    Submit,
    /// Also manage repositories, nodes and tokens.
    Admin,
}

impl Right {
    /// The name used in the API and on the command line.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Submit => "submit",
            Self::Admin => "admin",
        }
    }
}

/// An API token. Only its holder knows the secret.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Token {
    /// What the token is for, as its creator described it.
    pub name: String,
    /// SHA-256 of the secret (256 random bits, so a plain hash is enough).
    pub hash: [u8; 32],
    pub right: Right,
    pub created_at: Timestamp,
    /// None if the token never expires.
    pub expires_at: Option<Timestamp>,
}

/// What a remembered key identifies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum KeyTarget {
    /// A delivery, found by the forge's delivery id or by its body.
    Delivery(DeliveryId),
    /// A run, found by its `Idempotency-Key`.
    Run(RunId),
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct KeyRecord {
    pub target: KeyTarget,
    /// SHA-256 of the request. The same key with another request is a conflict.
    pub digest: [u8; 32],
    /// When the key was stored.
    pub at: Timestamp,
}

/// A commit status that the leader must send to the forge. A newer status of the same run replaces it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Notice {
    pub run: RunId,
    /// None while the run is not finished.
    pub outcome: Option<Outcome>,
    pub at: Timestamp,
    /// Index of the entry that changed the status. Shows whether the status changed again while this one was
    /// being sent.
    pub fence: Fence,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Pause {
    pub at: Timestamp,
    pub sender: String,
}

/// An attempt that a node holds, or is expected to hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Holding {
    pub job: JobId,
    /// Attempt number.
    pub number: u16,
    pub fence: Fence,
}

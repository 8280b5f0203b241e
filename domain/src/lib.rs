//! The pure core of Troupe: job model, queue, planner and replicated state machine.
//!
//! Must not depend on tokio, openraft, actors, HTTP, Docker or encodings. Never reads a clock, a random
//! source, a file or a socket. Time, ids and randomness are parameters.

mod action;
mod added;
mod apply;
mod authority;
mod branches;
mod cache;
mod change;
mod command;
mod concurrency;
mod effect;
mod environment;
mod event;
mod hashing;
mod ids;
pub mod invariants;
mod leases;
pub mod limits;
mod member;
pub mod names;
mod notification;
mod plan;
mod planted;
mod query;
mod queue;
mod record;
mod release;
mod replicas;
mod reply;
mod resources;
mod retry;
mod sealed;
pub mod settings;
mod sharing;
mod spec;
mod split;
mod state;
mod stored;
mod summary;
mod table;
mod tree;
mod trigger;
mod trust;

pub use action::{ActionSource, Hook, LateAction, PinnedAction, Program, Runtime};
pub use added::{Added, FIRST_FORMAT, FORMAT, in_version, write_format};
pub use apply::{
    AddCopies, AdoptSettings, AnnounceContents, AnnounceKeys, AnnounceSettings, AnnounceTraits,
    CancelDelivery, CloseSession, DeleteArtifact, DropCopies, EndReservation, ExpireArtifacts, ExpireJobs,
    FinishAttempt, ForgetLostOutput, FreeSlot, Hold, JobStatusSent, LaterCommand, LostOutput, OpenSession,
    PutArtifact, PutEnvironmentSecret, PutEnvironmentVariable, PutLimitedSecret, PutPolicy, PutRule,
    RaiseRelease, RecordBackup, RefusedStatus, RemoveEnvironmentSecret, RemoveEnvironmentVariable,
    RemoveRule, ReportNotification, ReportStatus, RerunJobs, RerunScope, Reseal, ResealRule, Reserve,
    SealLogs, SecretLimits, SendResult, Session, is_same_source,
};
pub use authority::{Asker, Authority, Denial};
pub use cache::{CacheEntry, CacheId, CacheMode};
pub use change::{Change, ChangeId, Changed, JobChange, NodeChange, RunChange};
pub use command::{AttemptReport, Command, Entry, NodeFacts, Placement, Progress};
pub use concurrency::{Claimant, Group, GroupId};
pub use effect::Effect;
pub use environment::{Environment, Review};
pub use event::{Event, EventKind, Merge};
pub use ids::{
    AttemptId, BootId, ClusterId, DeliveryId, Fence, JobId, KeyId, NodeId, NodeName, ParseIdError, RepoId,
    RepoName, RunId, RunKey, Timestamp, TokenId,
};
pub use leases::{Absence, Absences, Correction, Heartbeat, LeaseTable, NotRenewed, Unheld};
pub use member::{Admission, JoinToken, JoinUse, RemovedNode};
pub use notification::{LatestResult, Notification, NotificationId, Rule, RuleRecord, Series, Target};
pub use plan::{Plan, Planner};
#[cfg(feature = "test-faults")]
pub use planted::{plant as plant_bugs, plant_divergence};
pub use query::JobCounts;
pub use queue::{
    Account, Allowance, Amount, Contents, Count, DEFAULT_POOL, Explanation, Expression, ExpressionError,
    LimitKind, Limits, Machine, Machines, Meter, Mismatch, MissingLabels, NodeTraits, Policy, ReachedLimit,
    Reason, RepoGroup, Requirements, Scope, Shortage, Standing, Strategy, Tally, Turn, Waits, check_word,
};
pub use record::{
    Annotation, Artifact, Attempt, Checks, Delivery, DeliveryState, FirstRun, Holding, Job, JobDefinition,
    JobState, KeyRecord, KeyTarget, Leave, Level, Node, Notice, Outcome, Pause, Repo, Right, Run, RunKind,
    StepResult, Token,
};
pub use release::Release;
pub use replicas::Replicas;
pub use reply::{Refusal, Reply};
pub use resources::{Capacity, Labels, Resources, Sizing};
pub use retry::Retry;
pub use sealed::{Access, CloneAs, Sealed, StatusApi};
pub use spec::{
    Action, Concurrency, Condition, Container, GroupSpec, JobForm, JobSpec, Native, NewJob, NewRun, Service,
    SpecBytes, StepSpec, Undecided, Variables, Verdict,
};
pub use state::{ClusterState, Devices, Outputs, QueueKey};
pub use stored::{ArtifactEntry, ArtifactKey, Blob, Copies, Digest, Pack, Place, SealedLog};
pub use summary::{DispatchInput, WorkflowSummary};
pub use table::Table;
pub use trigger::{ANY_WORKFLOW, Follow, Schedule, Triggers};
pub use trust::{Resource, TrustLevel, TrustSettings, Verified, VolumeScope, full_refs};

/// The log index at which a command is applied.
pub type LogIndex = u64;

/// Shared text, for fields that many records have in common.
fn shared(text: &str) -> std::sync::Arc<str> {
    // The default needs no allocation.
    if text.is_empty() { std::sync::Arc::default() } else { text.into() }
}

/// As [`shared`], for lists.
fn shared_list<T: Clone>(items: &[T]) -> std::sync::Arc<[T]> {
    if items.is_empty() { std::sync::Arc::default() } else { items.into() }
}

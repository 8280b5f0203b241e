//! The JSON types of the API, used by the server and the CLI. Times are milliseconds since 1970-01-01 UTC.
//!
//! Domain types are never exposed directly, so that the core can change without changing the API.

mod actors;
mod approvers;
mod attempts;
mod audit;
mod backups;
mod caches;
mod cluster;
mod comparisons;
mod config;
mod connections;
mod deletion;
mod deliveries;
mod deployments;
mod dispatches;
mod events;
mod failure_kinds;
mod failures;
mod health;
mod identity;
mod images;
mod job_schedules;
mod jobs;
pub mod log_search;
mod logs;
mod members;
mod migrations;
pub mod names;
pub mod network_lists;
pub mod network_records;
mod notifications;
mod people;
mod personal_mail;
mod policy;
mod policy_error;
mod pools;
mod queue;
mod reasons;
mod rebuilds;
mod repo_options;
mod repos;
mod requirements;
mod run_origin;
mod runs;
mod secret_keys;
mod secrets;
mod sessions;
mod settings;
mod shells;
mod statements;
mod storage;
pub mod stored_settings;
mod submit;
mod test_results;
mod times;
mod usage;
mod verdicts;
mod waste;
mod why;
mod words;
mod workflow_policies;
mod workflows;

pub use actors::{ActorState, ActorView};
pub use approvers::{describe_missing_approver, describe_unable_reviewers};
pub use attempts::step_specs;
pub use attempts::{AnnotationView, ArtifactView, AttemptView, RunArtifactView, StepView};
pub use audit::AuditView;
pub use backups::{BackupFolderView, BackupView};
pub use caches::{CacheCursor, CacheView, CachesRemoved, InvalidCacheCursor};
pub use cluster::{
    ClusterView, CreatedToken, Drain, Lag, NewToken, NodeView, Ready, TokenRevoked, TokenRight, TokenView,
};
pub use comparisons::{ChangeView, ComparedFile, ComparisonView, FileVersion};
pub use config::{ConfigChanges, ConfigSource, ConfigView};
pub use connections::{
    ConnectionCheckView, ConnectionKindName, ConnectionRemoved, ConnectionView, ContactView, Contacts,
    CredentialCheck, ForgeRepoView, PutConnection, PutConnectionReply, RepoDisabled, RepoEnabled, Visibility,
};
pub use deletion::Deleted;
pub use deliveries::{DeliveryCancelled, DeliveryReceipt, DeliveryView};
pub use deployments::{
    CheckoutView, CommitChanges, CommitList, CommitView, DeploymentFate, DeploymentPreview, DeploymentRecord,
    DeploymentView, DeploymentWarning, RollbackView,
};
pub use dispatches::{Dispatch, Input, MAX_EVENT_BYTES, MAX_WORKFLOW_BYTES, RepositoryEvent, Trial};
pub use events::EventView;
pub use failure_kinds::FailureKindView;
pub use failures::{BaseResultView, FailedTestView, FailureView, LineView};
pub use health::{FindingView, HealthView, TaskView};
pub use identity::{IdentityKeyView, IdentityView, KeySet, OpenIdConfiguration, PublicKey, RotateKey};
pub use images::{BuiltImageView, ImageBuildView, ImageFailureView, ImageView, ImagesRefreshed};
pub use job_schedules::{JobScheduleView, PutJobSchedule, RunJobSchedule, ScheduleRemoved};
pub use jobs::{JobView, OverrunView};
pub use logs::StepEvent;
pub use members::{MemberRemoved, MemberRole, MemberView, NewLeader, TransferLeader};
pub use migrations::{
    ComparedWorkflowView, DifferenceView, MigrationState, MigrationView, MissingSecretView, PutMigration,
    Readiness, WorkflowReadinessView, migration_owner,
};
pub use notifications::{NotifyOn, PutRule, PutRuleReply, RuleRemoved, RuleTestResult, RuleView};
pub use people::{
    MeView, NewOwnToken, PRINCIPAL, PersonRemoved, PersonView, PutRole, PutRoleReply, ROLES, RoleName,
    RoleRemoved, RoleView,
};
pub use personal_mail::{MailChoices, OwnMailView};
pub use policy::{
    GroupPolicy, PoolPolicy, PoolStrategy, PutPolicyReply, QueueLimits, QueuePolicy, RepoPolicy, RunsOnPolicy,
};
pub use policy_error::InvalidPolicy;
pub use pools::{MachineView, PoolReply, PoolSettingsView, PoolTrust, PoolView, WorkerSampleView};
pub use queue::{QueueView, ScopeView, TurnView};
pub use rebuilds::{RebuildResult, RebuildView};
pub use repo_options::{ChosenOptions, OptionError, OptionsView, RepoOptions};
pub use repos::{
    PutRepo, PutRepoReply, PutStatuses, RepoRemoved, RepoSwitch, RepoView, STATUS_FORGES, StatusesView,
};
pub use requirements::RequirementsView;
pub use run_origin::dispatch_inputs;
pub use run_origin::{PullRequestView, RunAttemptView};
pub use runs::{
    ActionView, ApproveReply, CancelReply, CreatedRun, PauseReply, PrioritizeReply, ResumeReply, ReviewReply,
    RunView,
};
pub use secret_keys::SecretKeyView;
pub use secrets::{
    MAX_SECRET_BYTES, PutSecret, PutSecretReply, SecretLimitsView, SecretNames, SecretRemoved,
};
pub use sessions::SignInLink;
pub use settings::{
    EnvironmentRemoved, EnvironmentView, PutEnvironment, PutEnvironmentReply, PutVariable, PutVariableReply,
    VariableList, VariableRemoved, VariableView,
};
pub use shells::kept_until;
pub use shells::{
    MAX_SHELL_INPUT_BYTES, NewShell, ReleaseReply, ShellEventView, ShellInput, ShellInputReply,
    ShellInputResult, WindowSize,
};
pub use statements::{FileOriginView, ProvenanceKeyView, parse_sha256};
pub use storage::{LostItem, LostOutputView, NodeStorageView, StorageView};
pub use submit::{
    MAX_CPU_MILLIS, MAX_IMAGE_BYTES, MAX_MEMORY_MIB, MAX_NAME_BYTES, MAX_PRIORITY, MAX_TIMEOUT_SECONDS,
    MIN_CPU_MILLIS, MIN_MEMORY_MIB, Submit,
};
pub use test_results::{FlakyTestView, RepoTestsView, SlowTestView, TestCounts, WorkflowTimesView};
pub use times::*;
pub use usage::{ResourceUseView, SizeAdvice, UsageRow, UsageView};
pub use verdicts::{VerdictGapView, VerdictRunView, VerdictView, WorkflowResultView};
pub use waste::{FailingScheduleView, TwinBuildsView, UsageDayView, WaitingHourView, WasteView};
pub use why::{ExplanationView, NodeSample, OrderView, PlanView, RejectionView, WhyView};
pub use workflow_policies::{WorkflowLimits, WorkflowPolicyReply, WorkflowPolicyView};
pub use workflows::{InputView, ScheduleView, WorkflowView};

use std::collections::BTreeMap;

use domain::{Outcome, Timestamp};

/// Converts a timestamp to milliseconds. Returns `None` for 0, which means "not yet".
pub fn time(at: Timestamp) -> Option<u64> {
    (at.0 != 0).then_some(at.0)
}

pub fn outcome(outcome: Outcome) -> String {
    outcome.as_str().to_owned()
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Converts the keys of a map to text, and its values with `convert`.
pub fn by_name<K: ToString, V, T>(map: &BTreeMap<K, V>, convert: impl Fn(&V) -> T) -> BTreeMap<String, T> {
    map.iter().map(|(name, value)| (name.to_string(), convert(value))).collect()
}

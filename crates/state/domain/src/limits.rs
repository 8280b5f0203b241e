//! The limits on what may enter the replicated state.

use crate::{AllowListError, Capability, Release};

/// Maximum total size of the job specifications in a proposed run.
pub const MAX_SPEC_BYTES: usize = 2 * 1024 * 1024;
/// Groups (matrices and called workflows) count as jobs here.
pub const MAX_JOBS_PER_RUN: usize = 2048;
/// Maximum size of a command. Commands that carry workflow jobs or a trial may instead have twice [`spec_bytes`].
pub const MAX_COMMAND_BYTES: usize = 512 * 1024;
/// Maximum size of a trial's changes, as a git pack. In base64 it still fits into the body of a request.
pub const MAX_TRIAL_BYTES: usize = 1024 * 1024;
/// The state holds the packs of this many trials, up to this size in total.
pub const MAX_TRIALS: usize = 1000;
pub const MAX_TRIALS_BYTES: usize = 32 * 1024 * 1024;
/// Maximum size of an ad hoc job's specification.
pub const MAX_AD_HOC_BYTES: usize = 256 * 1024;
/// A workflow job fails after it was queued for this long, if no member has its labels (24 hours).
pub const MISSING_LABELS_MILLIS: u64 = 24 * 3600 * 1000;

/// Returns [`MAX_SPEC_BYTES`], or the lower limit that applies before release 0.3.
#[must_use]
pub fn spec_bytes(release: Release) -> usize {
    if !release.has(Capability::LargeRuns) { 256 * 1024 } else { MAX_SPEC_BYTES }
}

/// Returns [`MAX_JOBS_PER_RUN`], or the lower limit that applies before release 0.3.
#[must_use]
pub fn jobs_per_run(release: Release) -> usize {
    if !release.has(Capability::LargeRuns) { 256 } else { MAX_JOBS_PER_RUN }
}

pub const MAX_ATTEMPTS: u16 = 5;
/// Longest wait before a job is tried again, however often it failed.
pub const MAX_BACKOFF_SECONDS: u32 = 3600;
/// Longest wait timer of an environment (30 days), as on GitHub.
pub const MAX_WAIT_SECONDS: u32 = 30 * 24 * 3600;
/// Maximum length of an allow-list of refs, repositories, events or workflow files.
pub const MAX_LIST_ENTRIES: usize = 100;

pub fn check_list<T>(list: &[T]) -> Result<(), AllowListError> {
    match list.len() {
        ..=MAX_LIST_ENTRIES => Ok(()),
        found => Err(AllowListError::TooManyEntries { found }),
    }
}

/// Maximum number of items, such as placements, in one batch command.
pub const MAX_BATCH: usize = 1024;
/// Maximum length of a delivery key or an idempotency key.
pub const MAX_KEY_BYTES: usize = 255;
/// How long delivery and idempotency keys are remembered (24 hours).
pub const KEY_WINDOW_MILLIS: u64 = 24 * 3600 * 1000;
pub const MAX_TOKEN_NAME_BYTES: usize = 100;
/// Maximum number of service tokens, including expired tokens that are still listed.
pub const MAX_TOKENS: usize = 10_000;
/// Applies separately to the tokens that a person creates and to a person's signed-in browsers.
pub const MAX_TOKENS_PER_PERSON: usize = 50;
/// Longest lifetime of a person's token (366 days).
pub const MAX_OWN_TOKEN_MILLIS: u64 = 366 * 24 * 3600 * 1000;
pub const MAX_PEOPLE: usize = 100_000;
/// Maximum number of organisations, teams and groups of one person.
pub const MAX_GROUPS: usize = 1000;
/// A person's roles expire unless the provider confirms them within this time (24 hours).
pub const ROLE_MILLIS: u64 = 24 * 3600 * 1000;
pub const MAX_CONNECTIONS: usize = 20;
/// Maximum number of roles that administrators give.
pub const MAX_ROLES: usize = 10_000;
/// Maximum number of secrets of all name prefixes together. The same limit applies to their variables.
pub const MAX_PREFIX_SETTINGS: usize = 10_000;
/// Maximum number of runs per repository whose refused commit status is kept. The oldest is dropped first.
pub const MAX_UNSENT_STATUSES: usize = 100;
/// Number of audit records in one archive. The state keeps up to twice as many.
pub const AUDIT_ARCHIVE_RECORDS: usize = 5000;
/// The most bytes of changed settings in one audit record. Further changes are only counted.
pub const MAX_AUDITED_CHANGE_BYTES: u64 = 32 * 1024;
/// A further archive removes the oldest.
pub const MAX_AUDIT_ARCHIVES: usize = 20_000;
/// How long an expired token stays in the token list (24 hours).
pub const EXPIRED_TOKEN_RETENTION_MILLIS: u64 = 24 * 3600 * 1000;
/// Longest lifetime of a join token (7 days).
pub const MAX_JOIN_TOKEN_MILLIS: u64 = 7 * 24 * 3600 * 1000;
/// Used join tokens count towards this limit too.
pub const MAX_JOIN_TOKENS: usize = 1000;
/// Longest lifetime of a reusable token for workers.
pub const MAX_REUSABLE_TOKEN_MILLIS: u64 = 366 * 24 * 3600 * 1000;
pub const MAX_WORKERS: usize = 10_000;
/// The state remembers the names of this many removed workers.
pub const MAX_REMOVED_WORKERS: usize = 100_000;
pub const MAX_POOLS: usize = 100;
/// Maximum length of a joining node's cluster address.
pub const MAX_ADDRESS_BYTES: usize = 255;
/// Maximum size of an event's uncompressed `payload` field.
pub const MAX_PAYLOAD_BYTES: usize = 64 * 1024;
/// Maximum size of an event's complete payload after compression.
pub const MAX_COMPRESSED_PAYLOAD_BYTES: usize = 256 * 1024;
/// Maximum number of warnings stored for one run.
pub const MAX_WARNINGS: usize = 20;
/// Maximum number of actions from other repositories that are recorded for one run.
pub const MAX_PINNED_ACTIONS: usize = 200;
/// Maximum total size of a job's output names and values.
pub const MAX_OUTPUT_BYTES: usize = 64 * 1024;
/// Maximum number of annotations per attempt.
pub const MAX_ANNOTATIONS: usize = 50;
/// Maximum total size of the annotation texts of one attempt.
pub const MAX_ANNOTATION_BYTES: usize = 64 * 1024;
/// Applies to each repository and to each environment separately.
pub const MAX_SECRETS: usize = 100;
/// Maximum number of encryption keys on one node, counting the current key and older keys.
pub const MAX_KEYS: usize = 16;
/// Applies to each repository and to each environment separately.
pub const MAX_VARIABLES: usize = 500;
/// Maximum size of one variable's value.
pub const MAX_VARIABLE_BYTES: usize = 48 * 1024;
/// Maximum total size of the variable values in one repository or environment.
pub const MAX_VARIABLES_BYTES: usize = 256 * 1024;
/// Maximum number of environments per repository.
pub const MAX_ENVIRONMENTS: usize = 100;
pub const MAX_ENVIRONMENT_NAME_BYTES: usize = 255;
/// Maximum number of runs per repository that wait for approval. A further run cancels the oldest.
pub const MAX_UNAPPROVED: usize = 100;
/// How many refs of one repository have a history, including those that are gone.
pub const MAX_REF_HISTORIES: usize = 30_000;
/// How many branches and pull requests of one repository keep their history for more than a day, if no list has them.
pub const MAX_IDLE_REFS: usize = 1000;
pub const MAX_SEALED_BYTES: usize = 64 * 1024;
/// Maximum length of names such as cache keys, artifact names, images and concurrency groups.
pub const MAX_NAME_BYTES: usize = 512;
/// Maximum number of caches per repository.
pub const MAX_CACHES: usize = 1000;
/// Maximum number of build cache segments per repository. Segments also count towards [`MAX_CACHES`].
pub const MAX_SEGMENTS: usize = 250;
/// Maximum number of cron schedules per repository.
pub const MAX_SCHEDULES: usize = 100;
/// Maximum number of workflows with a `workflow_run` trigger per repository.
pub const MAX_WORKFLOW_RUN_TRIGGERS: usize = 20;
/// Longest chain of runs that trigger each other through `workflow_run`.
pub const MAX_WORKFLOW_RUN_DEPTH: usize = 3;
/// Maximum total size of a repository's workflow summaries.
pub const MAX_SUMMARY_BYTES: usize = 64 * 1024;
/// Maximum number of notification rules that belong to no repository.
pub const MAX_RULES: usize = 100;
pub const MAX_RULES_PER_REPO: usize = 10;
/// Maximum length of each list in a notification rule: repositories, branch patterns and mail addresses.
pub const MAX_RULE_ITEMS: usize = 50;
/// Maximum number of pending notifications per rule. A further notification drops the oldest.
pub const MAX_NOTIFICATIONS: usize = 250;
/// A notification that fails to send is not retried once it is older than this (3 days).
pub const NOTIFICATION_MILLIS: u64 = 3 * 24 * 3600 * 1000;
/// Maximum number of workflow and ref pairs per repository whose latest result is kept. The oldest is evicted
/// first, and those of the default branch last.
pub const MAX_SERIES: usize = 2000;
/// Maximum number of failed commits that the verdict of a workflow on a ref remembers.
pub const MAX_FAILED_COMMITS: usize = 16;
/// Maximum number of deleted artifacts that a workflow remembers on a ref. That of the oldest build is evicted first.
pub const MAX_DELETED_ARTIFACTS: usize = 256;
/// Maximum number of steps per job.
pub const MAX_STEPS: usize = 256;
/// Maximum number of artifacts that one attempt can upload.
pub const MAX_ARTIFACTS: usize = 1000;
/// A browser stays signed in for this long: 7 days.
pub const SESSION_MILLIS: u64 = 7 * 24 * 3600 * 1000;
/// Sign-in links count as sessions here.
pub const MAX_SESSIONS_PER_TOKEN: usize = 256;
/// Maximum length of a session's pad. A token with a longer secret cannot sign in a browser.
pub const MAX_PAD_BYTES: usize = 256;
/// Maximum length of the name of an attribute, taint, pool, repository group or device kind.
pub const MAX_IDENTIFIER_BYTES: usize = 63;
/// Maximum number of attributes, taints or device kinds on one node or job. Each list counts separately.
pub const MAX_NODE_PROPERTIES: usize = 64;
/// Maximum number of devices of one kind that a node offers or a job requests.
pub const MAX_DEVICES: usize = 256;
/// Maximum number of node preferences (`prefer` expressions) per job.
pub const MAX_PREFERENCES: usize = 8;
/// Maximum number of images, and of fetched repositories, that a node can announce.
pub const MAX_CONTENTS: usize = 256;
/// Maximum total number of repositories, patterns, labels and pools in the queue's policy.
pub const MAX_POLICY_ITEMS: usize = 1000;
/// Maximum number of reservations in the cluster. Every plan examines all reservations.
pub const MAX_RESERVATIONS: usize = 256;
/// A job that has been queued this long may go ahead of all fair shares. Each share can use this for only one
/// job in a period of this length.
pub const OUT_OF_TURN_MILLIS: u64 = 3600 * 1000;

/// The longest time for which a snapshot of a set-up may be used.
pub const SNAPSHOT_MILLIS: u64 = 24 * 3600 * 1000;
/// How many snapshots one job keeps for each ref.
pub const MAX_SNAPSHOTS_PER_JOB: usize = 3;

/// How long a failed job of a debug run is kept, unless the rerun says otherwise.
pub const DEFAULT_KEEP_SECONDS: u32 = 30 * 60;
/// A kept job takes a slot, so the time has a limit.
pub const MAX_KEEP_SECONDS: u32 = 6 * 3600;
/// Maximum number of shells in one attempt, including those that have ended.
pub const MAX_SHELLS: usize = 256;
/// Maximum length of a shell's command. It must fit into an audit record.
pub const MAX_SHELL_COMMAND_BYTES: usize = 4096;

/// How many keys for identity tokens are published at the same time, besides the next one.
pub const MAX_IDENTITY_KEYS: usize = 8;
/// The longest time for which such a key is published before it signs.
pub const MAX_KEY_DELAY_SECONDS: u32 = 30 * 24 * 3600;
/// Each is matched against the repository of every job that starts.
pub const MAX_WORKFLOW_POLICIES: usize = 256;
/// Maximum size of the texts in an attempt's materials.
pub const MAX_MATERIAL_BYTES: usize = 32 * 1024;
/// Old keys stay, because their statements do.
pub const MAX_PROVENANCE_KEYS: usize = 1000;
/// The size of a command that moves runs out of the state or back, such as one group with all its records.
pub const MAX_HISTORY_COMMAND_BYTES: usize = 2 * MAX_SPEC_BYTES;
pub const DAY_MILLIS: u64 = 24 * 3600 * 1000;

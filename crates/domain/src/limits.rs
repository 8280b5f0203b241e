//! The limits on what may enter the replicated state.

use crate::Release;

/// For the specifications of all jobs of a proposed run together.
pub const MAX_SPEC_BYTES: usize = 2 * 1024 * 1024;
/// Includes groups.
pub const MAX_JOBS_PER_RUN: usize = 2048;
/// For commands other than those that bring the jobs of workflows, which may have twice [`spec_bytes`].
pub const MAX_COMMAND_BYTES: usize = 512 * 1024;
/// For the specification of an ad hoc job.
pub const MAX_AD_HOC_BYTES: usize = 256 * 1024;
/// A workflow job fails after it was queued for this long, if no member has its labels (24 hours).
pub const MISSING_LABELS_MILLIS: u64 = 24 * 3600 * 1000;

/// [`MAX_SPEC_BYTES`], or what the nodes of an earlier release accept.
#[must_use]
pub fn spec_bytes(release: Release) -> usize {
    if release < Release::THIRD { 256 * 1024 } else { MAX_SPEC_BYTES }
}

/// [`MAX_JOBS_PER_RUN`], or what the nodes of an earlier release accept.
#[must_use]
pub fn jobs_per_run(release: Release) -> usize {
    if release < Release::THIRD { 256 } else { MAX_JOBS_PER_RUN }
}

pub const MAX_ATTEMPTS: u16 = 5;
/// Longest wait before a job is tried again, however often it failed.
pub const MAX_BACKOFF_SECONDS: u32 = 3600;
/// Longest wait timer of an environment (30 days), as on GitHub.
pub const MAX_WAIT_SECONDS: u32 = 30 * 24 * 3600;
/// Entries of each list that gives a right: refs, repositories, events and workflow files.
pub const MAX_LIST_ENTRIES: usize = 100;

pub(crate) fn check_list<T>(list: &[T]) -> Result<(), String> {
    match list.len() {
        ..=MAX_LIST_ENTRIES => Ok(()),
        found => Err(format!("{found} entries, the limit is {MAX_LIST_ENTRIES}")),
    }
}

/// Placements in one command.
pub const MAX_BATCH: usize = 1024;
/// For delivery and idempotency keys.
pub const MAX_KEY_BYTES: usize = 255;
/// How long delivery and idempotency keys are remembered (24 hours).
pub const KEY_WINDOW_MILLIS: u64 = 24 * 3600 * 1000;
pub const MAX_TOKEN_NAME_BYTES: usize = 100;
/// Includes expired tokens that are still shown.
pub const MAX_TOKENS: usize = 10_000;
/// How long an expired token is still shown (24 hours).
pub const EXPIRED_TOKEN_RETENTION_MILLIS: u64 = 24 * 3600 * 1000;
/// Longest lifetime of a join token (7 days).
pub const MAX_JOIN_TOKEN_MILLIS: u64 = 7 * 24 * 3600 * 1000;
/// Includes used join tokens.
pub const MAX_JOIN_TOKENS: usize = 1000;
/// For the address of a node.
pub const MAX_ADDRESS_BYTES: usize = 255;
/// For the payload of an event.
pub const MAX_PAYLOAD_BYTES: usize = 64 * 1024;
/// For the complete payload of an event, compressed.
pub const MAX_COMPRESSED_PAYLOAD_BYTES: usize = 256 * 1024;
/// Warnings of one run.
pub const MAX_WARNINGS: usize = 20;
/// Actions of other repositories that are shown with a run.
pub const MAX_PINNED_ACTIONS: usize = 200;
/// For the names and values of a job's outputs together.
pub const MAX_OUTPUT_BYTES: usize = 64 * 1024;
/// Annotations of one attempt.
pub const MAX_ANNOTATIONS: usize = 50;
/// For the texts of all annotations of one attempt together.
pub const MAX_ANNOTATION_BYTES: usize = 64 * 1024;
/// Per repository, and per environment.
pub const MAX_SECRETS: usize = 100;
/// Keys for secrets of one node: the current one and older ones.
pub const MAX_KEYS: usize = 16;
/// Per repository, and per environment.
pub const MAX_VARIABLES: usize = 500;
/// For the value of one variable.
pub const MAX_VARIABLE_BYTES: usize = 48 * 1024;
/// For all variables of one repository or environment together.
pub const MAX_VARIABLES_BYTES: usize = 256 * 1024;
/// Per repository.
pub const MAX_ENVIRONMENTS: usize = 100;
pub const MAX_ENVIRONMENT_NAME_BYTES: usize = 255;
/// Runs of one repository that wait for an approval. If there are more, the oldest one is cancelled.
pub const MAX_UNAPPROVED: usize = 100;
pub const MAX_SEALED_BYTES: usize = 64 * 1024;
/// For the names of caches and concurrency groups.
pub const MAX_NAME_BYTES: usize = 512;
/// Per repository.
pub const MAX_CACHES: usize = 1000;
/// Segments of one repository's build cache. They count towards [`MAX_CACHES`].
pub const MAX_SEGMENTS: usize = 250;
/// Per repository.
pub const MAX_SCHEDULES: usize = 100;
/// Workflows of one repository that follow others.
pub const MAX_WORKFLOW_RUN_TRIGGERS: usize = 20;
/// Longest chain of runs that follow each other through `workflow_run`.
pub const MAX_WORKFLOW_RUN_DEPTH: usize = 3;
/// For the summaries of one repository's workflows together.
pub const MAX_SUMMARY_BYTES: usize = 64 * 1024;
/// Notification rules.
pub const MAX_RULES: usize = 100;
/// For each list of a rule: repositories, branch patterns, mail addresses.
pub const MAX_RULE_ITEMS: usize = 50;
/// Pending messages of one rule. If there are more, the oldest one is dropped.
pub const MAX_NOTIFICATIONS: usize = 250;
/// A message that fails when it is older than this is given up (3 days).
pub const NOTIFICATION_MILLIS: u64 = 3 * 24 * 3600 * 1000;
/// Latest results of one repository. If there are more, the oldest one is forgotten.
pub const MAX_SERIES: usize = 2000;
/// Per job.
pub const MAX_STEPS: usize = 256;
/// Per attempt.
pub const MAX_ARTIFACTS: usize = 1000;
/// A browser stays signed in for this long: 7 days.
pub const SESSION_MILLIS: u64 = 7 * 24 * 3600 * 1000;
/// Sessions and sign-in links of one token.
pub const MAX_SESSIONS_PER_TOKEN: usize = 256;
/// Longest secret of a token that can sign in, in bytes.
pub const MAX_PAD_BYTES: usize = 256;
/// For the names of attributes, taints, pools, groups and kinds of devices.
pub const MAX_IDENTIFIER_BYTES: usize = 63;
/// For each of these lists of a node or job: attributes, taints, kinds of devices.
pub const MAX_NODE_PROPERTIES: usize = 64;
/// Devices of one kind, on a node or for a job.
pub const MAX_DEVICES: usize = 256;
/// Per job.
pub const MAX_PREFERENCES: usize = 8;
/// For each of a node's lists of images and of sources.
pub const MAX_CONTENTS: usize = 256;
/// For the repositories, patterns, labels and pools of the queue's policy together.
pub const MAX_POLICY_ITEMS: usize = 1000;
/// In the cluster. Each plan examines all of them.
pub const MAX_RESERVATIONS: usize = 256;
/// A job may go ahead of all shares after it has waited this long, and each share has one such job in this time.
pub const OUT_OF_TURN_MILLIS: u64 = 3600 * 1000;

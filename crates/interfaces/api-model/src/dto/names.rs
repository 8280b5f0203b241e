//! The allowed values of enumerated fields and the patterns of ids, for filters and the OpenAPI document.

use schemars::{Schema, SchemaGenerator, json_schema};

/// Outcomes of runs, jobs, attempts and steps.
pub const OUTCOMES: [&str; 6] = ["succeeded", "failed", "cancelled", "timed_out", "skipped", "lost"];
/// Values of the `outcome` filter for runs: an outcome, or `open` for unfinished runs.
pub const RUN_OUTCOMES: [&str; 7] =
    ["open", "succeeded", "failed", "cancelled", "timed_out", "skipped", "lost"];
/// Values of the `jobs` parameter of a rerun.
pub const RERUN_JOBS: [&str; 2] = ["all", "failed"];
pub const JOB_STATES: [&str; 8] =
    ["waiting", "queued", "held", "placed", "running", "finished", "deciding", "open"];
pub const JOB_FORMS: [&str; 3] = ["job", "group", "undecided"];
/// Codes for what a job is waiting for. The codes from `ready` to `full` apply to queued jobs.
pub const WAITS: &[&str] = &[
    "ready",
    "no_node",
    "label",
    "expression",
    "taint",
    "pool",
    "release",
    "network",
    "too_large",
    "draining",
    "limit",
    "reserved",
    "unavailable",
    "full",
    "needs",
    "deciding",
    "members",
    "paused",
    "approval",
    "review",
    "wait_timer",
    "backoff",
    "max_parallel",
    "concurrency",
    "starting",
    "running",
    "preempting",
    "cancelling",
    "copying",
    "finished",
];
/// Codes for why a node cannot take a job.
pub const REJECTIONS: &[&str] = &[
    "lost",
    "label",
    "expression",
    "taint",
    "pool",
    "release",
    "network",
    "too_small",
    "draining",
    "full",
    "reserved",
    "unavailable",
];
pub const TRUST_LEVELS: [&str; 4] = ["fork", "outside_event", "branch", "protected_ref"];
/// Severities of annotations.
pub const LEVELS: [&str; 3] = ["notice", "warning", "error"];
pub const DELIVERY_STATES: [&str; 3] = ["pending", "expanding", "expanded"];
/// Events that cause runs.
pub const EVENTS: &[&str] = &[
    "push",
    "workflow_dispatch",
    "ad_hoc",
    "pull_request",
    "schedule",
    "repository_dispatch",
    "workflow_run",
    "pull_request_target",
    "pull_request_review",
    "pull_request_review_comment",
    "issues",
    "issue_comment",
    "release",
    "create",
    "delete",
    "merge_group",
    "label",
    "milestone",
    "watch",
    "fork",
    "gollum",
    "public",
    "page_build",
    "status",
    "check_run",
    "check_suite",
    "deployment",
    "deployment_status",
    "discussion",
    "discussion_comment",
    "branch_protection_rule",
    "registry_package",
    "project",
    "project_card",
    "project_column",
];
/// Types of the events in `/v1/events`.
pub const EVENT_TYPES: &[&str] = &[
    "run.created",
    "run.needs_approval",
    "run.approved",
    "run.paused",
    "run.resumed",
    "run.cancel_requested",
    "run.finished",
    "run.removed",
    "job.waiting",
    "job.deciding",
    "job.held",
    "job.queued",
    "job.open",
    "job.placed",
    "job.running",
    "job.finished",
    "job.reused",
    "job.needs_approval",
    "job.approved",
    "job.cancel_requested",
    "job.paused",
    "job.resumed",
    "job.steps",
    "node.registered",
    "node.drain",
    "node.lost",
    "node.removed",
    "gap",
];

/// Pattern of the ids of runs, deliveries, tokens and clusters.
pub const ULID: &str = "^[0-7][0-9A-HJKMNP-TV-Z]{25}$";
/// Pattern of a run's id or its 15-digit `github.run_id`. See [`domain::RunKey`].
pub const RUN_KEY: &str = "^([0-7][0-9A-HJKMNP-TV-Z]{25}|[0-9]{15})$";
/// Pattern of a job id, `RUN.INDEX`.
pub const JOB_ID: &str = r"^[0-7][0-9A-HJKMNP-TV-Z]{25}\.[0-9]{1,5}$";
/// Pattern of a job id in a request, where `RUN` may also be the run's `github.run_id`.
pub const JOB_KEY: &str = r"^([0-7][0-9A-HJKMNP-TV-Z]{25}|[0-9]{15})\.[0-9]{1,5}$";
/// Pattern of an attempt id, `RUN.INDEX/NUMBER`.
pub const ATTEMPT_ID: &str = r"^[0-7][0-9A-HJKMNP-TV-Z]{25}\.[0-9]{1,5}/[0-9]{1,5}$";
pub const NODE_ID: &str = "^[0-9a-f]{16}$";
/// No part of a name may be `.` or `..` or begin with `-`; the pattern does not express this.
pub const REPO_NAME: &str = "^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+){0,3}$";
pub const EVENT_ID: &str = "^[0-9]{1,19}-[0-9]{1,10}$";
pub const RULE_NAME: &str = "^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$";
pub const CONNECTION_NAME: &str = "^[a-z][a-z0-9-]{0,29}$";
/// Pattern of a SHA-256 digest in hexadecimal.
pub const SHA256: &str = "^[0-9a-f]{64}$";

/// Maximum number of labels on one job or repository.
pub const MAX_LABELS: usize = 64;
pub const MAX_LABEL_BYTES: usize = 100;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LabelError {
    #[error("{found} labels, expected at most {MAX_LABELS}")]
    TooMany { found: usize },
    #[error("invalid label {found:?}: expected 1 to {MAX_LABEL_BYTES} bytes without spaces")]
    Invalid { found: String },
}

/// Checks the number of labels, and the length and characters of each label.
pub fn check_labels(labels: &[String]) -> Result<(), LabelError> {
    if labels.len() > MAX_LABELS {
        return Err(LabelError::TooMany { found: labels.len() });
    }
    let good = |label: &String| {
        (1..=MAX_LABEL_BYTES).contains(&label.len())
            && !label.contains(|c: char| c.is_control() || c.is_whitespace())
    };
    match labels.iter().find(|label| !good(label)) {
        None => Ok(()),
        Some(bad) => Err(LabelError::Invalid { found: bad.chars().take(MAX_LABEL_BYTES).collect() }),
    }
}

/// Returns the JSON schema of a nullable outcome.
pub(super) fn outcome(_: &mut SchemaGenerator) -> Schema {
    let mut names: Vec<Option<&str>> = OUTCOMES.iter().copied().map(Some).collect();
    names.push(None);
    json_schema!({ "type": ["string", "null"], "enum": names })
}

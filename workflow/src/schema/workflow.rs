//! The schema of a workflow file's top level.

use super::events::ON;
use super::job::JOB;
use super::scopes::{RUN_NAME, WORKFLOW_ENV};
use super::{Accepted, BOOLEAN, Definition, Mapping, NON_EMPTY, TEXT, may, must};

pub(crate) static WORKFLOW: Definition = Definition::of(&[Accepted::Map(&Mapping::of(&[
    must("on", &ON),
    may("name", &TEXT),
    may("description", &TEXT),
    may("run-name", &Definition::within(RUN_NAME, &[Accepted::Text])),
    may("defaults", &DEFAULTS),
    may("env", &ENV),
    may("permissions", &PERMISSIONS),
    may("cache-mode", &CACHE_MODE),
    may("concurrency", &Definition::within(RUN_NAME, &[Accepted::Text, Accepted::Map(&CONCURRENCY)])),
    must("jobs", &Definition::of(&[Accepted::Map(&Mapping::loose(&NON_EMPTY, &JOB))])),
]))]);

static ENV: Definition =
    Definition::within(WORKFLOW_ENV, &[Accepted::Map(&Mapping::loose(&NON_EMPTY, &TEXT))]);

static DEFAULTS: Definition = Definition::of(&[Accepted::Map(&Mapping::of(&[may(
    "run",
    &Definition::of(&[Accepted::Map(&DEFAULTS_RUN)]),
)]))]);

pub(crate) static DEFAULTS_RUN: Mapping =
    Mapping::of(&[may("shell", &NON_EMPTY), may("working-directory", &NON_EMPTY)]);

pub(crate) static CONCURRENCY: Mapping = Mapping::of(&[
    must("group", &NON_EMPTY),
    may("cancel-in-progress", &BOOLEAN),
    may("queue", &Definition::of(&[Accepted::Words(&["single", "max"])])),
]);

pub(crate) static CACHE_MODE: Definition =
    Definition::of(&[Accepted::Words(&["read", "write", "write-only", "none"])]);

pub(crate) static PERMISSIONS: Definition =
    Definition::of(&[Accepted::Map(&PERMISSION_MAP), Accepted::Words(&["read-all", "write-all"])]);

static ANY_LEVEL: Definition = Definition::of(&[Accepted::Words(&["read", "write", "none"])]);
static READ: Definition = Definition::of(&[Accepted::Words(&["read", "none"])]);
static WRITE: Definition = Definition::of(&[Accepted::Words(&["write", "none"])]);

static PERMISSION_MAP: Mapping = Mapping::of(&[
    may("actions", &ANY_LEVEL),
    may("artifact-metadata", &ANY_LEVEL),
    may("attestations", &ANY_LEVEL),
    may("checks", &ANY_LEVEL),
    may("code-quality", &ANY_LEVEL),
    may("contents", &ANY_LEVEL),
    may("copilot-requests", &WRITE),
    may("deployments", &ANY_LEVEL),
    may("discussions", &ANY_LEVEL),
    may("drives", &ANY_LEVEL),
    may("id-token", &WRITE),
    may("issues", &ANY_LEVEL),
    may("models", &READ),
    may("packages", &ANY_LEVEL),
    may("pages", &ANY_LEVEL),
    may("pull-requests", &ANY_LEVEL),
    may("repository-projects", &ANY_LEVEL),
    may("security-events", &ANY_LEVEL),
    may("statuses", &ANY_LEVEL),
    may("vulnerability-alerts", &READ),
]);

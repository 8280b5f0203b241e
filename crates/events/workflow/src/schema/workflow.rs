//! The schema of a workflow file's top level.

use super::events::ON;
use super::job::{EXTENSION, JOB};
use super::scopes::{RUN_NAME, WORKFLOW_ENV};
use super::{BOOLEAN, Definition, Mapping, NON_EMPTY, TEXT, ValueType, optional, required};

pub(crate) static WORKFLOW: Definition = Definition::new(&[ValueType::Map(&Mapping::new(&[
    required("on", &ON),
    optional("name", &TEXT),
    optional("description", &TEXT),
    optional("run-name", &Definition::with_scope(RUN_NAME, &[ValueType::Text])),
    optional("defaults", &DEFAULTS),
    optional("env", &ENV),
    optional("permissions", &PERMISSIONS),
    optional("cache-mode", &CACHE_MODE),
    optional(
        "concurrency",
        &Definition::with_scope(RUN_NAME, &[ValueType::Text, ValueType::Map(&CONCURRENCY)]),
    ),
    optional(EXTENSION, &Definition::new(&[ValueType::Foreign])),
    required("jobs", &Definition::new(&[ValueType::Map(&Mapping::with_any_keys(&NON_EMPTY, &JOB))])),
]))]);

static ENV: Definition =
    Definition::with_scope(WORKFLOW_ENV, &[ValueType::Map(&Mapping::with_any_keys(&NON_EMPTY, &TEXT))]);

static DEFAULTS: Definition = Definition::new(&[ValueType::Map(&Mapping::new(&[optional(
    "run",
    &Definition::new(&[ValueType::Map(&DEFAULTS_RUN)]),
)]))]);

pub(crate) static DEFAULTS_RUN: Mapping =
    Mapping::new(&[optional("shell", &NON_EMPTY), optional("working-directory", &NON_EMPTY)]);

pub(crate) static CONCURRENCY: Mapping = Mapping::new(&[
    required("group", &NON_EMPTY),
    optional("cancel-in-progress", &BOOLEAN),
    optional("queue", &Definition::new(&[ValueType::Words(&["single", "max"])])),
]);

pub(crate) static CACHE_MODE: Definition =
    Definition::new(&[ValueType::Words(&["read", "write", "write-only", "none"])]);

pub(crate) static PERMISSIONS: Definition =
    Definition::new(&[ValueType::Map(&PERMISSION_MAP), ValueType::Words(&["read-all", "write-all"])]);

static ANY_LEVEL: Definition = Definition::new(&[ValueType::Words(&["read", "write", "none"])]);
static READ: Definition = Definition::new(&[ValueType::Words(&["read", "none"])]);
static WRITE: Definition = Definition::new(&[ValueType::Words(&["write", "none"])]);

#[must_use]
pub fn is_permission(name: &str) -> bool {
    PERMISSION_MAP.properties.iter().any(|known| known.name == name)
}

static PERMISSION_MAP: Mapping = Mapping::new(&[
    optional("actions", &ANY_LEVEL),
    optional("artifact-metadata", &ANY_LEVEL),
    optional("attestations", &ANY_LEVEL),
    optional("checks", &ANY_LEVEL),
    optional("code-quality", &ANY_LEVEL),
    optional("contents", &ANY_LEVEL),
    optional("copilot-requests", &WRITE),
    optional("deployments", &ANY_LEVEL),
    optional("discussions", &ANY_LEVEL),
    optional("drives", &ANY_LEVEL),
    optional("id-token", &WRITE),
    optional("issues", &ANY_LEVEL),
    optional("models", &READ),
    optional("packages", &ANY_LEVEL),
    optional("pages", &ANY_LEVEL),
    optional("pull-requests", &ANY_LEVEL),
    optional("repository-projects", &ANY_LEVEL),
    optional("security-events", &ANY_LEVEL),
    optional("statuses", &ANY_LEVEL),
    optional("vulnerability-alerts", &READ),
]);

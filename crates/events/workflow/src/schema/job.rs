//! The schema of jobs: those with steps, and those that call another workflow.

use super::container::{CONTAINER, SERVICES};
use super::scopes::{
    JOB as IN_JOB, JOB_CONDITION, JOB_DEFAULTS, JOB_SECRETS, NEEDS as AFTER_NEEDS, RUNNER, RUNNER_NO_SECRETS,
};
use super::step::STEPS;
use super::workflow::{CACHE_MODE, CONCURRENCY, DEFAULTS_RUN, PERMISSIONS};
use super::{
    ANY, ANY_LIST, BOOLEAN, Definition, Mapping, NON_EMPTY, NON_EMPTY_ONE_OR_MORE, NUMBER, Property, TEXT,
    ValueType, optional, required,
};

/// The job key that holds Troupe-specific settings.
pub(crate) const EXTENSION: &str = "x-troupe";

pub(crate) static JOB: Definition = Definition::new(&[ValueType::Map(&WITH_STEPS), ValueType::Map(&CALL)]);

static WITH_STEPS: Mapping = Mapping::new(&[
    optional("needs", &NON_EMPTY_ONE_OR_MORE),
    optional("if", &CONDITION),
    optional("strategy", &STRATEGY),
    optional("name", &NAME),
    required("runs-on", &RUNS_ON),
    optional("timeout-minutes", &MINUTES),
    optional("cancel-timeout-minutes", &MINUTES),
    optional("continue-on-error", &Definition::with_scope(IN_JOB, &[ValueType::Boolean])),
    optional("container", &CONTAINER),
    optional("services", &SERVICES),
    optional(
        "env",
        &Definition::with_scope(JOB_SECRETS, &[ValueType::Map(&Mapping::with_any_keys(&NON_EMPTY, &TEXT))]),
    ),
    optional("environment", &ENVIRONMENT),
    optional("permissions", &PERMISSIONS),
    optional("cache-mode", &CACHE_MODE),
    optional("concurrency", &JOB_CONCURRENCY),
    optional("outputs", &OUTPUTS),
    optional("defaults", &DEFAULTS),
    optional("steps", &STEPS),
    optional("snapshot", &SNAPSHOT),
    optional(EXTENSION, &Definition::new(&[ValueType::Foreign])),
]);

static CALL: Mapping = Mapping::new(&[
    optional("name", &NAME),
    required("uses", &NON_EMPTY),
    optional("with", &Definition::new(&[ValueType::Map(&Mapping::with_any_keys(&NON_EMPTY, &INPUT))])),
    optional("secrets", &SECRETS),
    optional(EXTENSION, &Definition::new(&[ValueType::Foreign])),
    optional("needs", &NON_EMPTY_ONE_OR_MORE),
    optional("if", &CONDITION),
    optional("permissions", &PERMISSIONS),
    optional("cache-mode", &CACHE_MODE),
    optional("concurrency", &JOB_CONCURRENCY),
    optional("strategy", &STRATEGY),
]);

static CONDITION: Definition = Definition::with_scope(JOB_CONDITION, &[ValueType::Text]);
static NAME: Definition = Definition::with_scope(IN_JOB, &[ValueType::Text]);
static MINUTES: Definition = Definition::with_scope(IN_JOB, &[ValueType::Number]);
pub(crate) static JOB_CONCURRENCY: Definition =
    Definition::with_scope(IN_JOB, &[ValueType::NonEmpty, ValueType::Map(&CONCURRENCY)]);

static INPUT: Definition =
    Definition::with_scope(IN_JOB, &[ValueType::Text, ValueType::Boolean, ValueType::Number]);
static SECRET: Definition =
    Definition::with_scope(JOB_SECRETS, &[ValueType::Text, ValueType::Boolean, ValueType::Number]);
static SECRETS: Definition = Definition::new(&[
    ValueType::Map(&Mapping::with_any_keys(&NON_EMPTY, &SECRET)),
    ValueType::Words(&["inherit"]),
]);

pub(crate) static RUNS_ON: Definition = Definition::with_scope(
    IN_JOB,
    &[
        ValueType::NonEmpty,
        ValueType::List(&NON_EMPTY),
        ValueType::Map(&Mapping::new(&[
            optional("group", &NON_EMPTY),
            optional("labels", &NON_EMPTY_ONE_OR_MORE),
        ])),
    ],
);

static STRATEGY: Definition = Definition::with_scope(
    AFTER_NEEDS,
    &[ValueType::Map(&Mapping::new(&[
        optional("fail-fast", &BOOLEAN),
        optional("max-parallel", &NUMBER),
        optional("matrix", &Definition::new(&[ValueType::Map(&MATRIX)])),
    ]))],
);

static MATRIX: Mapping = Mapping { properties: &MATRIX_KEYS, others: Some((&NON_EMPTY, &ANY_LIST)) };
static MATRIX_KEYS: [Property; 2] = [optional("include", &COMBINATIONS), optional("exclude", &COMBINATIONS)];
static COMBINATIONS: Definition = Definition::new(&[ValueType::List(&COMBINATION)]);
static COMBINATION: Definition =
    Definition::new(&[ValueType::Map(&Mapping::with_any_keys(&NON_EMPTY, &ANY))]);

pub(crate) static ENVIRONMENT: Definition = Definition::with_scope(
    IN_JOB,
    &[
        ValueType::Text,
        ValueType::Map(&Mapping::new(&[
            required("name", &TEXT),
            optional("url", &Definition::with_scope(RUNNER_NO_SECRETS, &[ValueType::Text])),
            optional("deployment", &BOOLEAN),
        ])),
    ],
);

static OUTPUTS: Definition = Definition::new(&[ValueType::Map(&Mapping::with_any_keys(
    &NON_EMPTY,
    &Definition::with_scope(RUNNER, &[ValueType::Text]),
))]);

static DEFAULTS: Definition = Definition::new(&[ValueType::Map(&Mapping::new(&[optional(
    "run",
    &Definition::with_scope(JOB_DEFAULTS, &[ValueType::Map(&DEFAULTS_RUN)]),
)]))]);

static SNAPSHOT: Definition = Definition::new(&[
    ValueType::NonEmpty,
    ValueType::Map(&Mapping::new(&[
        required("image-name", &NON_EMPTY),
        optional("if", &Definition::with_scope(IN_JOB, &[ValueType::Text])),
        optional("version", &NON_EMPTY),
    ])),
]);

//! The schema of steps. GitHub added background, wait, cancel and parallel steps in 2026.

use super::scopes::{STEP, STEP_CONDITION};
use super::{
    BOOLEAN, Definition, Mapping, NON_EMPTY, NON_EMPTY_ONE_OR_MORE, TEXT, ValueType, optional, required,
};

pub(crate) static STEPS: Definition = Definition::new(&[ValueType::List(&ITEM)]);

static ITEM: Definition = Definition::new(&[
    ValueType::Map(&RUN),
    ValueType::Map(&USES),
    ValueType::Map(&WAIT),
    ValueType::Map(&WAIT_ALL),
    ValueType::Map(&CANCEL),
    ValueType::Map(&PARALLEL),
]);

static NAME: Definition = Definition::with_scope(STEP, &[ValueType::Text]);
static IN_STEP: Definition = Definition::with_scope(STEP, &[ValueType::Text]);
static CONDITION: Definition = Definition::with_scope(STEP_CONDITION, &[ValueType::Text]);
static CONTINUE: Definition = Definition::with_scope(STEP, &[ValueType::Boolean]);
static TIMEOUT: Definition = Definition::with_scope(STEP, &[ValueType::Number]);
static TEXTS: Definition =
    Definition::with_scope(STEP, &[ValueType::Map(&Mapping::with_any_keys(&NON_EMPTY, &TEXT))]);

static RUN: Mapping = Mapping::new(&[
    optional("name", &NAME),
    optional("id", &NON_EMPTY),
    optional("if", &CONDITION),
    optional("timeout-minutes", &TIMEOUT),
    required("run", &IN_STEP),
    optional("continue-on-error", &CONTINUE),
    optional("env", &TEXTS),
    optional("working-directory", &IN_STEP),
    optional("shell", &NON_EMPTY),
    optional("background", &BOOLEAN),
]);

static USES: Mapping = Mapping::new(&[
    optional("name", &NAME),
    optional("id", &NON_EMPTY),
    optional("if", &CONDITION),
    optional("continue-on-error", &CONTINUE),
    optional("timeout-minutes", &TIMEOUT),
    required("uses", &NON_EMPTY),
    optional("with", &TEXTS),
    optional("env", &TEXTS),
    optional("background", &BOOLEAN),
]);

static WAIT: Mapping = Mapping::new(&[
    optional("name", &NAME),
    optional("id", &NON_EMPTY),
    optional("continue-on-error", &CONTINUE),
    required("wait", &NON_EMPTY_ONE_OR_MORE),
]);

static WAIT_ALL: Mapping = Mapping::new(&[
    optional("name", &NAME),
    optional("id", &NON_EMPTY),
    optional("continue-on-error", &CONTINUE),
    required("wait-all", &Definition::new(&[ValueType::Null, ValueType::Boolean])),
]);

static CANCEL: Mapping = Mapping::new(&[
    optional("name", &NAME),
    optional("id", &NON_EMPTY),
    optional("continue-on-error", &CONTINUE),
    required("cancel", &NON_EMPTY),
]);

static PARALLEL: Mapping = Mapping::new(&[required("parallel", &STEPS)]);

//! The schema of steps. GitHub added background, wait, cancel and parallel steps in 2026.

use super::scopes::{STEP, STEP_CONDITION};
use super::{Accepted, BOOLEAN, Definition, Mapping, NON_EMPTY, NON_EMPTY_ONE_OR_MORE, TEXT, may, must};

pub(crate) static STEPS: Definition = Definition::of(&[Accepted::List(&ITEM)]);

static ITEM: Definition = Definition::of(&[
    Accepted::Map(&RUN),
    Accepted::Map(&USES),
    Accepted::Map(&WAIT),
    Accepted::Map(&WAIT_ALL),
    Accepted::Map(&CANCEL),
    Accepted::Map(&PARALLEL),
]);

static NAME: Definition = Definition::within(STEP, &[Accepted::Text]);
static IN_STEP: Definition = Definition::within(STEP, &[Accepted::Text]);
static CONDITION: Definition = Definition::within(STEP_CONDITION, &[Accepted::Text]);
static CONTINUE: Definition = Definition::within(STEP, &[Accepted::Boolean]);
static TIMEOUT: Definition = Definition::within(STEP, &[Accepted::Number]);
static TEXTS: Definition = Definition::within(STEP, &[Accepted::Map(&Mapping::loose(&NON_EMPTY, &TEXT))]);

static RUN: Mapping = Mapping::of(&[
    may("name", &NAME),
    may("id", &NON_EMPTY),
    may("if", &CONDITION),
    may("timeout-minutes", &TIMEOUT),
    must("run", &IN_STEP),
    may("continue-on-error", &CONTINUE),
    may("env", &TEXTS),
    may("working-directory", &IN_STEP),
    may("shell", &NON_EMPTY),
    may("background", &BOOLEAN),
]);

static USES: Mapping = Mapping::of(&[
    may("name", &NAME),
    may("id", &NON_EMPTY),
    may("if", &CONDITION),
    may("continue-on-error", &CONTINUE),
    may("timeout-minutes", &TIMEOUT),
    must("uses", &NON_EMPTY),
    may("with", &TEXTS),
    may("env", &TEXTS),
    may("background", &BOOLEAN),
]);

static WAIT: Mapping = Mapping::of(&[
    may("name", &NAME),
    may("id", &NON_EMPTY),
    may("continue-on-error", &CONTINUE),
    must("wait", &NON_EMPTY_ONE_OR_MORE),
]);

static WAIT_ALL: Mapping = Mapping::of(&[
    may("name", &NAME),
    may("id", &NON_EMPTY),
    may("continue-on-error", &CONTINUE),
    must("wait-all", &Definition::of(&[Accepted::Null, Accepted::Boolean])),
]);

static CANCEL: Mapping = Mapping::of(&[
    may("name", &NAME),
    may("id", &NON_EMPTY),
    may("continue-on-error", &CONTINUE),
    must("cancel", &NON_EMPTY),
]);

static PARALLEL: Mapping = Mapping::of(&[must("parallel", &STEPS)]);

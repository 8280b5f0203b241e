//! The schema of `action.yml`, for each kind of action. Rules: GitHub, "Metadata syntax"; actions/runner
//! `action_yaml.json`. GitHub validates with the latter, which allows unknown keys at the top level and in
//! inputs.

use super::scopes::{ACTION_CONDITION, ACTION_CONTAINER, ACTION_INPUT, ACTION_OUTPUT, ACTION_STEP};
use super::{ANY, Definition, Mapping, NON_EMPTY, Property, TEXT, ValueType, optional, required};

macro_rules! action {
    ($outputs:expr, $runs:expr) => {
        Definition::new(&[ValueType::Map(&Mapping {
            properties: &[
                optional("name", &TEXT),
                optional("description", &TEXT),
                optional("inputs", &INPUTS),
                optional("outputs", $outputs),
                required("runs", &Definition::new(&[ValueType::Map($runs)])),
            ],
            others: Some((&NON_EMPTY, &ANY)),
        })])
    };
}

pub(crate) static COMPOSITE_ACTION: Definition = action!(&OUTPUTS, &COMPOSITE);
pub(crate) static CONTAINER_ACTION: Definition = action!(&ANY, &CONTAINER);
pub(crate) static JAVASCRIPT_ACTION: Definition = action!(&ANY, &NODE);

static INPUTS: Definition =
    Definition::new(&[ValueType::Null, ValueType::Map(&Mapping::with_any_keys(&NON_EMPTY, &INPUT))]);
static OUTPUTS: Definition =
    Definition::new(&[ValueType::Null, ValueType::Map(&Mapping::with_any_keys(&NON_EMPTY, &OUTPUT))]);

static INPUT: Definition = Definition::new(&[
    ValueType::Null,
    ValueType::Map(&Mapping {
        properties: &[optional("default", &Definition::with_scope(ACTION_INPUT, &[ValueType::Text]))],
        others: Some((&NON_EMPTY, &ANY)),
    }),
]);

static OUTPUT: Definition = Definition::new(&[ValueType::Map(&Mapping::new(&[
    optional("description", &TEXT),
    optional("value", &Definition::with_scope(ACTION_OUTPUT, &[ValueType::Text])),
]))]);

static COMPOSITE: Mapping = Mapping::new(&[required("using", &NON_EMPTY), required("steps", &STEPS)]);

static CONTAINER: Mapping = Mapping {
    properties: &[
        required("using", &NON_EMPTY),
        required("image", &NON_EMPTY),
        optional("entrypoint", &NON_EMPTY),
        optional("args", &Definition::new(&[ValueType::List(&IN_CONTAINER)])),
        optional(
            "env",
            &Definition::with_scope(
                ACTION_CONTAINER,
                &[ValueType::Map(&Mapping::with_any_keys(&NON_EMPTY, &TEXT))],
            ),
        ),
        optional("pre-entrypoint", &NON_EMPTY),
        optional("pre-if", &NON_EMPTY),
        optional("post-entrypoint", &NON_EMPTY),
        optional("post-if", &NON_EMPTY),
    ],
    others: Some((&NON_EMPTY, &ANY)),
};
static IN_CONTAINER: Definition = Definition::with_scope(ACTION_CONTAINER, &[ValueType::Text]);

static NODE: Mapping = Mapping {
    properties: &[
        required("using", &NON_EMPTY),
        required("main", &NON_EMPTY),
        optional("pre", &NON_EMPTY),
        optional("pre-if", &NON_EMPTY),
        optional("post", &NON_EMPTY),
        optional("post-if", &NON_EMPTY),
    ],
    others: Some((&NON_EMPTY, &ANY)),
};

static STEPS: Definition =
    Definition::new(&[ValueType::List(&Definition::new(&[ValueType::Map(&RUN), ValueType::Map(&USES)]))]);
static IN_STEP: Definition = Definition::with_scope(ACTION_STEP, &[ValueType::Text]);
static TEXTS: Definition =
    Definition::with_scope(ACTION_STEP, &[ValueType::Map(&Mapping::with_any_keys(&NON_EMPTY, &TEXT))]);

const NAME: Property = optional("name", &IN_STEP);
const ID: Property = optional("id", &NON_EMPTY);
const IF: Property = optional("if", &Definition::with_scope(ACTION_CONDITION, &[ValueType::Text]));
const CONTINUE: Property =
    optional("continue-on-error", &Definition::with_scope(ACTION_STEP, &[ValueType::Boolean]));
const ENV: Property = optional("env", &TEXTS);

static RUN: Mapping = Mapping::new(&[
    NAME,
    ID,
    IF,
    required("run", &IN_STEP),
    ENV,
    CONTINUE,
    optional("working-directory", &IN_STEP),
    optional("shell", &IN_STEP),
]);

static USES: Mapping =
    Mapping::new(&[NAME, ID, IF, required("uses", &NON_EMPTY), CONTINUE, optional("with", &TEXTS), ENV]);

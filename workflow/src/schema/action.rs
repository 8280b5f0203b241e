//! The schema of `action.yml`, for each kind of action. Rules: GitHub, "Metadata syntax"; actions/runner
//! `action_yaml.json`, which GitHub itself uses: it allows other keys at the top level and in an input.

use super::scopes::{ACTION_CONDITION, ACTION_CONTAINER, ACTION_INPUT, ACTION_OUTPUT, ACTION_STEP};
use super::{ANY, Accepted, Definition, Mapping, NON_EMPTY, Property, TEXT, may, must};

macro_rules! action {
    ($outputs:expr, $runs:expr) => {
        Definition::of(&[Accepted::Map(&Mapping {
            properties: &[
                may("name", &TEXT),
                may("description", &TEXT),
                may("inputs", &INPUTS),
                may("outputs", $outputs),
                must("runs", &Definition::of(&[Accepted::Map($runs)])),
            ],
            others: Some((&NON_EMPTY, &ANY)),
        })])
    };
}

pub(crate) static COMPOSITE_ACTION: Definition = action!(&OUTPUTS, &COMPOSITE);
pub(crate) static CONTAINER_ACTION: Definition = action!(&ANY, &CONTAINER);
pub(crate) static NODE_ACTION: Definition = action!(&ANY, &NODE);

static INPUTS: Definition =
    Definition::of(&[Accepted::Null, Accepted::Map(&Mapping::loose(&NON_EMPTY, &INPUT))]);
static OUTPUTS: Definition =
    Definition::of(&[Accepted::Null, Accepted::Map(&Mapping::loose(&NON_EMPTY, &OUTPUT))]);

static INPUT: Definition = Definition::of(&[
    Accepted::Null,
    Accepted::Map(&Mapping {
        properties: &[may("default", &Definition::within(ACTION_INPUT, &[Accepted::Text]))],
        others: Some((&NON_EMPTY, &ANY)),
    }),
]);

static OUTPUT: Definition = Definition::of(&[Accepted::Map(&Mapping::of(&[
    may("description", &TEXT),
    may("value", &Definition::within(ACTION_OUTPUT, &[Accepted::Text])),
]))]);

static COMPOSITE: Mapping = Mapping::of(&[must("using", &NON_EMPTY), must("steps", &STEPS)]);

static CONTAINER: Mapping = Mapping {
    properties: &[
        must("using", &NON_EMPTY),
        must("image", &NON_EMPTY),
        may("entrypoint", &NON_EMPTY),
        may("args", &Definition::of(&[Accepted::List(&IN_CONTAINER)])),
        may(
            "env",
            &Definition::within(ACTION_CONTAINER, &[Accepted::Map(&Mapping::loose(&NON_EMPTY, &TEXT))]),
        ),
        may("pre-entrypoint", &NON_EMPTY),
        may("pre-if", &NON_EMPTY),
        may("post-entrypoint", &NON_EMPTY),
        may("post-if", &NON_EMPTY),
    ],
    others: Some((&NON_EMPTY, &ANY)),
};
static IN_CONTAINER: Definition = Definition::within(ACTION_CONTAINER, &[Accepted::Text]);

static NODE: Mapping = Mapping {
    properties: &[
        must("using", &NON_EMPTY),
        must("main", &NON_EMPTY),
        may("pre", &NON_EMPTY),
        may("pre-if", &NON_EMPTY),
        may("post", &NON_EMPTY),
        may("post-if", &NON_EMPTY),
    ],
    others: Some((&NON_EMPTY, &ANY)),
};

static STEPS: Definition =
    Definition::of(&[Accepted::List(&Definition::of(&[Accepted::Map(&RUN), Accepted::Map(&USES)]))]);
static IN_STEP: Definition = Definition::within(ACTION_STEP, &[Accepted::Text]);
static TEXTS: Definition =
    Definition::within(ACTION_STEP, &[Accepted::Map(&Mapping::loose(&NON_EMPTY, &TEXT))]);

const NAME: Property = may("name", &IN_STEP);
const ID: Property = may("id", &NON_EMPTY);
const IF: Property = may("if", &Definition::within(ACTION_CONDITION, &[Accepted::Text]));
const CONTINUE: Property = may("continue-on-error", &Definition::within(ACTION_STEP, &[Accepted::Boolean]));
const ENV: Property = may("env", &TEXTS);

static RUN: Mapping = Mapping::of(&[
    NAME,
    ID,
    IF,
    must("run", &IN_STEP),
    ENV,
    CONTINUE,
    may("working-directory", &IN_STEP),
    may("shell", &IN_STEP),
]);

static USES: Mapping =
    Mapping::of(&[NAME, ID, IF, must("uses", &NON_EMPTY), CONTINUE, may("with", &TEXTS), ENV]);

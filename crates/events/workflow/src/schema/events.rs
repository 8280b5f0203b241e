//! The schema of `on`: events and their filters. Rules: GitHub, "Events that trigger workflows", and the
//! relaxed definitions in actions/runner `workflow-v1.0.json`, by which GitHub reads a file that it runs. They
//! take any activity type and further keys, except in `workflow_call`.

use super::scopes::{RUN_NAME, WORKFLOW_OUTPUT};
use super::{ANY, BOOLEAN, Definition, Mapping, NON_EMPTY, Property, TEXT, ValueType, optional, required};

pub(crate) static ON: Definition = Definition::new(&[
    ValueType::Words(&NAMES),
    ValueType::List(&NAME),
    ValueType::Map(&Mapping::new(&EVENTS)),
]);
static NAME: Definition = Definition::new(&[ValueType::Words(&NAMES)]);

static NAMES: [&str; EVENTS.len()] = {
    let mut names = [""; EVENTS.len()];
    let mut i = 0;
    while i < names.len() {
        names[i] = EVENTS[i].name;
        i += 1;
    }
    names
};

const IGNORED_FILTERS: ValueType = ValueType::IgnoringOtherKeys("this event has no filter");

static NO_OPTIONS: Definition =
    Definition::new(&[ValueType::Null, ValueType::Map(&Mapping::new(&[])), IGNORED_FILTERS]);

static STRINGS: Definition =
    Definition::new(&[ValueType::Null, ValueType::List(&NON_EMPTY), ValueType::NonEmpty]);

/// Defines the schema of an event that accepts the given optional keys.
macro_rules! event {
    ($($key:expr),* $(,)?) => {{
        static KEYS: Mapping = Mapping::new(&[$($key),*]);
        static EVENT: Definition = Definition::new(&[ValueType::Null, ValueType::Map(&KEYS), IGNORED_FILTERS]);
        &EVENT
    }};
}

/// Defines an event's `types` key, which takes any strings. The given words are the documented types.
macro_rules! types {
    ($($word:literal)*) => {{
        static TYPES: Definition = Definition::new(&[
            ValueType::Words(&[$($word),*]),
            ValueType::Null,
            ValueType::List(&NON_EMPTY),
            ValueType::NonEmpty,
        ]);
        optional("types", &TYPES)
    }};
}

/// Defines a filter key, which takes one pattern or a list of patterns.
const fn filter(name: &'static str) -> Property {
    optional(name, &STRINGS)
}

const EVENTS: [Property; 40] = [
    optional("branch_protection_rule", event!(types!("created" "edited" "deleted"))),
    optional("check_run", event!(types!("completed" "created" "rerequested" "requested_action"))),
    optional("check_suite", event!(types!("completed"))),
    optional("create", &NO_OPTIONS),
    optional("delete", &NO_OPTIONS),
    optional("deployment", &NO_OPTIONS),
    optional("deployment_status", &NO_OPTIONS),
    optional(
        "discussion",
        event!(types!("created" "edited" "deleted" "transferred" "pinned" "unpinned" "labeled" "unlabeled"
        "locked" "unlocked" "category_changed" "answered" "unanswered")),
    ),
    optional("discussion_comment", event!(types!("created" "edited" "deleted"))),
    optional("dynamic", &NO_OPTIONS),
    optional("fork", &NO_OPTIONS),
    optional("gollum", &NO_OPTIONS),
    optional(
        "image_version",
        event!(types!("created" "ready" "deleted"), filter("names"), filter("versions")),
    ),
    optional("interactive_component", &NO_OPTIONS),
    optional("issue_comment", event!(types!("created" "edited" "deleted"))),
    optional(
        "issues",
        event!(types!("opened" "edited" "deleted" "transferred" "pinned" "unpinned" "closed" "reopened"
        "assigned" "unassigned" "labeled" "unlabeled" "locked" "unlocked" "milestoned" "demilestoned" "field_added"
        "field_removed" "typed" "untyped")),
    ),
    optional("label", event!(types!("created" "edited" "deleted"))),
    optional("member", event!(types!("added" "edited" "removed"))),
    optional(
        "merge_group",
        event!(types!("checks_requested"), filter("branches"), filter("branches-ignore")),
    ),
    optional("milestone", event!(types!("created" "closed" "opened" "edited" "deleted"))),
    optional("page_build", &NO_OPTIONS),
    optional("project", event!(types!("created" "closed" "reopened" "edited" "deleted"))),
    optional("project_card", event!(types!("created" "moved" "converted" "edited" "deleted"))),
    optional("project_column", event!(types!("created" "updated" "moved" "deleted"))),
    optional("public", &NO_OPTIONS),
    optional("pull_request", &PULL_REQUEST),
    optional("pull_request_comment", event!(types!("created" "edited" "deleted"))),
    optional("pull_request_review", event!(types!("submitted" "edited" "dismissed"))),
    optional("pull_request_review_comment", event!(types!("created" "edited" "deleted"))),
    optional("pull_request_target", &PULL_REQUEST),
    optional(
        "push",
        event!(
            filter("branches"),
            filter("branches-ignore"),
            filter("tags"),
            filter("tags-ignore"),
            filter("paths"),
            filter("paths-ignore")
        ),
    ),
    optional("registry_package", event!(types!("published" "updated"))),
    optional(
        "release",
        event!(types!("published" "unpublished" "created" "edited" "deleted" "prereleased" "released")),
    ),
    optional("repository_dispatch", event!(filter("types"))),
    optional("schedule", &SCHEDULE),
    optional("status", &NO_OPTIONS),
    optional("watch", event!(types!("started"))),
    optional("workflow_call", &WORKFLOW_CALL),
    optional("workflow_dispatch", &WORKFLOW_DISPATCH),
    optional(
        "workflow_run",
        event!(
            types!("requested" "completed" "in_progress"),
            filter("workflows"),
            filter("branches"),
            filter("branches-ignore")
        ),
    ),
];

/// Returns the activity types that GitHub documents for an event. Empty if the event has no types, or if
/// it accepts arbitrary types as `repository_dispatch` does.
pub(crate) fn activity_types(event: &str) -> &'static [&'static str] {
    static MAPPING: Mapping = Mapping::new(&EVENTS);
    let maps = |definition: &'static Definition| {
        definition.accepted.iter().find_map(|one| match one {
            ValueType::Map(mapping) => mapping.property("types"),
            _ => None,
        })
    };
    let types = MAPPING.property(event).and_then(|event| maps(event.definition));
    let words = |one: &'static ValueType| match one {
        ValueType::Words(words) => Some(*words),
        _ => None,
    };
    types.and_then(|types| types.definition.accepted.iter().find_map(words)).unwrap_or_default()
}

static PULL_REQUEST: Definition = Definition::new(&[
    ValueType::Null,
    IGNORED_FILTERS,
    ValueType::Map(&Mapping::new(&[
        types!("assigned" "unassigned" "labeled" "unlabeled" "opened" "edited" "closed" "reopened" "synchronize"
            "converted_to_draft" "locked" "unlocked" "enqueued" "dequeued" "milestoned" "demilestoned"
            "ready_for_review" "review_requested" "review_request_removed" "auto_merge_enabled"
            "auto_merge_disabled" "stacked"),
        filter("branches"),
        filter("branches-ignore"),
        filter("paths"),
        filter("paths-ignore"),
    ])),
]);

static SCHEDULE: Definition = Definition::new(&[ValueType::List(&Definition::new(&[
    ValueType::Map(&Mapping::new(&[required("cron", &NON_EMPTY), optional("timezone", &NON_EMPTY)])),
    ValueType::IgnoringOtherKeys("a schedule has no key"),
]))]);

static INPUT_DEFAULT: [ValueType; 3] = [ValueType::Text, ValueType::Boolean, ValueType::Number];

static WORKFLOW_CALL: Definition = Definition::new(&[
    ValueType::Null,
    ValueType::Map(&Mapping::new(&[
        optional(
            "inputs",
            &Definition::new(&[ValueType::Map(&Mapping::with_any_keys(&NON_EMPTY, &CALL_INPUT))]),
        ),
        optional(
            "secrets",
            &Definition::new(&[ValueType::Map(&Mapping::with_any_keys(&NON_EMPTY, &CALL_SECRET))]),
        ),
        optional(
            "outputs",
            &Definition::new(&[ValueType::Map(&Mapping::with_any_keys(&NON_EMPTY, &CALL_OUTPUT))]),
        ),
    ])),
]);

static CALL_INPUT: Definition = Definition::new(&[ValueType::Map(&Mapping::new(&[
    optional("description", &TEXT),
    required("type", &Definition::new(&[ValueType::Words(&["string", "boolean", "number"])])),
    optional("required", &BOOLEAN),
    optional("default", &Definition::with_scope(RUN_NAME, &INPUT_DEFAULT)),
]))]);

static CALL_SECRET: Definition = Definition::new(&[
    ValueType::Null,
    ValueType::Map(&Mapping::new(&[optional("description", &TEXT), optional("required", &BOOLEAN)])),
]);

static CALL_OUTPUT: Definition = Definition::new(&[ValueType::Map(&Mapping::new(&[
    optional("description", &TEXT),
    required("value", &Definition::with_scope(WORKFLOW_OUTPUT, &[ValueType::Text])),
]))]);

static WORKFLOW_DISPATCH: Definition = Definition::new(&[
    ValueType::Null,
    ValueType::Map(&Mapping::new(&[optional(
        "inputs",
        &Definition::new(&[
            ValueType::Null,
            ValueType::Map(&Mapping::with_any_keys(&NON_EMPTY, &DISPATCH_INPUT)),
        ]),
    )])),
    ValueType::IgnoringOtherKeys("this event has no key"),
]);

static DISPATCH_INPUT: Definition = Definition::new(&[
    ValueType::Null,
    ValueType::Map(&Mapping::new(&[
        optional("description", &TEXT),
        optional("type", &TEXT),
        optional("required", &BOOLEAN),
        optional("default", &Definition::new(&INPUT_DEFAULT)),
        optional("options", &ANY),
    ])),
    ValueType::IgnoringOtherKeys("an input has no key"),
]);

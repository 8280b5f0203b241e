//! The schema of workflow files: which keys exist, what values they take, and what their expressions may use.
//!
//! The schema is data: tables of [`Definition`]s, one file for each part of a workflow, and one reader for
//! all of them. The facts come from GitHub's documentation ("Workflow syntax", "Contexts reference", "Events
//! that trigger workflows"), checked against actions/languageservices
//! `workflow-parser/src/workflow-v1.0.json`.

mod action;
mod container;
mod events;
mod job;
mod read;
mod scalar;
mod scopes;
mod step;
mod whole_expressions;
mod workflow;

pub(crate) use action::{COMPOSITE_ACTION, CONTAINER_ACTION, NODE_ACTION};
pub(crate) use events::activity_types;
pub(crate) use read::{AMBIGUOUS_MAP_MESSAGE, read};
pub(crate) use scalar::{first_line, message_with_hint, read_text};
pub(crate) use scopes::{ACTION_CONDITION, JOB_SECRETS, STEP_CONDITION, WORKFLOW_OUTPUT};
pub(crate) use scopes::{JOB as IN_JOB, JOB_CONDITION};

use crate::expression::Scope;

/// The values allowed in one place.
pub(crate) struct Definition {
    /// What expressions may use here. None means the same as in the enclosing value. An empty scope allows no
    /// expressions.
    pub scope: Option<Scope>,
    /// The value must match one of these.
    pub accepted: &'static [ValueType],
}

pub(crate) enum ValueType {
    Null,
    Boolean,
    Number,
    /// Numbers, booleans and null are accepted and converted.
    Text,
    /// Text with at least one character.
    NonEmpty,
    /// One of these words.
    Words(&'static [&'static str]),
    List(&'static Definition),
    Map(&'static Mapping),
    /// With a map: GitHub ignores these keys, unless the map has them. They get a warning.
    Ignoring(&'static [&'static str]),
    /// Troupe's own YAML, which `compile` reads.
    Foreign,
}

pub(crate) struct Mapping {
    pub properties: &'static [Property],
    /// The definitions of all other keys and their values. None if no other keys are allowed.
    pub others: Option<(&'static Definition, &'static Definition)>,
}

pub(crate) struct Property {
    pub name: &'static str,
    pub definition: &'static Definition,
    pub required: bool,
}

impl Definition {
    /// With the scope of the enclosing value.
    pub(crate) const fn new(accepted: &'static [ValueType]) -> Self {
        Self { scope: None, accepted }
    }

    pub(crate) const fn with_scope(scope: Scope, accepted: &'static [ValueType]) -> Self {
        Self { scope: Some(scope), accepted }
    }
}

impl Mapping {
    pub(crate) const fn new(properties: &'static [Property]) -> Self {
        Self { properties, others: None }
    }

    /// A map whose keys the file's author chooses.
    pub(crate) const fn with_any_keys(key: &'static Definition, value: &'static Definition) -> Self {
        Self { properties: &[], others: Some((key, value)) }
    }

    pub(crate) fn property(&self, name: &str) -> Option<&'static Property> {
        self.properties.iter().find(|property| property.name == name)
    }
}

/// An optional key.
pub(crate) const fn optional(name: &'static str, definition: &'static Definition) -> Property {
    Property { name, definition, required: false }
}

/// A required key.
pub(crate) const fn required(name: &'static str, definition: &'static Definition) -> Property {
    Property { name, definition, required: true }
}

pub(crate) static TEXT: Definition = Definition::new(&[ValueType::Text]);
pub(crate) static NON_EMPTY: Definition = Definition::new(&[ValueType::NonEmpty]);
pub(crate) static BOOLEAN: Definition = Definition::new(&[ValueType::Boolean]);
pub(crate) static NUMBER: Definition = Definition::new(&[ValueType::Number]);
/// A single value or a list.
pub(crate) static NON_EMPTY_ONE_OR_MORE: Definition =
    Definition::new(&[ValueType::List(&NON_EMPTY), ValueType::NonEmpty]);
pub(crate) static NON_EMPTY_LIST: Definition = Definition::new(&[ValueType::List(&NON_EMPTY)]);
pub(crate) static TEXT_LIST: Definition = Definition::new(&[ValueType::List(&TEXT)]);
/// Any YAML value.
pub(crate) static ANY: Definition = Definition::new(&[
    ValueType::Null,
    ValueType::Boolean,
    ValueType::Number,
    ValueType::Text,
    ValueType::List(&ANY),
    ValueType::Map(&ANY_MAP),
]);
static ANY_MAP: Mapping = Mapping::with_any_keys(&TEXT, &ANY);
pub(crate) static ANY_LIST: Definition = Definition::new(&[ValueType::List(&ANY)]);
pub(crate) use whole_expressions::refuse_whole_expressions;
/// The whole file.
pub(crate) use workflow::WORKFLOW;

#[cfg(test)]
mod tests;

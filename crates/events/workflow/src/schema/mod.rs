//! The schema of workflow files: which keys exist, what values they take, and what their expressions may use.
//!
//! The schema is data: tables of [`Definition`]s, one file for each part of a workflow, and one reader for
//! all of them. The facts come from GitHub's documentation ("Workflow syntax", "Contexts reference", "Events
//! that trigger workflows"), checked against actions/languageservices
//! `workflow-parser/src/workflow-v1.0.json`.

mod action;
mod computed;
mod container;
mod events;
mod job;
mod read;
mod scalar;
mod scopes;
mod step;
mod workflow;

pub(crate) use action::{COMPOSITE_ACTION, CONTAINER_ACTION, JAVASCRIPT_ACTION};
pub(crate) use computed::{evaluate, has_computed_parts, read_value};
pub(crate) use container::{CONTAINER, SERVICE, SERVICES};
pub(crate) use events::activity_types;
pub(crate) use job::{ENVIRONMENT, JOB_CONCURRENCY, RUNS_ON};
pub(crate) use read::read;
pub(crate) use scalar::find_closing_braces;
pub(crate) use scalar::{first_line, message_with_hint, read_text};
pub(crate) use scopes::{ACTION_CONDITION, JOB_SECRETS, STEP_CONDITION, WORKFLOW_OUTPUT};
pub(crate) use scopes::{JOB as IN_JOB, JOB_CONDITION};

use crate::expression::Scope;

/// Describes which values are allowed at one place in the file.
pub(crate) struct Definition {
    /// The contexts and functions that expressions may use here. None inherits the enclosing value's scope.
    /// An empty scope allows no expressions.
    pub scope: Option<Scope>,
    /// The value must match one of these types.
    pub accepted: &'static [ValueType],
}

pub(crate) enum ValueType {
    Null,
    Boolean,
    Number,
    /// A string. Numbers, booleans and null are accepted and converted to strings.
    Text,
    /// Text with at least one character.
    NonEmpty,
    /// One of these words.
    Words(&'static [&'static str]),
    List(&'static Definition),
    Map(&'static Mapping),
    /// GitHub ignores the keys that the definition's `Map` does not declare. Troupe warns about each, with
    /// these words before the key.
    IgnoringOtherKeys(&'static str),
    /// Troupe-specific YAML. The schema does not check it, and `compile` parses it later.
    Foreign,
}

pub(crate) struct Mapping {
    pub properties: &'static [Property],
    /// The key and value definitions for keys that are not in `properties`. None if such keys are not
    /// allowed.
    pub others: Option<(&'static Definition, &'static Definition)>,
}

pub(crate) struct Property {
    pub name: &'static str,
    pub definition: &'static Definition,
    pub required: bool,
}

impl Definition {
    /// Creates a definition that inherits the enclosing value's scope.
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

    /// Creates a map definition with user-defined keys.
    pub(crate) const fn with_any_keys(key: &'static Definition, value: &'static Definition) -> Self {
        Self { properties: &[], others: Some((key, value)) }
    }

    pub(crate) fn property(&self, name: &str) -> Option<&'static Property> {
        self.properties.iter().find(|property| property.name == name)
    }
}

pub(crate) const fn optional(name: &'static str, definition: &'static Definition) -> Property {
    Property { name, definition, required: false }
}

pub(crate) const fn required(name: &'static str, definition: &'static Definition) -> Property {
    Property { name, definition, required: true }
}

pub(crate) static TEXT: Definition = Definition::new(&[ValueType::Text]);
pub(crate) static NON_EMPTY: Definition = Definition::new(&[ValueType::NonEmpty]);
pub(crate) static BOOLEAN: Definition = Definition::new(&[ValueType::Boolean]);
pub(crate) static NUMBER: Definition = Definition::new(&[ValueType::Number]);
/// Accepts one non-empty string or a list of them.
pub(crate) static NON_EMPTY_ONE_OR_MORE: Definition =
    Definition::new(&[ValueType::List(&NON_EMPTY), ValueType::NonEmpty]);
pub(crate) static NON_EMPTY_LIST: Definition = Definition::new(&[ValueType::List(&NON_EMPTY)]);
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
pub(crate) use workflow::WORKFLOW;
pub use workflow::is_permission;

#[cfg(test)]
mod tests;

//! Parses YAML into a tree with positions, within limits on size, depth and number of values.
//!
//! Scalars have the types of YAML's core schema. Anchors and aliases are resolved, as on GitHub. Each alias
//! counts against the limits like a full copy of its value, so that a small file cannot expand without bound.
//! Duplicate keys are kept for the caller to report.

mod indentation;
mod parse;
mod scalar;

pub(crate) use parse::parse;
pub(crate) use scalar::{Scalar, ScalarType, number_text};

use crate::budget::{Budget, ENTRY_OVERHEAD_BYTES};
use crate::diagnostic::Position;

pub(crate) const TAG_HINT: &str = "YAML reads a leading ! as a tag: put the value in quotes";

/// Maximum size of a YAML file.
const MAX_BYTES: usize = 1024 * 1024;
/// Maximum nesting depth, as on GitHub.
const MAX_DEPTH: usize = 50;
/// Maximum number of values in a file, after aliases are resolved.
const MAX_VALUES: usize = 20_000;
/// Limits the total text of a file's keys and values. Only a file with aliases can reach this limit.
const TEXT_BUDGET: Budget = Budget::mebibytes(2);
/// Limits the copies of anchored values that are kept for resolving aliases. A value is copied once for each
/// anchor that encloses it.
const ANCHORS_BUDGET: Budget = Budget::mebibytes(16);

/// A YAML value and its start position.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Node {
    pub at: Position,
    pub value: Value,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Value {
    Scalar(Scalar),
    List(Vec<Node>),
    /// The entries in file order, including duplicate keys.
    Map(Vec<(Key, Node)>),
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Key {
    pub at: Position,
    pub text: String,
}

impl Node {
    /// Describes the value's type for error messages, such as "a list".
    pub(crate) fn kind(&self) -> &'static str {
        match &self.value {
            Value::Scalar(_) if self.is_null() => "empty",
            Value::Scalar(_) => "a single value",
            Value::List(_) => "a list",
            Value::Map(_) => "a map",
        }
    }

    /// Approximate memory use in bytes.
    pub(crate) fn size(&self) -> usize {
        let content = match &self.value {
            Value::Scalar(scalar) => scalar.text.len(),
            Value::List(items) => items.iter().map(Self::size).sum(),
            Value::Map(entries) => entries.iter().map(|(key, value)| key.text.len() + value.size()).sum(),
        };
        ENTRY_OVERHEAD_BYTES + content
    }

    pub(crate) fn is_null(&self) -> bool {
        matches!(&self.value, Value::Scalar(scalar) if scalar.plain == ScalarType::Null)
    }
}

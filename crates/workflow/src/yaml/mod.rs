//! Parses YAML into a tree with positions, within limits on size, depth and number of values.
//!
//! Scalars have the types of YAML's core schema. Anchors and aliases are resolved, as GitHub does since 2025.
//! An aliased value counts with its values and bytes each time it is used, so that a small file cannot expand
//! beyond the limits.
//! Duplicate keys are kept, and the caller reports them.

mod indentation;
mod parse;
mod scalar;

pub(crate) use parse::parse;
pub(crate) use scalar::{Scalar, ScalarType, number_text};

use crate::budget::{Budget, ENTRY_OVERHEAD_BYTES};
use crate::diagnostic::Position;

pub(crate) const TAG_HINT: &str = "YAML reads a leading ! as a tag: put the value in quotes";

/// In bytes.
const MAX_BYTES: usize = 1024 * 1024;
/// Matches GitHub's value.
const MAX_DEPTH: usize = 50;
/// Per file.
const MAX_VALUES: usize = 20_000;
/// For the text of all keys and values of a file. No file without aliases reaches it.
const TEXT_BUDGET: Budget = Budget::mebibytes(2);
/// For the copies that are kept for aliases. A value is copied once for each anchor around it.
const ANCHORS_BUDGET: Budget = Budget::mebibytes(16);

/// A value and where it begins.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Node {
    pub at: Position,
    pub value: Value,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Value {
    Scalar(Scalar),
    List(Vec<Node>),
    /// In order, with duplicate keys.
    Map(Vec<(Key, Node)>),
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Key {
    pub at: Position,
    pub text: String,
}

impl Node {
    /// The type, for messages.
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

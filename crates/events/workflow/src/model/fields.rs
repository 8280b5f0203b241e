//! Helpers that extract typed values from a [`Template`]. They skip invalid values, which the schema check
//! has already reported.

use crate::diagnostic::Position;
use crate::expression::Expression;
use crate::template::{Content, Template};

/// A value with its position in the file.
#[derive(Debug, Clone, PartialEq)]
pub struct Located<T> {
    pub at: Position,
    pub value: T,
}

/// Either a literal value or an expression that is evaluated later.
#[derive(Debug, Clone, PartialEq)]
pub enum Dynamic<T> {
    Literal(T),
    Computed(Expression),
}

impl<T> Dynamic<T> {
    /// Returns the value, or None if it is an expression.
    #[must_use]
    pub fn literal(&self) -> Option<&T> {
        match self {
            Self::Literal(value) => Some(value),
            Self::Computed(_) => None,
        }
    }
}

/// A map entry whose key is plain text.
pub(super) struct Entry<'a> {
    pub key: &'a str,
    pub at: Position,
    pub value: &'a Template,
}

impl Entry<'_> {
    pub(super) fn name(&self) -> Located<String> {
        Located { at: self.at, value: self.key.to_owned() }
    }
}

/// Iterates over the map entries that have literal keys. Yields nothing if the template is not a map.
pub(super) fn entries(template: &Template) -> impl Iterator<Item = Entry<'_>> {
    let entries = match &template.content {
        Content::Map(entries) => entries.as_slice(),
        _ => &[],
    };
    entries.iter().filter_map(|(key, value)| match &key.content {
        Content::Text(text) => Some(Entry { key: text, at: key.at, value }),
        _ => None,
    })
}

/// Returns a map's literal keys in file order.
pub(super) fn keys(template: &Template) -> Vec<Located<String>> {
    entries(template).map(|entry| entry.name()).collect()
}

pub(super) fn get<'a>(template: &'a Template, key: &str) -> Option<&'a Template> {
    template.get(key)
}

/// Returns a copy of a value whose keys are known only after evaluation.
pub(super) fn whole(template: &Template) -> Option<Template> {
    template.has_computed_keys().then(|| template.clone())
}

/// Reads a scalar as either literal text or an expression.
pub(super) fn text(template: &Template) -> Option<Located<Dynamic<String>>> {
    let value = match &template.content {
        Content::Expression(expression) => Dynamic::Computed(expression.clone()),
        _ => Dynamic::Literal(template.text()?),
    };
    Some(Located { at: template.at, value })
}

/// Reads a key that a map must have. Returns an empty text if the key may yet come from an expression.
pub(super) fn required_text(map: &Template, key: &str) -> Option<Located<Dynamic<String>>> {
    let empty = || Located { at: map.at, value: Dynamic::Literal(String::new()) };
    get(map, key).and_then(text).or_else(|| map.has_computed_keys().then(empty))
}

/// Reads a scalar as literal text. Returns None for an expression.
pub(super) fn literal_text(template: &Template) -> Option<Located<String>> {
    Some(Located { at: template.at, value: template.text()? })
}

pub(super) fn boolean(template: &Template) -> Option<Located<Dynamic<bool>>> {
    let value = match &template.content {
        Content::Boolean(value) => Dynamic::Literal(*value),
        Content::Expression(expression) => Dynamic::Computed(expression.clone()),
        _ => return None,
    };
    Some(Located { at: template.at, value })
}

pub(super) fn number(template: &Template) -> Option<Located<Dynamic<f64>>> {
    let value = match &template.content {
        Content::Number(value) => Dynamic::Literal(*value),
        Content::Expression(expression) => Dynamic::Computed(expression.clone()),
        _ => return None,
    };
    Some(Located { at: template.at, value })
}

/// Reads a single string or a list of strings. Skips expressions.
pub(super) fn literal_list(template: &Template) -> Vec<Located<String>> {
    match &template.content {
        Content::List(items) => items.iter().filter_map(literal_text).collect(),
        _ => literal_text(template).into_iter().collect(),
    }
}

/// Reads a single string or a list of strings, any of which may be an expression.
pub(super) fn text_list(template: &Template) -> Vec<Located<Dynamic<String>>> {
    match &template.content {
        Content::List(items) => items.iter().filter_map(text).collect(),
        _ => text(template).into_iter().collect(),
    }
}

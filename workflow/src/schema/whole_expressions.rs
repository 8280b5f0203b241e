//! Finds expressions in place of a whole map, list or key, which the typed model cannot hold. GitHub
//! evaluates them before it reads the file. The model supports this only for `strategy`.

use super::job::STRATEGY;
use super::{Accepted, Definition, Mapping};
use crate::diagnostic::At;
use crate::template::{Content, Template};

/// An expression that the model cannot hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct WholeExpression {
    pub at: At,
    /// The key whose value contains the expression.
    pub of: String,
    /// True if the expression is only a key of that value.
    pub is_key: bool,
}

/// Finds all of them. `template` must have been read with `definition`.
pub(crate) fn whole_expressions(
    template: &Template,
    definition: &'static Definition,
) -> Vec<WholeExpression> {
    let mut found = Vec::new();
    walk("the file", template, definition, &mut found);
    found
}

fn walk(of: &str, template: &Template, definition: &'static Definition, found: &mut Vec<WholeExpression>) {
    if std::ptr::eq(definition, &raw const STRATEGY) {
        return;
    }
    let maps: Vec<&'static Mapping> = definition
        .accepted
        .iter()
        .filter_map(|form| if let Accepted::Map(map) = form { Some(*map) } else { None })
        .collect();
    let variables = maps.iter().any(|map| is_of_variables(map));
    match &template.content {
        Content::Expression(_) => {
            let whole =
                definition.accepted.iter().all(|form| matches!(form, Accepted::Map(_) | Accepted::List(_)));
            if whole && !variables {
                found.push(WholeExpression { at: template.at, of: of.to_owned(), is_key: false });
            }
        }
        Content::List(items) => {
            for form in definition.accepted {
                if let Accepted::List(item) = form {
                    items.iter().for_each(|one| walk(of, one, item, found));
                }
            }
        }
        Content::Map(entries) => {
            for (key, value) in entries {
                match &key.content {
                    Content::Text(name) => {
                        let property = maps.iter().rev().find_map(|map| map.property(name));
                        let others = maps.iter().find_map(|map| map.others).map(|(_, value)| value);
                        if let Some(next) = property.map(|property| property.definition).or(others) {
                            walk(name, value, next, found);
                        }
                    }
                    // `env` and similar maps support `${{ insert }}`.
                    Content::Insert if variables => {}
                    _ => found.push(WholeExpression { at: key.at, of: of.to_owned(), is_key: true }),
                }
            }
        }
        _ => {}
    }
}

/// True for maps of names and text such as `env`, where expressions for the whole map are supported.
fn is_of_variables(map: &Mapping) -> bool {
    let is_text = |value: &Definition| value.accepted.iter().any(|form| matches!(form, Accepted::Text));
    map.properties.is_empty() && map.others.is_some_and(|(_, value)| is_text(value))
}

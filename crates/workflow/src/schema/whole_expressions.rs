//! Finds expressions that stand for a whole map, list or key, which the typed model cannot represent. GitHub
//! evaluates such expressions before it interprets the value. Troupe supports them only for `strategy` and
//! for maps of strings such as `env`.

use super::job::STRATEGY;
use super::{Definition, Mapping, ValueType};
use crate::diagnostic::{Position, excerpt};
use crate::diagnostic_list::Diagnostics;
use crate::template::{Content, Template};

/// An expression that stands for a whole map, list or key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct WholeExpression {
    pub at: Position,
    /// The key whose value contains the expression.
    pub parent_key: String,
    /// True if the expression is a key within that value, false if it stands for a whole map or list.
    pub is_key: bool,
}

/// Finds all such expressions in a template. `template` must have been read with `definition`.
pub(crate) fn whole_expressions(
    template: &Template,
    definition: &'static Definition,
) -> Vec<WholeExpression> {
    let mut found = Vec::new();
    walk("the file", template, definition, &mut found);
    found
}

fn walk(
    parent_key: &str,
    template: &Template,
    definition: &'static Definition,
    found: &mut Vec<WholeExpression>,
) {
    if std::ptr::eq(definition, &raw const STRATEGY) {
        return;
    }
    let maps: Vec<&'static Mapping> = definition
        .accepted
        .iter()
        .filter_map(|form| if let ValueType::Map(map) = form { Some(*map) } else { None })
        .collect();
    let variables = maps.iter().any(|map| is_variable_map(map));
    match &template.content {
        Content::Expression(_) => {
            let whole =
                definition.accepted.iter().all(|form| matches!(form, ValueType::Map(_) | ValueType::List(_)));
            if whole && !variables {
                found.push(WholeExpression {
                    at: template.at,
                    parent_key: parent_key.to_owned(),
                    is_key: false,
                });
            }
        }
        Content::List(items) => {
            for form in definition.accepted {
                if let ValueType::List(item) = form {
                    items.iter().for_each(|one| walk(parent_key, one, item, found));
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
                    _ => found.push(WholeExpression {
                        at: key.at,
                        parent_key: parent_key.to_owned(),
                        is_key: true,
                    }),
                }
            }
        }
        _ => {}
    }
}

/// Returns true for maps of strings such as `env`, which may be given as a single expression.
fn is_variable_map(map: &Mapping) -> bool {
    let is_text = |value: &Definition| value.accepted.iter().any(|form| matches!(form, ValueType::Text));
    map.properties.is_empty() && map.others.is_some_and(|(_, value)| is_text(value))
}

/// Reports each expression that stands for a whole map, list or key as unsupported.
pub(crate) fn refuse_whole_expressions(
    template: &Template,
    definition: &'static Definition,
    diags: &mut Diagnostics,
) {
    for WholeExpression { at, parent_key, is_key } in whole_expressions(template, definition) {
        let parent_key = excerpt(&parent_key);
        let message = match is_key {
            true => format!(
                "an expression as a key in {parent_key} is not supported; write out the key \
                 and use an expression for its value"
            ),
            false => format!(
                "a single expression for {parent_key} is not supported; write out its entries \
                 and use expressions inside them"
            ),
        };
        diags.unsupported(at, message);
    }
}

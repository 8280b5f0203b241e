//! Converts parts of the model back to source text, with expressions wrapped in `${{ }}`.

use domain::{ComputedValue, Variables};

use crate::diagnostic::excerpt;
use crate::diagnostic_list::Diagnostics;
use crate::expression::Expression;
use crate::model::{Dynamic, Located};
use crate::template::{Content, Template};

fn expression_source(expression: &Expression) -> String {
    expression
        .interpolated
        .as_deref()
        .map_or_else(|| format!("${{{{ {} }}}}", expression.text()), str::to_owned)
}

/// Returns a literal value as text, or an expression wrapped in `${{ }}`.
pub(crate) fn source_text<T: ToString>(found: &Located<Dynamic<T>>) -> String {
    match &found.value {
        Dynamic::Literal(value) => value.to_string(),
        Dynamic::Computed(expression) => expression_source(expression),
    }
}

/// Returns the value's source text, or an empty string if the value is missing.
pub(super) fn optional_source_text<T: ToString>(found: Option<&Located<Dynamic<T>>>) -> String {
    found.map(source_text).unwrap_or_default()
}

/// Returns a scalar's source text, or None for a list or a map.
fn scalar(template: &Template) -> Option<String> {
    match &template.content {
        Content::Expression(expression) => Some(expression_source(expression)),
        _ => template.text(),
    }
}

/// Converts a map to ordered name-value pairs. An expression that yields a whole map, such as the value of
/// `${{ insert }}`, becomes a pair with an empty name.
pub(crate) fn variables(found: Option<&Template>) -> Variables {
    let Some(found) = found else { return Vec::new() };
    match &found.content {
        Content::Expression(expression) => vec![(String::new(), expression_source(expression))],
        Content::Map(entries) => {
            let entry = |(key, value): &(Template, Template)| match &key.content {
                Content::Insert => Some((String::new(), scalar(value)?)),
                Content::Expression(name) => Some((String::new(), one_entry_map(name, &operand(value)?))),
                _ => Some((scalar(key)?, scalar(value)?)),
            };
            entries.iter().filter_map(entry).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns an expression that yields a map with one entry.
fn one_entry_map(name: &Expression, value: &str) -> String {
    let name = name.text();
    let map =
        format!("fromJSON(format('{{{{{{0}}:{{1}}}}}}', toJSON(format('{{0}}', {name})), toJSON({value})))");
    format!("${{{{ {map} }}}}")
}

/// Returns a scalar as a part of a larger expression.
fn operand(template: &Template) -> Option<String> {
    match &template.content {
        Content::Expression(expression) => Some(format!("({})", expression.text())),
        _ => Some(format!("'{}'", template.text()?.replace('\'', "''"))),
    }
}

/// Returns an expression that yields `key` of a map with computed keys. If that is empty, the expression yields
/// `fallback`.
pub(super) fn computed_entry(map: &Template, key: &str, fallback: &str) -> String {
    let of_map = |map: &Template| Some(format!("{}['{key}']", operand(map)?));
    let mut choices = match &map.content {
        Content::Map(entries) => {
            Vec::from_iter(entries.iter().filter_map(|(name, value)| match &name.content {
                Content::Insert if matches!(value.content, Content::Expression(_)) => of_map(value),
                Content::Insert => operand(value.get(key)?),
                _ => Some(format!("{} == '{key}' && {}", operand(name)?, operand(value)?)),
            }))
        }
        _ => Vec::from_iter(of_map(map)),
    };
    choices.extend(operand(&Template { at: map.at, content: Content::Text(fallback.to_owned()) }));
    format!("${{{{ {} }}}}", choices.join(" || "))
}

/// Returns a source text that evaluates to exactly this text.
pub(crate) fn escape(text: &str) -> String {
    text.replace("${{", "${{ '${{' }}")
}

/// Converts a value of any form to the one that a job's specification stores.
pub(super) fn computed_value(template: &Template) -> ComputedValue {
    let text = |scalar: &Template| match &scalar.content {
        Content::Expression(expression) => expression_source(expression),
        _ => escape(&scalar.text().unwrap_or_default()),
    };
    match &template.content {
        Content::List(items) => ComputedValue::List(items.iter().map(computed_value).collect()),
        Content::Map(entries) => ComputedValue::Map(
            entries.iter().map(|(key, value)| (text(key), computed_value(value))).collect(),
        ),
        _ => ComputedValue::Text(text(template)),
    }
}

/// Works like [`variables`], but also reports invalid environment variable names and NUL characters.
pub(super) fn env(found: Option<&Template>, key_path: &str, diags: &mut Diagnostics) -> Variables {
    if let Some(Template { content: Content::Map(entries), .. }) = found {
        for (key, _) in entries {
            if let Some(name) = key.text()
                && (name.is_empty() || name.contains(['=', '\0', '\n']))
            {
                diags
                    .unsupported(key.at, format!("invalid variable name {:?} in {key_path}", excerpt(&name)));
            }
        }
    }
    refuse_nul(found, key_path, diags);
    variables(found)
}

fn refuse_nul(found: Option<&Template>, key_path: &str, diags: &mut Diagnostics) {
    let Some(found) = found else { return };
    match &found.content {
        Content::Text(text) if text.contains('\0') => {
            diags.unsupported(found.at, format!("{key_path} contains a NUL character"));
        }
        Content::Map(entries) => {
            entries.iter().for_each(|(_, value)| refuse_nul(Some(value), key_path, diags))
        }
        _ => {}
    }
}

/// Returns the value's source text, and reports an error if the text contains a NUL character.
pub(super) fn checked_source_text(
    found: &Located<Dynamic<String>>,
    key_path: &str,
    diags: &mut Diagnostics,
) -> String {
    let text = source_text(found);
    if text.contains('\0') {
        diags.unsupported(found.at, format!("{key_path} contains a NUL character"));
    }
    text
}

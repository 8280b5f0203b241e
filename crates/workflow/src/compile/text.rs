//! Converts parts of the model back to source text, with expressions wrapped in `${{ }}`.

use domain::Variables;

use crate::diagnostic::excerpt;
use crate::diagnostic_list::Diagnostics;
use crate::model::{Dynamic, Located};
use crate::template::{Content, Template};

fn expression_source(expression: &crate::expression::Expression) -> String {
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
                _ => Some((scalar(key)?, scalar(value)?)),
            };
            entries.iter().filter_map(entry).collect()
        }
        _ => Vec::new(),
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

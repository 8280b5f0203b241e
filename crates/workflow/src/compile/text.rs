//! Converts parts of the model to text, with expressions in `${{ }}` again.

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

/// The value from the file, or its expression in `${{ }}`.
pub(crate) fn source_text<T: ToString>(found: &Located<Dynamic<T>>) -> String {
    match &found.value {
        Dynamic::Literal(value) => value.to_string(),
        Dynamic::Computed(expression) => expression_source(expression),
    }
}

/// Empty if the value is not given.
pub(super) fn optional_source_text<T: ToString>(found: Option<&Located<Dynamic<T>>>) -> String {
    found.map(source_text).unwrap_or_default()
}

/// None for a list or a map.
fn scalar(template: &Template) -> Option<String> {
    match &template.content {
        Content::Expression(expression) => Some(expression_source(expression)),
        _ => template.text(),
    }
}

/// Names and values in order. A whole map given by an expression, or by `${{ insert }}`, has an empty name.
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

/// As [`variables`], and checks that the names can be those of environment variables.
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

/// Refuses text with a NUL character.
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

//! Converts parts of the model to text, with expressions in `${{ }}` again.

use domain::Variables;

use crate::complaints::Complaints;
use crate::diagnostic::cut;
use crate::model::{Dynamic, Located};
use crate::template::{Content, Template};

fn written(expression: &crate::expression::Expression) -> String {
    expression
        .interpolated
        .as_deref()
        .map_or_else(|| format!("${{{{ {} }}}}", expression.text()), str::to_owned)
}

/// The value from the file, or its expression in `${{ }}`.
pub(crate) fn text_of<T: ToString>(found: &Located<Dynamic<T>>) -> String {
    match &found.value {
        Dynamic::Is(value) => value.to_string(),
        Dynamic::Computed(expression) => written(expression),
    }
}

/// Empty if the value is not given.
pub(super) fn maybe<T: ToString>(found: Option<&Located<Dynamic<T>>>) -> String {
    found.map(text_of).unwrap_or_default()
}

/// None for a list or a map.
fn scalar(template: &Template) -> Option<String> {
    match &template.content {
        Content::Expression(expression) => Some(written(expression)),
        _ => template.text(),
    }
}

/// Names and values in order. A whole map given by an expression, or by `${{ insert }}`, has an empty name.
pub(crate) fn variables(found: Option<&Template>) -> Variables {
    let Some(found) = found else { return Vec::new() };
    match &found.content {
        Content::Expression(expression) => vec![(String::new(), written(expression))],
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
pub(super) fn env(found: Option<&Template>, of: &str, c: &mut Complaints) -> Variables {
    if let Some(Template { content: Content::Map(entries), .. }) = found {
        for (key, _) in entries {
            if let Some(name) = key.text()
                && (name.is_empty() || name.contains(['=', '\0', '\n']))
            {
                c.unsupported(key.at, format!("invalid variable name {:?} in {of}", cut(&name)));
            }
        }
    }
    no_nul(found, of, c);
    variables(found)
}

fn no_nul(found: Option<&Template>, of: &str, c: &mut Complaints) {
    let Some(found) = found else { return };
    match &found.content {
        Content::Text(text) if text.contains('\0') => {
            c.unsupported(found.at, format!("{of} contains a NUL character"));
        }
        Content::Map(entries) => entries.iter().for_each(|(_, value)| no_nul(Some(value), of, c)),
        _ => {}
    }
}

/// Refuses text with a NUL character.
pub(super) fn checked(found: &Located<Dynamic<String>>, of: &str, c: &mut Complaints) -> String {
    let text = text_of(found);
    if text.contains('\0') {
        c.unsupported(found.at, format!("{of} contains a NUL character"));
    }
    text
}

//! Reads scalars: parses the `${{ }}` in them and checks them against their definition. Rules:
//! actions/languageservices `workflow-parser/src/templates/template-reader.ts`.

use super::{Definition, ValueType};
use crate::diagnostic::{Position, closest_match};
use crate::diagnostic_list::Diagnostics;
use crate::expression::{Error, Expression, MAX_LENGTH, Scope, UnknownName};
use crate::template::{Content, Template};
use crate::yaml::{Scalar, ScalarType, number_text};

const OPEN: &str = "${{";
const INSERT: &str = "insert";

/// Shortens a value for a message.
pub(super) fn excerpt(text: &str) -> String {
    text.chars().take(200).collect()
}

/// Converts a scalar to its type. Text may contain expressions.
pub(super) fn read(scalar: &Scalar, at: Position, scope: Scope, diags: &mut Diagnostics) -> Template {
    let content = match scalar.plain {
        ScalarType::Null => Content::Null,
        ScalarType::Boolean(value) => Content::Boolean(value),
        ScalarType::Number(value) => Content::Number(value),
        ScalarType::Text => return read_text(&scalar.text, at, scope, diags),
    };
    Template { at, content }
}

/// Parses the expressions in a string. If any is invalid, reports the error and returns the string as plain
/// text.
pub(crate) fn read_text(text: &str, at: Position, scope: Scope, diags: &mut Diagnostics) -> Template {
    let as_it_is = || Template { at, content: Content::Text(text.to_owned()) };
    if !text.contains(OPEN) {
        return as_it_is();
    }
    let Ok(parts) = split(text) else {
        let message = "The expression is not closed. An unescaped ${{ sequence was found, but the closing }} sequence was not found.";
        diags.invalid(at, message);
        return as_it_is();
    };
    // The combined expression would be too long anyway, so do not parse thousands of parts.
    let inside =
        parts.iter().map(|part| if let Part::Inside(inside) = part { inside.chars().count() } else { 0 });
    if parts.len() > 1 && inside.sum::<usize>() > MAX_LENGTH {
        diags.invalid(at, format!("Exceeded max expression length {MAX_LENGTH}"));
        return as_it_is();
    }
    let mut read = Vec::new();
    let mut wrong = false;
    for part in &parts {
        match part {
            Part::Text(text) => read.push(Part::Text(text)),
            Part::Inside(inside) => match parse_placeholder(inside, scope) {
                Ok(Placeholder::Insert) if parts.len() > 1 => {
                    diags.invalid(at, "The directive 'insert' is not allowed in this context. Directives are not supported for expressions that are embedded within a string. Directives are only supported when the entire value is an expression.");
                    return as_it_is();
                }
                Ok(Placeholder::Insert) => return Template { at, content: Content::Insert },
                Ok(Placeholder::Expression(expression)) if parts.len() == 1 => {
                    return Template { at, content: simplify_literal(expression) };
                }
                Ok(Placeholder::Expression(_)) => read.push(Part::Inside(inside.trim())),
                Err(error) => {
                    diags.invalid(at, error.to_string());
                    wrong = true;
                }
            },
        }
    }
    if wrong {
        return as_it_is();
    }
    match Expression::parse(&to_format_call(&read), &scope) {
        Ok(expression) => Template {
            at,
            content: Content::Expression(Expression { interpolated: Some(text.into()), ..expression }),
        },
        Err(error) => {
            diags.invalid(at, error.to_string());
            as_it_is()
        }
    }
}

/// Returns a text's first line, truncated to about `max` characters. Never cuts inside an expression.
pub(crate) fn first_line(text: &str, max: usize) -> String {
    let text = text.trim_start();
    let mut line = String::new();
    for part in split(text).unwrap_or_else(|()| vec![Part::Text(text)]) {
        let left = max.saturating_sub(line.chars().count());
        match part {
            Part::Inside(inside) if left > 0 => line.extend([OPEN, inside, "}}"]),
            Part::Inside(_) => break,
            Part::Text(text) => {
                line.extend(text.lines().next().unwrap_or_default().chars().take(left));
                if text.contains('\n') {
                    break;
                }
            }
        }
    }
    line
}

/// A segment of a string: either plain text or one expression.
enum Part<'a> {
    Text(&'a str),
    /// The text between `${{` and `}}`.
    Inside(&'a str),
}

/// Splits a string into plain text and expressions. Fails if an expression is not closed.
fn split(text: &str) -> Result<Vec<Part<'_>>, ()> {
    let mut parts = Vec::new();
    let mut rest = text;
    while let Some(open) = rest.find(OPEN) {
        if open > 0 {
            parts.push(Part::Text(&rest[..open]));
        }
        let inside = &rest[open + OPEN.len()..];
        let close = find_closing_braces(inside).ok_or(())?;
        parts.push(Part::Inside(&inside[..close]));
        rest = &inside[close + 2..];
    }
    if !rest.is_empty() {
        parts.push(Part::Text(rest));
    }
    Ok(parts)
}

/// Finds the `}}` that closes an expression, skipping braces inside quoted strings.
pub(crate) fn find_closing_braces(inside: &str) -> Option<usize> {
    let bytes = inside.as_bytes();
    let mut quoted = false;
    for (at, byte) in bytes.iter().enumerate() {
        match byte {
            b'\'' => quoted = !quoted,
            b'}' if !quoted && bytes.get(at + 1) == Some(&b'}') => return Some(at),
            _ => {}
        }
    }
    None
}

enum Placeholder {
    Insert,
    Expression(Expression),
}

/// Why the text between `${{` and `}}` is refused. The messages begin as GitHub's do.
#[derive(Debug, thiserror::Error)]
enum PlaceholderError {
    #[error("An expression was expected")]
    Empty,
    #[error(
        "Exactly 0 parameter(s) were expected following the directive 'insert'. Actual parameter count: {count}"
    )]
    InsertParameters { count: usize },
    #[error("{}", message_with_hint(error, scope))]
    Expression { error: Box<Error>, scope: Scope },
}

/// Parses the text between `${{` and `}}`.
fn parse_placeholder(inside: &str, scope: Scope) -> Result<Placeholder, PlaceholderError> {
    let inside = inside.trim();
    if inside.is_empty() {
        return Err(PlaceholderError::Empty);
    }
    if let Some(rest) =
        inside.strip_prefix(INSERT).filter(|rest| rest.is_empty() || rest.starts_with(char::is_whitespace))
    {
        return match rest.split_whitespace().count() {
            0 => Ok(Placeholder::Insert),
            count => Err(PlaceholderError::InsertParameters { count }),
        };
    }
    Expression::parse(inside, &scope)
        .map(Placeholder::Expression)
        .map_err(|error| PlaceholderError::Expression { error: error.into(), scope })
}

/// Formats an expression error. For an unknown context or function, appends the names that are allowed.
pub(crate) fn message_with_hint(error: &Error, scope: &Scope) -> String {
    hint(error, scope).map_or_else(|| error.to_string(), |hint| format!("{error}. {hint}"))
}

/// Suggests names if a context or function is unknown.
fn hint(error: &Error, scope: &Scope) -> Option<String> {
    let (name, known): (_, Vec<_>) = match error.unknown.as_ref()? {
        UnknownName::Context(name) => (name, scope.contexts.to_vec()),
        UnknownName::Function(name) => (name, scope.function_names().collect()),
    };
    let near = closest_match(known.iter().copied(), name).map(|near| format!("Did you mean {near:?}? "));
    let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
    Some(format!("{}Allowed here: {known}", near.unwrap_or_default()))
}

/// Converts an expression that is just a string literal, such as `${{ '${{' }}`, to plain text. Keeps any
/// other expression as it is.
fn simplify_literal(expression: Expression) -> Content {
    let literal = expression.literal_text().filter(|_| expression.text().starts_with('\''));
    match literal {
        Some(text) => Content::Text(text.to_owned()),
        None => Content::Expression(expression),
    }
}

/// Combines text and expressions into one expression: `a-${{ b }}` becomes `format('a-{0}', b)`.
fn to_format_call(parts: &[Part<'_>]) -> String {
    let mut format = String::new();
    let mut arguments = String::new();
    let mut count = 0;
    for part in parts {
        match part {
            Part::Text(text) => {
                format.push_str(&text.replace('\'', "''").replace('{', "{{").replace('}', "}}"));
            }
            Part::Inside(inside) => {
                format.push_str(&format!("{{{count}}}"));
                arguments.push_str(", ");
                arguments.push_str(inside);
                count += 1;
            }
        }
    }
    format!("format('{format}'{arguments})")
}

/// Checks a scalar against its definition. Converts it to text if only text is allowed.
pub(super) fn check(
    template: Template,
    definition: &'static Definition,
    scope: Scope,
    diags: &mut Diagnostics,
) -> Template {
    let at = template.at;
    match &template.content {
        Content::Expression(_) if scope.is_empty() => {
            diags.invalid(at, "A template expression is not allowed in this context");
            template
        }
        Content::Expression(_) => template,
        Content::Insert => {
            diags.invalid(at, "Unexpected value '${{ insert }}'");
            template
        }
        content if definition.accepted.iter().any(|form| fits(form, content)) => template,
        _ => {
            let text = template.text().unwrap_or_default();
            let content = Content::Text(text);
            if definition.accepted.iter().any(|form| fits(form, &content)) {
                return Template { at, content };
            }
            diags.invalid(at, unexpected(&content, definition));
            template
        }
    }
}

fn fits(form: &ValueType, content: &Content) -> bool {
    match (form, content) {
        (ValueType::Null, Content::Null)
        | (ValueType::Boolean, Content::Boolean(_))
        | (ValueType::Number, Content::Number(_))
        | (ValueType::Text, Content::Text(_)) => true,
        (ValueType::NonEmpty, Content::Text(text)) => !text.is_empty(),
        (ValueType::Words(words), Content::Text(text)) => words.contains(&text.as_str()),
        _ => false,
    }
}

fn unexpected(content: &Content, definition: &Definition) -> String {
    let text = match content {
        Content::Text(text) => excerpt(text),
        Content::Number(number) => number_text(*number),
        _ => String::new(),
    };
    let message = format!("Unexpected value '{text}'");
    let words = definition.accepted.iter().find_map(|form| match form {
        ValueType::Words(words) => Some(*words),
        _ => None,
    });
    let expected = definition.accepted.iter().find_map(|form| match form {
        ValueType::Boolean => Some("true or false"),
        ValueType::Number => Some("a number"),
        ValueType::NonEmpty => Some("a non-empty string"),
        ValueType::Map(_) => Some("a map"),
        ValueType::List(_) => Some("a list"),
        _ => None,
    });
    match (words, expected) {
        (Some(words), _) => {
            let hint =
                closest_match(words.iter().copied(), &text).map(|near| format!(" Did you mean {near:?}?"));
            format!("{message}.{} Allowed: {}", hint.unwrap_or_default(), words.join(", "))
        }
        (None, Some(expected)) => format!("{message}, expected {expected}"),
        (None, None) => message,
    }
}

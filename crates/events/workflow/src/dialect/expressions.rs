//! Rewrites the names in expressions to GitHub's, so that whatever searches a job for its token or its commit knows one
//! spelling.

use super::Dialect;
use crate::expression::{TokenKind, lex, property};
use crate::schema::find_closing_braces;
use crate::yaml::{Node, Value};

const TOKEN: &str = "github.token";
const CONTEXT_NAMES: [&str; 3] = ["gitea", "forgejo", "forge"];

pub(super) fn translate(file: &mut Node, dialect: Dialect) {
    translate_node(file, &mut Vec::new(), dialect);
}

/// `keys` lead from the file's root to `node`.
fn translate_node(node: &mut Node, keys: &mut Vec<String>, dialect: Dialect) {
    match &mut node.value {
        Value::Scalar(scalar) if scalar.text.contains("${{") => {
            scalar.text = translate_text(&scalar.text, dialect)
        }
        Value::Scalar(scalar) if is_condition(keys) => {
            scalar.text = translate_expression(&scalar.text, dialect)
        }
        Value::Scalar(_) => {}
        Value::List(items) => items.iter_mut().for_each(|item| translate_node(item, keys, dialect)),
        Value::Map(entries) => {
            for (key, value) in entries {
                key.text = translate_text(&key.text, dialect);
                keys.push(key.text.clone());
                translate_node(value, keys, dialect);
                keys.pop();
            }
        }
    }
}

/// An input or a variable that is named `if` is no condition.
fn is_condition(keys: &[String]) -> bool {
    matches!(
        Vec::from_iter(keys.iter().map(String::as_str))[..],
        ["jobs", _, "if"]
            | ["jobs", _, "steps", "if"]
            | ["jobs", _, "steps", "parallel", "if"]
            | ["runs", "steps", "if"]
            | ["runs", "pre-if" | "post-if"]
    )
}

fn translate_text(mut text: &str, dialect: Dialect) -> String {
    let mut translated = String::new();
    while let Some((before, inside)) = text.split_once("${{")
        && let Some(end) = find_closing_braces(inside)
    {
        translated.extend([before, "${{", &translate_expression(&inside[..end], dialect)]);
        text = &inside[end..];
    }
    translated + text
}

/// Leaves an invalid expression for the schema to report.
fn translate_expression(text: &str, dialect: Dialect) -> String {
    let tokens = lex(text).unwrap_or_default();
    let mut translated = String::new();
    let mut copied = 0;
    for (index, token) in tokens.iter().enumerate() {
        let is_property = index > 0 && tokens[index - 1].kind == TokenKind::Dot;
        if token.kind != TokenKind::Name || is_property {
            continue;
        }
        if CONTEXT_NAMES.iter().any(|name| name.eq_ignore_ascii_case(token.text)) {
            translated.extend([&text[copied..token.at], "github"]);
            copied = token.at + token.text.len();
        } else if let Some((name, end)) = property(&tokens[index + 1..])
            && let Some(default) = default_value(token.text, name, dialect)
        {
            translated.extend([&text[copied..token.at], "(", &text[token.at..end], " || ", &default, ")"]);
            copied = end;
        }
    }
    translated + &text[copied..]
}

/// Returns the expression that stands in for a secret or a variable which nobody has set.
fn default_value(context: &str, name: &str, dialect: Dialect) -> Option<String> {
    let name = name.to_ascii_uppercase();
    match context.to_ascii_lowercase().as_str() {
        "secrets" if dialect.token_secrets().contains(&name.as_str()) => Some(TOKEN.to_owned()),
        "env"
            if matches!(
                (dialect, &*name),
                (Dialect::Gitea, "GITEA_ACTIONS") | (Dialect::Forgejo, "FORGEJO_ACTIONS")
            ) =>
        {
            Some("'true'".to_owned())
        }
        "env" if dialect != Dialect::GitHub => {
            let property = name.strip_prefix("GITHUB_").or_else(|| name.strip_prefix("FORGEJO_"))?;
            let is_name =
                !property.is_empty() && property.chars().all(|c| c.is_ascii_alphabetic() || c == '_');
            is_name.then(|| format!("github.{}", property.to_ascii_lowercase()))
        }
        _ => None,
    }
}

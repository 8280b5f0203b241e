//! The functions that are available in every expression. Rules: GitHub, "Functions"; actions/languageservices
//! `expressions/src/funcs/`.

use super::ast::Node;
use super::error::Error;
use super::evaluate::{Evaluator, Memory, as_array};
use super::json;
use super::value::{Value, fold_case};
use crate::diagnostic::excerpt;

/// Calls a built-in function. `name` must be in lower case. The parser has already checked the argument
/// count.
pub(crate) fn call(evaluator: &mut Evaluator<'_>, name: &str, arguments: &[Node]) -> Result<Value, Error> {
    if name == "case" {
        return case(evaluator, arguments);
    }
    let values = evaluator.evaluate_all(arguments)?;
    match (name, values.as_slice()) {
        ("contains", [subject, item]) => Ok(Value::Boolean(contains(subject, item))),
        ("startswith", [text, start]) => {
            Ok(Value::Boolean(compare_ignoring_case(text, start, |a, b| a.starts_with(b))))
        }
        ("endswith", [text, end]) => {
            Ok(Value::Boolean(compare_ignoring_case(text, end, |a, b| a.ends_with(b))))
        }
        ("format", [pattern, arguments @ ..]) => format(&pattern.as_text(), arguments, &evaluator.memory),
        ("join", [subject, rest @ ..]) => join(subject, rest.first(), &evaluator.memory),
        ("tojson", [value]) => {
            json::print(value, evaluator.memory.remaining()).map(Value::text).ok_or_else(Memory::exceeded)
        }
        ("fromjson", [text]) => from_json(&text.as_text(), &mut evaluator.memory),
        _ => Err(Error::evaluation(format!("Unrecognized function: '{name}'"))),
    }
}

/// Implements `case()` lazily: stops at the first true predicate and evaluates only that predicate's value.
fn case(evaluator: &mut Evaluator<'_>, arguments: &[Node]) -> Result<Value, Error> {
    let (pairs, otherwise) = arguments.as_chunks::<2>();
    for [predicate, value] in pairs {
        match evaluator.value(predicate)? {
            Value::Boolean(true) => return evaluator.value(value),
            Value::Boolean(false) => {}
            _ => return Err(Error::evaluation("case predicate must evaluate to a boolean value")),
        }
    }
    otherwise.first().map_or(Ok(Value::Null), |otherwise| evaluator.value(otherwise))
}

fn contains(subject: &Value, item: &Value) -> bool {
    match as_array(subject) {
        Some(array) => {
            // Convert to a number only once. Otherwise a long string would be parsed again for each item.
            let number = Value::Number(item.as_number());
            array.items.iter().any(|one| match (item, one) {
                (Value::String(_), Value::Null | Value::Boolean(_) | Value::Number(_)) => number.equals(one),
                _ => item.equals(one),
            })
        }
        None => compare_ignoring_case(subject, item, |a, b| a.contains(b)),
    }
}

/// Applies `compare` to two values as case-folded strings. Returns false if either is an array or an object.
fn compare_ignoring_case(text: &Value, part: &Value, compare: fn(&str, &str) -> bool) -> bool {
    text.is_primitive()
        && part.is_primitive()
        && compare(&fold_case(&text.as_text()), &fold_case(&part.as_text()))
}

fn join(subject: &Value, separator: Option<&Value>, memory: &Memory) -> Result<Value, Error> {
    if subject.is_primitive() {
        return Ok(Value::String(subject.as_text()));
    }
    let Some(array) = as_array(subject) else { return Ok(Value::text("")) };
    let separator = separator.filter(|value| value.is_primitive()).map(Value::as_text);
    let separator = separator.as_deref().unwrap_or(",");
    let mut joined = String::new();
    for (i, item) in array.items.iter().enumerate() {
        if i > 0 {
            joined.push_str(separator);
        }
        joined.push_str(&item.as_text());
        if joined.len() > memory.remaining() {
            return Err(Memory::exceeded());
        }
    }
    Ok(Value::text(joined))
}

fn from_json(text: &str, memory: &mut Memory) -> Result<Value, Error> {
    memory.json(text)?;
    if text.trim().is_empty() {
        return Err(Error::evaluation("empty input"));
    }
    let because = |why| Error::evaluation(format!("Error parsing JSON when evaluating fromJson: {why}"));
    json::parse(text).map_err(because)
}

/// Implements `format()`. `{0}` stands for the first argument, and `{{` and `}}` for literal braces.
fn format(pattern: &str, arguments: &[Value], memory: &Memory) -> Result<Value, Error> {
    let invalid =
        || Error::evaluation(format!("The following format string is invalid: {}", excerpt(pattern)));
    let mut out = String::new();
    let mut rest = pattern;
    while let Some(brace) = rest.find(['{', '}']) {
        out.push_str(&rest[..brace]);
        let (kind, after) = rest[brace..].split_at(1);
        rest = if let Some(after) = after.strip_prefix(kind) {
            out.push_str(kind);
            after
        } else {
            let (number, after) = after.split_once('}').filter(|_| kind == "{").ok_or_else(invalid)?;
            if number.is_empty() || !number.bytes().all(|b| b.is_ascii_digit()) {
                return Err(invalid());
            }
            let argument = number.parse().ok().and_then(|number: usize| arguments.get(number));
            let Some(argument) = argument else {
                let what = "The following format string references more arguments than were supplied";
                return Err(Error::evaluation(format!("{what}: {}", excerpt(pattern))));
            };
            out.push_str(&argument.as_text());
            after
        };
        if out.len() > memory.remaining() {
            return Err(Memory::exceeded());
        }
    }
    out.push_str(rest);
    Ok(Value::text(out))
}

//! Parses lists, maps and quoted strings whose lines are indented less than YAML 1.2 requires:
//!
//! ```yaml
//! branches: [
//!   "main"
//! ]
//! ```
//!
//! libyaml and GitHub accept such files, but Troupe's YAML parser refuses some of them. This module indents
//! the offending lines and parses the file again, which changes no value.

use std::collections::BTreeMap;

use super::{MAX_BYTES, Node, Value};
use crate::diagnostic::{Diagnostic, Position};

/// Limits the total bytes that are parsed again. Every indentation fix parses the whole text once more.
const MAX_REPARSED_BYTES: usize = 8 * MAX_BYTES;

/// Parses a text with `document`. After an indentation error, indents the reported lines and retries.
/// Positions in the result refer to the original text.
pub(super) fn read(
    text: &str,
    document: impl Fn(&str) -> Result<Node, Diagnostic>,
) -> Result<Node, Diagnostic> {
    let mut read = document(text);
    if !matches!(&read, Err(error) if is_indentation_error(error)) {
        return read;
    }
    let mut lines: Vec<_> = text.split('\n').map(str::to_owned).collect();
    // Give up if there is a lone carriage return. The parser treats it as a line break, so its line numbers
    // would not match `lines`.
    if lines.iter().any(|line| line.strip_suffix('\r').unwrap_or(line).contains('\r')) {
        return read;
    }
    let mut moved = BTreeMap::new();
    let mut left = MAX_REPARSED_BYTES;
    while let Err(error) = &read {
        if !is_indentation_error(error) || !indent_lines(&mut lines, error, &mut moved) {
            break;
        }
        let text = lines.join("\n");
        let Some(rest) = left.checked_sub(text.len()) else { break };
        left = rest;
        read = document(&text);
    }
    let back = |at: Position| Position {
        column: at.column.saturating_sub(moved.get(&at.line).copied().unwrap_or(0)).max(1),
        ..at
    };
    match read {
        Ok(mut node) => {
            restore_columns(&mut node, &back);
            Ok(node)
        }
        Err(error) => Err(Diagnostic { column: back(error.at()).column, ..error }),
    }
}

/// Detects indentation errors by their message, because the parser has no error kind for them.
fn is_indentation_error(error: &Diagnostic) -> bool {
    ["invalid indentation", "invalid indentation in flow construct", "invalid indentation in quoted scalar"]
        .iter()
        .any(|words| error.message.ends_with(words))
}

/// Indents the lines from the reported line to the line that closes the list, map or string. Returns false if
/// no line can be indented.
fn indent_lines(lines: &mut [String], error: &Diagnostic, moved: &mut BTreeMap<usize, usize>) -> bool {
    let Some(before) = lines.get(..error.line) else { return false };
    let indentation = |line: &String| line.len() - line.trim_start_matches(' ').len();
    let by = before.iter().map(indentation).max().unwrap_or(0) + 1;
    let quote = before.last().and_then(|line| line.chars().nth(error.column - 1));
    // For a quoted string, the parser names the line where the string begins.
    let (first, closing) = match quote {
        Some(quote @ ('"' | '\'')) if error.message.ends_with("quoted scalar") => (error.line, vec![quote]),
        _ => (error.line - 1, vec![']', '}']),
    };
    let Some(within) = lines.get_mut(first..) else { return false };
    let Some(last) = within.iter().position(|line| line.contains(closing.as_slice())) else { return false };
    if moved.contains_key(&(first + 1)) || by.saturating_mul(last + 1) > MAX_BYTES {
        return false;
    }
    for (number, line) in (first + 1..).zip(&mut within[..=last]) {
        if moved.insert(number, by).is_none() {
            line.insert_str(0, &" ".repeat(by));
        }
    }
    true
}

fn restore_columns(node: &mut Node, back: &impl Fn(Position) -> Position) {
    node.at = back(node.at);
    match &mut node.value {
        Value::Scalar(_) => {}
        Value::List(items) => items.iter_mut().for_each(|item| restore_columns(item, back)),
        Value::Map(entries) => entries.iter_mut().for_each(|(key, value)| {
            key.at = back(key.at);
            restore_columns(value, back);
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::super::parse;

    #[test]
    fn lines_indented_too_little_are_accepted() {
        for (left, right) in [
            ("a:\n  b: [\n    \"x\",\n    y\n  ]\n  c: 1\n", "{a: {b: [x, y], c: 1}}"),
            ("a:\n  b: [\n\"x\",\n'y'\n]\n  c: [\n  'z'\n  ]\n", "{a: {b: [x, y], c: [z]}}"),
            ("a:\n  b: {\n  \"k\": \"x\",\n  l: [\n\"y\"\n],\n}\n", "{a: {b: {k: x, l: [y]}}}"),
            ("a:\n  b: \"x\ny\"\n  c: 1\n", "{a: {b: x y, c: 1}}"),
        ] {
            let shown = |text: &str| match parse(text.as_bytes()) {
                Ok(node) => texts(&node),
                Err(error) => error.to_string(),
            };
            assert_eq!(shown(left), shown(right), "{left}");
        }
        let found = parse(b"a:\n  b: [\n\"x\",\n !mine y ]\n").expect_err("the tag is not known");
        assert_eq!((found.line, found.column), (4, 2));
        assert!(parse(b"a:\n  b: 1\n c: 2\n").is_err(), "an invalid block is still refused");
        let open = parse(b"a:\n  b: [\n x,\n").expect_err("nothing closes it");
        assert_eq!((open.line, open.column), (3, 2));
        assert!(parse(b"a:\r  b: [\rx]\r").is_err());
        // Lines are not moved if that would need much memory.
        let deep = format!("a:\n  b: [\n{}x,\ny,\n{}]\n", " ".repeat(300_000), "\n".repeat(700_000));
        assert!(parse(deep.as_bytes()).is_err());
        let many: String = (0..200).map(|n| format!("{{a: {n}}},\n")).collect();
        assert!(parse(format!("a:\n  b: [\n{many}]\n").as_bytes()).is_ok());
    }

    fn texts(node: &super::Node) -> String {
        match &node.value {
            super::Value::Scalar(scalar) => scalar.text.clone(),
            super::Value::List(items) => format!("{:?}", items.iter().map(texts).collect::<Vec<_>>()),
            super::Value::Map(entries) => {
                format!(
                    "{:?}",
                    entries.iter().map(|(key, value)| (&key.text, texts(value))).collect::<Vec<_>>()
                )
            }
        }
    }
}

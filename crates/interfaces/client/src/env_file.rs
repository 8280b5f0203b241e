//! Parses dotenv-style files with one `NAME=VALUE` per line. Supports `export`, comments, quotes and
//! multi-line values.
//!
//! Does not expand `$NAME`: a secret is taken literally.

/// Has the line's number but not its text, which may contain a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "line {number}: expected NAME=VALUE, with letters, digits and _ in the name, and quotes around a value of \
     several lines"
)]
pub(super) struct MalformedLine {
    number: usize,
}

/// Returns the upper-cased names with their values.
pub(super) fn parse(text: &str) -> Result<Vec<(String, String)>, MalformedLine> {
    let text = with_line_feeds(text);
    let mut found = Vec::new();
    let mut rest = text.as_str();
    while !rest.is_empty() {
        let line = rest.lines().next().unwrap_or_default();
        if matches!(line.trim_start().chars().next(), None | Some('#')) {
            rest = after_first_line(rest);
            continue;
        }
        let name = line.split_once('=').map(|(name, _)| name.trim());
        let name = name.map(|name| name.strip_prefix("export ").unwrap_or(name).trim_start());
        let is_part = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
        let Some(name) = name.filter(|name| !name.is_empty() && name.bytes().all(is_part)) else {
            let number = text[..text.len() - rest.len()].matches('\n').count() + 1;
            return Err(MalformedLine { number });
        };
        let (_, behind) = rest.split_once('=').unwrap_or_default();
        let value;
        (value, rest) = quoted_value(behind.trim_start_matches([' ', '\t']))
            .unwrap_or_else(|| (unquoted_value(behind), behind));
        rest = after_first_line(rest);
        found.push((name.to_ascii_uppercase(), value));
    }
    Ok(found)
}

/// Returns the names whose values are one line in double quotes, with an escape. Release 0.1 took those literally.
pub(super) fn names_with_escapes<'a>(text: &str, parsed: &'a [(String, String)]) -> Vec<&'a str> {
    let text = with_line_feeds(text);
    let changed = text.lines().filter_map(|line| {
        let (name, written) = line.split_once('=')?;
        let literal = written.trim().strip_prefix('"')?.strip_suffix('"')?;
        // A line inside a long value must not be printed as a name.
        let (name, value) = parsed.iter().rfind(|(known, _)| known.eq_ignore_ascii_case(name.trim()))?;
        (literal.contains('\\') && value != literal).then_some(name.as_str())
    });
    changed.collect()
}

/// Lines may end in LF, CRLF or CR.
fn with_line_feeds(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

fn after_first_line(text: &str) -> &str {
    text.split_once('\n').map_or("", |(_, below)| below)
}

/// Parses an unquoted value, which ends at a comment or at the end of the line.
fn unquoted_value(text: &str) -> String {
    let line = text.lines().next().unwrap_or_default();
    let comment = [" #", "\t#"].iter().filter_map(|mark| line.find(mark)).min();
    line[..comment.unwrap_or(line.len())].trim().to_owned()
}

/// Parses a quoted value and returns it with the remaining text, or `None` if the text is not properly
/// quoted. Double quotes allow the escapes `\n`, `\r`, `\"` and `\\`.
fn quoted_value(text: &str) -> Option<(String, &str)> {
    let quote = text.chars().next().filter(|first| matches!(first, '"' | '\''))?;
    let mut value = String::new();
    let mut chars = text[1..].chars();
    while let Some(next) = chars.next() {
        let behind = chars.as_str();
        if next == quote {
            let left = behind.lines().next().unwrap_or_default().trim();
            if left.is_empty() || left.starts_with('#') {
                return Some((value, behind));
            }
            // More text follows this quote, so treat the quote at the end of the line as the closing one.
            let line = text.lines().next().unwrap_or_default().trim_end();
            return Some((line[1..].strip_suffix(quote)?.to_owned(), &text[line.len()..]));
        }
        let escaped = match behind.chars().next() {
            Some('n') => Some('\n'),
            Some('r') => Some('\r'),
            Some(same @ ('"' | '\\')) => Some(same),
            _ => None,
        };
        match escaped.filter(|_| next == '\\' && quote == '"') {
            Some(escaped) => {
                value.push(escaped);
                chars.next();
            }
            None => value.push(next),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_read_as_people_write_them() {
        for (text, expected) in [
            (
                "# x\n\nA=1\n B = \"two = 2\" \nC='3'\nD=\n",
                vec![("A", "1"), ("B", "two = 2"), ("C", "3"), ("D", "")],
            ),
            ("# mine\r\nA=val\r\n", vec![("A", "val")]),
            ("# mine\rA=1\rB='x\ry'\rC=3\n", vec![("A", "1"), ("B", "x\ny"), ("C", "3")]),
            ("A=val # remark\nB=a#b\nC= # fill in", vec![("A", "val"), ("B", "a#b"), ("C", "")]),
            ("export A=\"val\" # remark\na_b='#1'\n", vec![("A", "val"), ("A_B", "#1")]),
            (
                "A=\"one\ntwo\"\nB='-----\r\nx=\r\n-----'\nC=3",
                vec![("A", "one\ntwo"), ("B", "-----\nx=\n-----"), ("C", "3")],
            ),
            (
                r#"A="a\nb\"c\\d\e"
B='a\nb'"#,
                vec![("A", "a\nb\"c\\d\\e"), ("B", "a\\nb")],
            ),
            ("A=\"a\"b\"\nB=\"open\nC=$A\n", vec![("A", "a\"b"), ("B", "\"open"), ("C", "$A")]),
        ] {
            let expected: Vec<_> = expected.iter().map(|(a, b)| ((*a).to_owned(), (*b).to_owned())).collect();
            assert_eq!(parse(text), Ok(expected), "{text}");
        }
        for (text, line) in [
            ("A=1\nhunter2\n", "line 2:"),
            ("A='1\n2'\nhunter 2=x\n", "line 3:"),
            ("=x", "line 1:"),
            ("A=1\rhunter2", "line 2:"),
        ] {
            let wrong = parse(text).unwrap_err().to_string();
            assert!(wrong.starts_with(line) && !wrong.contains("hunter"), "{wrong}");
        }
    }

    #[test]
    fn only_values_that_an_escape_changes_are_named() {
        let text = [r#"a="x\ny""#, r"B='x\ny'", r#"C="x\y""#, r#"D="x""#, r#"# E="\n""#].join("\n");
        assert_eq!(names_with_escapes(&text, &parse(&text).unwrap()), ["A"]);
    }
}

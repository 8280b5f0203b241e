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
pub struct MalformedLine {
    number: usize,
}

/// Returns the upper-cased names with their values.
pub fn parse(text: &str) -> Result<Vec<(String, String)>, MalformedLine> {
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

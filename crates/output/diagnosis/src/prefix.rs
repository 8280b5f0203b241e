//! Splits off what a wrapper puts before each line of another program, such as `[web] `, `api-1  | ` or a time.

use crate::keywords::{self, first_word};
use crate::result_line::is_number;

const MAX_BYTES: usize = 64;
/// A prefix with this many digits is a time.
const TIME_DIGITS: usize = 4;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Prefixed<'a> {
    pub(crate) prefix: &'a str,
    pub(crate) rest: &'a str,
}

impl Prefixed<'_> {
    /// Programs also begin their own messages with a word and a colon, so such a prefix counts only if it is repeated.
    pub(crate) fn is_ambiguous(&self) -> bool {
        self.prefix.ends_with(':')
    }

    /// Returns whether both lines come from one program. They may have other times.
    pub(crate) fn has_prefix(&self, other: &str) -> bool {
        let is_time = || other.bytes().filter(u8::is_ascii_digit).count() >= TIME_DIGITS;
        let without_digits = |text: &str| text.replace(|c: char| c.is_ascii_digit(), "");
        self.prefix == other || is_time() && without_digits(self.prefix) == without_digits(other)
    }
}

/// `text` has no white space at its end.
pub(crate) fn split(text: &str) -> Option<Prefixed<'_>> {
    let head = &text[..text.floor_char_boundary(MAX_BYTES)];
    let (first, after) = first_word(head);
    let second_end = || head.len() - after.len() + first_word(after).0.len();
    let end = match *head.as_bytes().first()? {
        ..=b' ' => return None,
        b'[' => head.find(']').filter(|end| !is_level(&head[1..*end]))? + 1,
        // BuildKit: `#12 0.532 `
        b'#' if is_number(&first[1..]) && first_word(after).0.split('.').all(is_number) => second_end(),
        b'0'..=b'9' if is_time(first) => first.len(),
        b'0'..=b'9' if is_time(first_word(after).0) => second_end(),
        // CTest numbers its lines, and its reader knows that.
        _ if is_number(first.trim_end_matches(':')) => return None,
        _ if after == "|" || after.starts_with("| ") => second_end(),
        _ if head[first.len()..].starts_with('\t') && first.contains(['/', '.']) => first.len(),
        _ if keywords::level(head).is_some() && keywords::level(&head[..first.len()]).is_some() => {
            return None;
        }
        _ if first.ends_with(':') => first.len(),
        _ if first_word(after).0.ends_with(':') => second_end(),
        _ => return None,
    };
    let (prefix, rest) = text.split_at(end);
    let rest = if rest.is_empty() { rest } else { rest.strip_prefix([' ', '\t'])? };
    Some(Prefixed { prefix, rest })
}

fn is_level(word: &str) -> bool {
    ["error", "warn", "warning", "info", "debug", "failed", "run", "ok"]
        .iter()
        .any(|level| word.trim().eq_ignore_ascii_case(level))
}

fn is_time(word: &str) -> bool {
    word.len() >= "00:00:00".len()
        && word.contains(':')
        && word.bytes().all(|byte| byte.is_ascii_digit() || b":.,-+TZ".contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefixes_of_wrappers_are_split_off() {
        for prefix in [
            "[web ]",
            "api-1  |",
            "#12 0.532",
            "2026-03-01T10:00:00.123Z",
            "2026-03-01 10:00:00",
            "web:test:",
            "packages/api test:",
        ] {
            let line = format!("{prefix}   1 failing");
            assert_eq!(split(&line).map(|line| (line.prefix, line.rest)), Some((prefix, "  1 failing")));
        }
        for line in ["[ERROR] a", "error: a", "3: a", "  a: b", "[a]b", "a b c: d", ""] {
            assert!(split(line).is_none(), "{line}");
        }
    }
}

//! Compiles the regular expressions of problem matchers, which are written for .NET in its ECMAScript mode.
//!
//! Matching runs in the node's process, so it must take linear time. That rules out look-around and
//! backreferences.

use regex::bytes::{Regex, RegexBuilder};

/// Limits the size of one compiled pattern. The same limit applies separately to the pattern's DFA cache.
const MAX_BYTES: usize = 256 * 1024;
/// Maximum number of capture groups. A search needs memory for every group in every automaton state.
const MAX_GROUPS: usize = 32;

/// Why a matcher's regular expression is refused.
#[derive(Debug, thiserror::Error)]
pub enum RegexError {
    #[error("a pattern has more than {MAX_GROUPS} groups")]
    TooManyGroups,
    #[error("{}", last_line(.0))]
    Invalid(regex::Error),
}

/// The earlier lines of an error just quote the pattern.
fn last_line(error: &regex::Error) -> String {
    error.to_string().lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned()
}

pub(super) fn compile(pattern: &str) -> Result<Regex, RegexError> {
    let mut builder = RegexBuilder::new(&to_rust_syntax(pattern));
    // In ECMAScript mode, `\w`, `\d` and `\s` match only ASCII.
    let built = builder.unicode(false).size_limit(MAX_BYTES).dfa_size_limit(MAX_BYTES).build();
    if built.as_ref().is_ok_and(|regex| regex.captures_len() > MAX_GROUPS + 1) {
        return Err(RegexError::TooManyGroups);
    }
    built.map_err(RegexError::Invalid)
}

/// Translates a .NET pattern. Escapes characters that are literal in .NET but special in the `regex` crate.
fn to_rust_syntax(pattern: &str) -> String {
    let mut out = String::new();
    let mut in_class = false;
    let mut chars = pattern.chars();
    let is_set = |text: &str| [r"\w", r"\d", r"\s", r"\W", r"\D", r"\S"].contains(&text);
    while let Some(next) = chars.next() {
        let rest = chars.as_str();
        match next {
            '\\' => match chars.next() {
                Some(plain @ ('<' | '>')) => out.push(plain),
                Some('e') => out.push_str(r"\x1b"),
                other => out.extend(['\\'].into_iter().chain(other)),
            },
            '[' | '&' | '~' if in_class => out.extend(['\\', next]),
            '-' if in_class && out.get(out.len().saturating_sub(2)..).is_some_and(is_set) => {
                out.push_str(r"\-")
            }
            '{' if !in_class && !is_repetition_count(rest) && !out.ends_with(r"\p") => out.push_str(r"\{"),
            '[' | ']' => {
                in_class = next == '[';
                out.push(next);
            }
            _ => out.push(next),
        }
    }
    out
}

/// Returns true if `rest`, the text after a `{`, completes a repetition such as `{2}`, `{2,}` or `{2,5}`.
fn is_repetition_count(rest: &str) -> bool {
    rest.starts_with(|c: char| c.is_ascii_digit())
        && rest.trim_start_matches(|c: char| c.is_ascii_digit() || c == ',').starts_with('}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_text_of_the_other_dialect_stays_plain() -> Result<(), RegexError> {
        for (pattern, line) in [
            (r"^\<a\>\/\:$", "<a>/:"),
            (r"^[\w-.]+$", "a-b.c"),
            (r"^[[&&~~]+$", "[&~"),
            (r"^{a}\d{2,}$", "{a}123"),
            (r"^\e\u001b\x1b$", "\x1b\x1b\x1b"),
            (r#"^\"→ [^\s]+\"$"#, "\"→ é\""),
        ] {
            assert!(compile(pattern)?.is_match(line.as_bytes()), "{pattern}");
        }
        Ok(())
    }
}

//! Chooses artifacts by their names, with the rules of `minimatch`, which `actions/download-artifact` uses. Pure.

use common::error::Cause;
use regex::Regex;

use super::{Error, PatternBudget};

#[derive(Debug)]
pub struct NamePattern {
    regex: Regex,
    is_negated: bool,
    /// Whether the pattern starts with a dot. Only such patterns match names that start with a dot.
    matches_leading_dot: bool,
}

impl NamePattern {
    /// # Errors
    /// [`Error::BadPattern`] if the pattern is invalid, unsupported or too large.
    pub fn new(pattern: &str) -> Result<Self, Error> {
        let bad = |why: Cause| Error::BadPattern { pattern: pattern.chars().take(200).collect(), why };
        PatternBudget::default().take(pattern).map_err(|limit| bad(limit.into()))?;
        let glob = pattern.trim_start_matches('!');
        let is_negated = (pattern.len() - glob.len()) % 2 == 1;
        // Artifact names contain no slashes, so a leading `**/` has no effect.
        let glob = glob.trim_start_matches("**/");
        let regex = Regex::new(&format!("^(?:{})$", glob_to_regex(glob).map_err(|why| bad(why.into()))?));
        let regex = regex.map_err(|_| bad("a bracket is not closed, or a range is wrong".into()))?;
        Ok(Self { regex, is_negated, matches_leading_dot: glob.starts_with('.') })
    }

    #[must_use]
    pub fn matches(&self, name: &str) -> bool {
        ((self.matches_leading_dot || !name.starts_with('.')) && self.regex.is_match(name)) != self.is_negated
    }
}

fn glob_to_regex(glob: &str) -> Result<String, &'static str> {
    // A stack of open groups: each one's separator, closing character and regex quantifier.
    let mut groups: Vec<(char, char, &str)> = Vec::new();
    let mut regex = String::new();
    let mut chars = glob.chars().peekable();
    let literal = |c: char| regex::escape(c.encode_utf8(&mut [0; 4]));
    while let Some(next) = chars.next() {
        let opens = "@?*+!".contains(next) && chars.next_if_eq(&'(').is_some();
        match (next, groups.last().copied()) {
            ('!', _) if opens => return Err("`!(...)` is not supported; begin the pattern with `!` instead"),
            _ if opens || next == '{' => {
                let repeat = ["?", "*", "+"].into_iter().find(|it| it.starts_with(next)).unwrap_or_default();
                groups.push(if opens { ('|', ')', repeat) } else { (',', '}', "") });
                regex.push_str("(?:");
            }
            (_, Some((separator, ..))) if next == separator => regex.push('|'),
            (_, Some((_, close, repeat))) if next == close => {
                groups.pop();
                regex.extend([")", repeat]);
            }
            ('.', Some((',', ..))) if chars.peek() == Some(&'.') => {
                return Err("`{a..b}` is not supported; list the values");
            }
            ('*', _) => regex.push_str(".*"),
            ('?', _) => regex.push('.'),
            ('\\', _) => regex.extend(chars.next().map(literal)),
            ('[', _) => {
                regex.push_str(if chars.next_if(|c| matches!(c, '!' | '^')).is_some() { "[^" } else { "[" });
                while let Some(c) = chars.next_if(|c| *c != ']') {
                    regex.push_str(&if c == '-' { c.to_string() } else { literal(c) });
                }
                regex.extend(chars.next());
            }
            _ => regex.push_str(&literal(next)),
        }
    }
    Ok(regex)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_chosen_as_minimatch_does() -> Result<(), Error> {
        let all = ["dist-linux", "dist-macos", "dist-", "a.dockerbuild", ".hidden", "x (1)"];
        for (pattern, expected) in [
            ("dist-*", "dist-linux dist-macos dist-"),
            ("**/*x", "dist-linux"),
            ("!*.dockerbuild", "dist-linux dist-macos dist- .hidden x (1)"),
            ("!!*.dockerbuild", "a.dockerbuild"),
            ("dist-@(linux|mac??)", "dist-linux dist-macos"),
            ("dist-?(linux)", "dist-linux dist-"),
            ("dist-+([a-m]|os)", "dist-macos"),
            ("{dist-[!l]*,x (1)}", "dist-macos x (1)"),
            ("*hidden", ""),
            (".h*", ".hidden"),
        ] {
            let found = NamePattern::new(pattern)?;
            assert_eq!(
                Vec::from_iter(all.into_iter().filter(|name| found.matches(name))).join(" "),
                expected,
                "{pattern}"
            );
        }
        for wrong in ["a[", "@(a", "a-!(b)", "{1..3}", &"@(".repeat(2000)] {
            assert!(NamePattern::new(wrong).is_err(), "{wrong}");
        }
        Ok(())
    }
}

//! Matches names of refs, files and repositories against patterns.
//!
//! Matching takes O(pattern × name) and never backtracks. The state machine uses it, so the meaning of a
//! pattern must never change.

/// Selects which characters are special in a pattern. Never add a special character to an existing dialect:
/// stored patterns may use it as plain text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    /// GitHub's filter syntax: everything in [`Self::Ref`], plus `?` (the previous character is optional),
    /// `+` (the previous character may repeat), `[a-z]` and `\` escapes.
    Workflow,
    /// `*` matches any text without a `/`, and `**` matches any text. `**/` also matches the empty string.
    Ref,
    /// A `*` at the end matches any characters, including `/`.
    Prefix,
    /// `OWNER/*` matches the names directly below the owner. Ignores ASCII case.
    Owner,
}

/// Only patterns of [`Dialect::Workflow`] can be invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("{0} must follow a character")]
    NothingToRepeat(char),
    #[error("[ is not closed")]
    UnclosedSet,
    #[error("[] must contain letters, digits or ranges")]
    InvalidSet,
    #[error("a range in [] must not end before it starts")]
    ReversedRange,
    #[error("\\ must not be the last character")]
    TrailingEscape,
}

impl Dialect {
    pub fn check(self, mut pattern: &str) -> Result<(), Error> {
        while self.next_element(&mut pattern)?.is_some() {}
        Ok(())
    }

    /// Whether the pattern matches the whole name. An invalid pattern matches nothing.
    #[must_use]
    pub fn matches(self, pattern: &str, name: &str) -> bool {
        // Most names fail at the literal prefix, before anything is allocated.
        let (prefix, mut pattern) = pattern.split_at(self.literal_prefix_len(pattern));
        let Some((start, name)) = name.split_at_checked(prefix.len()) else { return false };
        if start != prefix && !(self == Self::Owner && start.eq_ignore_ascii_case(prefix)) {
            return false;
        }
        // The offsets in the name at which the pattern so far can end, in ascending order.
        let mut ends = vec![0];
        while !ends.is_empty() {
            match self.next_element(&mut pattern) {
                Ok(Some(element)) => element.advance(&mut ends, name),
                Ok(None) => return ends.last() == Some(&name.len()),
                Err(_) => break,
            }
        }
        false
    }

    fn literal_prefix_len(self, pattern: &str) -> usize {
        match self {
            // A `?` can make any character optional.
            Self::Workflow => 0,
            Self::Ref => pattern.find('*').unwrap_or(pattern.len()),
            Self::Prefix => pattern.len() - usize::from(pattern.ends_with('*')),
            Self::Owner => pattern.len() - usize::from(pattern.ends_with("/*")),
        }
    }

    /// Parses the pattern's first element and advances `pattern` past it.
    fn next_element(self, pattern: &mut &str) -> Result<Option<Element>, Error> {
        let Some(first) = take_char(pattern) else { return Ok(None) };
        let class = match first {
            '*' if take_prefix(pattern, "*/") => return Ok(Some(Element::Directories)),
            '*' if take_prefix(pattern, "*") || self == Self::Prefix => {
                return Ok(Some(Element::ZeroOrMore(Class::Any)));
            }
            '*' => return Ok(Some(Element::ZeroOrMore(Class::NotSlash))),
            _ if self != Self::Workflow => return Ok(Some(Element::One(Class::Char(first)))),
            '?' | '+' => return Err(Error::NothingToRepeat(first)),
            '\\' => Class::Char(take_char(pattern).ok_or(Error::TrailingEscape)?),
            '[' => {
                let (set, rest) = pattern.split_once(']').ok_or(Error::UnclosedSet)?;
                *pattern = rest;
                Class::Set(parse_set(set)?)
            }
            _ => Class::Char(first),
        };
        Ok(Some(if take_prefix(pattern, "?") {
            Element::Optional(class)
        } else if take_prefix(pattern, "+") {
            Element::OneOrMore(class)
        } else {
            Element::One(class)
        }))
    }
}

fn take_char(text: &mut &str) -> Option<char> {
    text.chars().next().inspect(|first| *text = &text[first.len_utf8()..])
}

fn take_prefix(text: &mut &str, prefix: &str) -> bool {
    text.strip_prefix(prefix).inspect(|rest| *text = rest).is_some()
}

/// Parses the text between `[` and `]`. As in regular expressions, `--` subtracts the characters after it.
fn parse_set(text: &str) -> Result<u128, Error> {
    if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
        return Err(Error::InvalidSet);
    }
    let mut set = u128::from(text.starts_with('-')) << b'-';
    for (index, part) in text.trim_start_matches('-').split("--").enumerate() {
        let mut rest = part.as_bytes();
        let mut members = 0_u128;
        while let [first, b'-', last, tail @ ..] | [first @ last, tail @ ..] = rest {
            if first > last {
                return Err(Error::ReversedRange);
            }
            (*first..=*last).for_each(|byte| members |= 1 << byte);
            rest = tail;
        }
        set = if index == 0 { set | members } else { set & !members };
    }
    Ok(set)
}

#[derive(Clone, Copy)]
enum Element {
    One(Class),
    Optional(Class),
    OneOrMore(Class),
    ZeroOrMore(Class),
    /// `**/`: matches the empty string, or any text that ends with a slash.
    Directories,
}

impl Element {
    /// Matches this element at each offset in `ends`, and replaces `ends` with the offsets where a match
    /// ends.
    fn advance(self, ends: &mut Vec<usize>, name: &str) {
        match self {
            Self::One(class) => ends.retain_mut(|at| class.skip(name, *at).map(|next| *at = next).is_some()),
            Self::OneOrMore(class) => {
                Self::One(class).advance(ends, name);
                Self::ZeroOrMore(class).advance(ends, name);
            }
            Self::ZeroOrMore(class) => {
                for start in std::mem::take(ends) {
                    if ends.last().is_none_or(|last| *last < start) {
                        ends.extend(std::iter::successors(Some(start), |at| class.skip(name, *at)));
                    }
                }
            }
            Self::Optional(class) => {
                let longer = ends.iter().filter_map(|at| class.skip(name, *at)).collect();
                merge(ends, longer);
            }
            Self::Directories => {
                let first = ends.first().copied().unwrap_or(name.len());
                merge(ends, name[first..].match_indices('/').map(|(at, _)| first + at + 1).collect());
            }
        }
    }
}

/// Merges `more` into `ends` without duplicates. Both are sorted, so the stable sort takes linear time.
fn merge(ends: &mut Vec<usize>, more: Vec<usize>) {
    ends.extend(more);
    ends.sort();
    ends.dedup();
}

#[derive(Clone, Copy)]
enum Class {
    Char(char),
    /// One bit for each ASCII character.
    Set(u128),
    NotSlash,
    Any,
}

impl Class {
    /// Returns the offset after the character at `at`, if that character is in this class.
    fn skip(self, name: &str, at: usize) -> Option<usize> {
        let next = name[at..].chars().next()?;
        let is_member = match self {
            Self::Char(expected) => next == expected,
            Self::Set(bits) => next.is_ascii() && bits & (1 << next as u32) != 0,
            Self::NotSlash => next != '/',
            Self::Any => true,
        };
        is_member.then_some(at + next.len_utf8())
    }
}

#[cfg(test)]
mod tests {
    use super::Dialect::{Owner, Prefix, Ref, Workflow};
    use super::Error;

    #[test]
    fn each_dialect_has_its_own_special_characters() {
        for (dialect, pattern, matching, others) in [
            (Workflow, "v[0-9]+.ü?x", "v1.x v10.üx", "v.x v1.üüx"),
            (Workflow, r"a\*[-b][a-c--b]", "a*-a a*bc", "ax-a a*-b"),
            (Workflow, "**/c+", "c a/b/cc", "c+ ac"),
            (Ref, "**/c+", "c+ a/b/c+", "c cc"),
            (Ref, "acme/*", "acme/ acme/web", "acme acme/a/b Acme/web"),
            (Prefix, "acme/*", "acme/web acme/a/b", "acme Acme/web"),
            (Prefix, "a*b", "a*b", "axb a*bc"),
            (Owner, "acme/*", "acme/web ACME/web", "acme acme/a/b acmes/web ääää/x"),
            (Owner, "acme/w*", "Acme/W*", "acme/web"),
        ] {
            assert_eq!(dialect.check(pattern), Ok(()));
            assert!(matching.split(' ').all(|name| dialect.matches(pattern, name)), "{dialect:?} {pattern}");
            assert!(!others.split(' ').any(|name| dialect.matches(pattern, name)), "{dialect:?} {pattern}");
        }
    }

    #[test]
    fn invalid_pattern_is_refused_and_matches_nothing() {
        for (pattern, error) in [
            ("+", Error::NothingToRepeat('+')),
            ("a??", Error::NothingToRepeat('?')),
            ("*+", Error::NothingToRepeat('+')),
            ("a[b", Error::UnclosedSet),
            ("[]", Error::InvalidSet),
            ("[é]", Error::InvalidSet),
            ("[z-a]", Error::ReversedRange),
            ("a\\", Error::TrailingEscape),
        ] {
            assert_eq!(Workflow.check(pattern), Err(error), "{pattern}");
            assert!(!Workflow.matches(pattern, pattern), "{pattern}");
        }
    }

    #[test]
    fn many_wildcards_do_not_backtrack() {
        let pattern = "**a".repeat(80) + "b";
        let name = "a".repeat(4096);
        assert!(!Workflow.matches(&pattern, &name) && !Ref.matches(&pattern, &name));
    }
}

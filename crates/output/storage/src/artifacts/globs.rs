//! Lists of globs with the rules of GitHub's toolkit: one glob per line, `!` excludes, a directory includes
//! everything below it, and the last matching line wins. Pure.

use std::path::{Path, PathBuf};

use common::system::System;
use globset::{GlobBuilder, GlobSet, GlobSetBuilder};

use super::Error;

/// Maximum number of patterns in a list. A compiled pattern takes several hundred times its size in memory.
const MAX_PATTERNS: usize = 2000;
const MAX_TOTAL_BYTES: usize = 128 * 1024;
/// Equal to the maximum path length on Linux.
const MAX_PATTERN_BYTES: usize = 4096;
/// Limits stack depth, because `globset` recurses for each level of braces.
const MAX_BRACES: usize = 32;

/// The limit that a pattern exceeds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PatternLimit {
    #[error("it has more than {MAX_PATTERN_BYTES} bytes")]
    Length,
    #[error("it has more than {MAX_BRACES} pairs of braces")]
    Braces,
    #[error("the list has more than {MAX_PATTERNS} patterns or {MAX_TOTAL_BYTES} bytes")]
    List,
}

/// Enforces the limits on the number and size of the patterns in one list.
#[derive(Debug, Default)]
pub struct PatternBudget {
    patterns: usize,
    bytes: usize,
}

impl PatternBudget {
    /// Counts a pattern against the limits. Call this before compiling the pattern.
    pub fn take(&mut self, pattern: &str) -> Result<(), PatternLimit> {
        self.patterns += 1;
        self.bytes += pattern.len();
        if pattern.len() > MAX_PATTERN_BYTES {
            Err(PatternLimit::Length)
        } else if pattern.matches('{').count() > MAX_BRACES {
            Err(PatternLimit::Braces)
        } else if self.patterns > MAX_PATTERNS || self.bytes > MAX_TOTAL_BYTES {
            Err(PatternLimit::List)
        } else {
            Ok(())
        }
    }
}

/// A compiled list of include and exclude globs. They are either all absolute, or all relative to one
/// directory.
#[derive(Debug)]
pub(crate) struct Globs {
    rules: Vec<Rule>,
    heads: Vec<Vec<String>>,
}

#[derive(Debug)]
struct Rule {
    includes: bool,
    set: GlobSet,
    /// The directories in the pattern before its first wildcard.
    head: Vec<String>,
    /// Maximum number of path components that the pattern can match.
    depth: usize,
}

impl Rule {
    fn shares_prefix_with(&self, directory: &Path) -> bool {
        self.head.iter().zip(directory).all(|(wanted, found)| found == wanted.as_str())
    }
}

impl Globs {
    /// Parses relative patterns. The flag says whether a pattern includes or excludes.
    pub(crate) fn new<'a>(patterns: impl IntoIterator<Item = (bool, &'a str)>) -> Result<Self, Error> {
        Self::on_system(System::Linux, patterns)
    }

    /// Like [`Self::new`], but ignores case on Windows.
    pub(crate) fn on_system<'a>(
        system: System,
        patterns: impl IntoIterator<Item = (bool, &'a str)>,
    ) -> Result<Self, Error> {
        let patterns = patterns.into_iter().map(|(includes, pattern)| (includes, Path::new(""), pattern));
        Self::with_base_directories(system, patterns)
    }

    /// Like [`Self::on_system`], but each pattern is relative to a literal directory.
    pub(super) fn with_base_directories<'a>(
        system: System,
        patterns: impl IntoIterator<Item = (bool, &'a Path, &'a str)>,
    ) -> Result<Self, Error> {
        let mut budget = PatternBudget::default();
        let mut accepted = Vec::new();
        for (includes, base, pattern) in patterns {
            let too_large = |limit: PatternLimit| Error::BadPattern {
                pattern: pattern.chars().take(200).collect(),
                why: limit.into(),
            };
            budget.take(pattern).map_err(too_large)?;
            accepted.push((includes, base, pattern));
        }
        let rules = accepted.into_iter().map(|(includes, base, pattern)| {
            let head = base
                .iter()
                .map(|part| part.to_string_lossy().into_owned())
                .chain(literal_prefix(pattern))
                .collect();
            let depth = if pattern.contains("**") { usize::MAX } else { base.join(pattern).iter().count() };
            Ok(Rule { includes, set: compile_glob_set(base, pattern, system)?, head, depth })
        });
        let rules: Vec<_> = rules.collect::<Result<_, Error>>()?;
        let mut heads: Vec<_> =
            rules.iter().filter(|rule| rule.includes).map(|rule| rule.head.clone()).collect();
        heads.sort_unstable();
        heads.dedup_by(|head, before| head.starts_with(before));
        Ok(Self { rules, heads })
    }

    pub(crate) fn matches(&self, path: &Path) -> bool {
        let last_match = self.rules.iter().rev().find(|rule| rule.set.is_match(path));
        last_match.is_some_and(|rule| rule.includes)
    }

    /// Returns whether any path below this directory could match. If not, the search skips the directory.
    pub(crate) fn may_match_below(&self, directory: &Path) -> bool {
        self.rules.iter().any(|rule| rule.includes && rule.shares_prefix_with(directory))
    }

    /// Like [`Self::may_match_below`], but also false for directories that are excluded, or too deep.
    pub(super) fn should_descend(&self, directory: &Path) -> bool {
        let leads_on = |rule: &Rule| {
            rule.includes && rule.shares_prefix_with(directory) && directory.iter().count() < rule.depth
        };
        let last_match = self.rules.iter().rev().find(|rule| leads_on(rule) || rule.set.is_match(directory));
        last_match.is_some_and(|rule| rule.includes)
    }

    /// Returns the directories in which a search must start. None of them is inside another.
    pub(crate) fn search_roots(&self) -> Vec<&[String]> {
        self.heads.iter().map(Vec::as_slice).collect()
    }

    /// Returns whether a path has a component that starts with a dot. Components above the search root are
    /// ignored.
    pub(crate) fn is_hidden(&self, path: &Path) -> bool {
        let parts: Vec<_> = path.iter().map(|part| part.to_string_lossy()).collect();
        let seen_from = |head: &Vec<String>| {
            let below = parts.len() >= head.len() && head.iter().zip(&parts).all(|(a, b)| a.as_str() == b);
            below && parts[head.len().saturating_sub(1)..].iter().all(|part| !part.starts_with('.'))
        };
        !self.heads.iter().any(seen_from)
    }
}

pub(super) fn literal_prefix(pattern: &str) -> Vec<String> {
    let parts = pattern.split('/').filter(|part| !matches!(*part, "" | "."));
    parts.take_while(|part| !part.contains(['*', '?', '[', '{', '\\'])).map(str::to_owned).collect()
}

fn compile_glob_set(base: &Path, pattern: &str, system: System) -> Result<GlobSet, Error> {
    let bad = |error: globset::Error| Error::BadPattern { pattern: pattern.to_owned(), why: error.into() };
    let parts: Vec<_> = pattern.split('/').filter(|part| !matches!(*part, "" | ".")).collect();
    let base = PathBuf::from(globset::escape(&base.to_string_lossy()).replace('\\', "\\\\"));
    let plain = parts.iter().fold(base, |path, part| path.join(part)).to_string_lossy().into_owned();
    let both = match plain.is_empty() {
        true => vec!["**".to_owned()],
        false => vec![plain.clone(), format!("{plain}/**")],
    };
    let mut set = GlobSetBuilder::new();
    for glob in both {
        let mut builder = GlobBuilder::new(&glob);
        builder.literal_separator(true).case_insensitive(system == System::Windows);
        set.add(builder.build().map_err(bad)?);
    }
    set.build().map_err(bad)
}

/// Returns the patterns in a text, skipping blank lines and comments. The flag is false for `!` exclusions.
pub(crate) fn pattern_lines(text: &str) -> impl Iterator<Item = (bool, &str)> {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| match line.strip_prefix('!') {
        Some(rest) => (false, rest.trim_start()),
        None => (true, line),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn globs(text: &str) -> Result<Globs, Error> {
        Globs::new(pattern_lines(text))
    }

    #[test]
    fn last_matching_glob_wins() -> Result<(), Error> {
        let found = globs("# what\n dist \n!dist/**/*.map\ndist/keep.map\n\n./other//*.txt\n")?;
        for (path, chosen) in [
            ("dist/a.js", true),
            ("dist/sub/.hidden/x", true),
            ("dist/a.map", false),
            ("dist/sub/a.map", false),
            ("dist/keep.map", true),
            ("other/x.txt", true),
            ("other/sub/x.txt", false),
            ("distant", false),
        ] {
            assert_eq!(found.matches(Path::new(path)), chosen, "{path}");
        }
        assert!(globs(".")?.matches(Path::new("any/thing")));
        assert!(!globs("!x")?.matches(Path::new("y")), "nothing was chosen");
        assert!(matches!(globs("a[").err(), Some(Error::BadPattern { .. })));
        Ok(())
    }

    #[test]
    fn patterns_that_would_exhaust_stack_or_memory_are_refused() -> Result<(), Error> {
        let nested = |depth| format!("{}a{}", "{b,".repeat(depth), "}".repeat(depth));
        assert!(globs(&nested(MAX_BRACES))?.matches(Path::new("a")));
        assert!(globs(&"a\n".repeat(MAX_PATTERNS))?.matches(Path::new("a")));
        for (text, limit) in [
            (nested(MAX_BRACES + 1), "32 pairs of braces"),
            (nested(50_000), "4096 bytes"),
            ("a\n".repeat(340_000), "2000 patterns"),
            (format!("{}\n", "a".repeat(4000)).repeat(33), "131072 bytes"),
        ] {
            assert!(globs(&text).is_err_and(|error| error.to_string().contains(limit)), "{limit}");
        }
        Ok(())
    }

    #[test]
    fn a_search_begins_where_patterns_do() -> Result<(), Error> {
        let found = globs("a/b/*.x\na\nc/d\n!e")?;
        assert_eq!(found.search_roots(), [&["a".to_owned()][..], &["c".to_owned(), "d".to_owned()]]);
        assert!(found.may_match_below(Path::new("c")) && found.may_match_below(Path::new("a/any")));
        assert!(!found.may_match_below(Path::new("e")) && !found.may_match_below(Path::new("c/x")));
        Ok(())
    }

    #[test]
    fn hidden_files_are_judged_from_the_start_of_the_search() -> Result<(), Error> {
        for (pattern, path, hidden) in [
            (".", ".git/config", true),
            (".", "src/.env", true),
            (".", "src/env", false),
            (".next", ".next/x", true),
            (".next/static/*", ".next/static/x", false),
            ("dist/*/x", "dist/.a/x", true),
            ("dist/.env", "dist/.env", true),
        ] {
            assert_eq!(globs(pattern)?.is_hidden(Path::new(path)), hidden, "{pattern} {path}");
        }
        Ok(())
    }
}

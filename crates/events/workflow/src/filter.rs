//! Filters for branches, tags and paths, with GitHub's rules ("Filter pattern cheat sheet"). `*` matches any
//! characters except `/`, and `**` matches all characters. `?` makes the previous character optional, and `+`
//! repeats it. `[]` matches one character of a set. `\` escapes the next character. A pattern with `!` in front
//! excludes what earlier patterns included.

use common::pattern::Dialect;

/// Maximum length of a pattern, which bounds the matching time. `compile::check` limits the number of
/// patterns.
pub const MAX_BYTES: usize = 255;

/// An ordered list of patterns. The flag is false for exclusion patterns, which begin with `!`.
#[derive(Debug, Clone, Default)]
pub struct Filter(Vec<(bool, String)>);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid pattern {pattern:?}: {why}")]
pub struct InvalidPattern {
    /// The invalid pattern, truncated to 80 characters.
    pub pattern: String,
    pub why: String,
}

impl Filter {
    /// Parses patterns. The error names the first invalid one.
    pub fn new<'a>(patterns: impl IntoIterator<Item = &'a str>) -> Result<Self, InvalidPattern> {
        let read = |pattern: &str| {
            let invalid = |why: String| InvalidPattern { pattern: pattern.chars().take(80).collect(), why };
            if pattern.len() > MAX_BYTES {
                return Err(invalid(format!("it has {} bytes, the limit is {MAX_BYTES}", pattern.len())));
            }
            let (includes, text) = pattern.strip_prefix('!').map_or((true, pattern), |rest| (false, rest));
            Dialect::Workflow.check(text).map_err(|error| invalid(error.to_string()))?;
            Ok((includes, text.to_owned()))
        };
        patterns.into_iter().map(read).collect::<Result<_, _>>().map(Self)
    }

    /// Returns true if a pattern matches the name and the last matching pattern is not an exclusion.
    #[must_use]
    pub fn matches(&self, name: &str) -> bool {
        self.0
            .iter()
            .rev()
            .find(|(_, pattern)| Dialect::Workflow.matches(pattern, name))
            .is_some_and(|(includes, _)| *includes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The examples of GitHub's filter pattern cheat sheet, and the order of `!`.
    #[test]
    fn patterns_match_as_github_documents() -> Result<(), InvalidPattern> {
        let cases: [(&[&str], &[&str], &[&str]); 23] = [
            (
                &["feature/*"],
                &["feature/my-branch", "feature/your-branch"],
                &["feature/beta-a/my-branch", "feature"],
            ),
            (&["feature/**"], &["feature/beta-a/my-branch", "feature/mona/the/octocat"], &["main"]),
            (&["main", "releases/mona-the-octocat"], &["main", "releases/mona-the-octocat"], &["mains"]),
            (&["*"], &["main", "releases"], &["all/the/branches"]),
            (&["**"], &["all/the/branches", "every/tag"], &[]),
            (&["*feature"], &["mona-feature", "feature", "ver-10-feature"], &["features"]),
            (&["v2*"], &["v2", "v2.0", "v2.9"], &["v1"]),
            (&["v[12].[0-9]+.[0-9]+"], &["v1.10.1", "v2.0.0"], &["v3.1.1", "v1.x.1"]),
            (&["releases/**", "!releases/**-alpha"], &["releases/10"], &["releases/beta/3-alpha", "main"]),
            (&["!main", "**"], &["main"], &[]),
            (&["*.jsx?"], &["page.js", "page.jsx"], &["page.jsxx", "src/page.js"]),
            (&["*.js"], &["app.js", "index.js"], &["js/index.js"]),
            (&["**.js"], &["index.js", "js/index.js", "src/js/app.js"], &["index.jsx"]),
            (&["docs/*"], &["docs/README.md", "docs/file.txt"], &["docs/a/b.md"]),
            (&["docs/**"], &["docs/README.md", "docs/mona/octocat.txt"], &["src/docs/x"]),
            (&["docs/**/*.md"], &["docs/README.md", "docs/a/markdown/file.md"], &["docs/x.txt"]),
            (
                &["**/docs/**"],
                &["docs/hello.md", "dir/docs/my-file.txt", "space/docs/plan/space.doc"],
                &["doc/x"],
            ),
            (&["**/README.md"], &["README.md", "js/README.md"], &["XREADME.md"]),
            (&["**/*src/**"], &["a/src/app.js", "my-src/code/js/app.js"], &["src.js"]),
            (&["**/migrate-*.sql"], &["migrate-10909.sql", "db/sept/migrate-v1.sql"], &["db/migrate.sql"]),
            (&["**/**/x", "a/**/**/**/b**"], &["x", "y/x", "a/b", "a/c/d/bc"], &["y", "a/c"]),
            (&["*.md", "!README.md"], &["hello.md"], &["README.md", "docs/hello.md"]),
            (&["*.md", "!README.md", "README*"], &["hello.md", "README.md", "README.doc"], &["x.doc"]),
        ];
        for (patterns, matching, other) in cases {
            let filter = Filter::new(patterns.iter().copied())?;
            for name in matching {
                assert!(filter.matches(name), "{patterns:?} must match {name}");
            }
            for name in other {
                assert!(!filter.matches(name), "{patterns:?} must not match {name}");
            }
        }
        for bad in ["+x", "a[", "a[b", "a[$]", "a[]", "[é]", "x\\", "*?", &"x".repeat(1025)] {
            assert!(Filter::new([bad]).is_err(), "{bad}");
        }
        Ok(())
    }
}

//! Problem matchers: patterns that turn lines of output into annotations. Rules: actions/toolkit
//! `docs/problem-matchers.md`; actions/runner `src/Runner.Worker/IssueMatcher.cs` and `Handlers/OutputManager.cs`.

mod dialect;

pub use dialect::RegexError;

use std::path::Path;
use std::sync::{Arc, LazyLock};

use domain::{Annotation, AnnotationLevel};
use regex::bytes::{Captures, Regex};
use serde::Deserialize;

use super::commands::{MAX_MESSAGE_CHARS, truncate};

/// Maximum number of patterns in all of a job's matchers. Each pattern is tried on every output line.
const MAX_PATTERNS: usize = 64;
/// The names of the entries in [`CapturedFields`], in order.
const FIELD_NAMES: [&str; 6] = ["file", "line", "column", "severity", "message", "fromPath"];
const MESSAGE: usize = 4;

static COLOURS: LazyLock<Option<Regex>> = LazyLock::new(|| Regex::new(r"\x1b\[[0-9;]*m?").ok());

/// The annotation fields that a matcher's patterns have captured so far.
type CapturedFields = [Option<String>; FIELD_NAMES.len()];

/// Why problem matchers cannot be added.
#[derive(Debug, thiserror::Error)]
pub enum MatcherError {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("the matchers have {found} patterns, the limit is {MAX_PATTERNS}")]
    TooManyPatterns { found: usize },
    #[error("the matcher {owner:?}: {error}")]
    Definition { owner: String, error: DefinitionError },
}

/// What is wrong with one matcher.
#[derive(Debug, thiserror::Error)]
pub enum DefinitionError {
    #[error("expected an owner, and no severity other than error, warning or notice")]
    OwnerOrSeverity,
    #[error("only the last of several patterns may have `loop`")]
    MisplacedLoop,
    #[error("`{field}` names a group that the pattern does not have")]
    NoSuchGroup { field: &'static str },
    #[error("no pattern has `message`")]
    NoMessage,
    #[error(transparent)]
    Regex(#[from] RegexError),
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct File {
    #[serde(default)]
    problem_matcher: Vec<Definition>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct Definition {
    owner: String,
    severity: String,
    from_path: String,
    pattern: Vec<PatternDefinition>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct PatternDefinition {
    regexp: String,
    file: Option<usize>,
    line: Option<usize>,
    column: Option<usize>,
    severity: Option<usize>,
    message: Option<usize>,
    from_path: Option<usize>,
    r#loop: bool,
}

#[derive(Debug)]
struct Pattern {
    regex: Regex,
    /// The regex group number for each entry in [`CapturedFields`].
    groups: [Option<usize>; FIELD_NAMES.len()],
}

#[derive(Debug)]
struct Matcher {
    owner: String,
    severity: String,
    from_path: String,
    patterns: Vec<Pattern>,
    /// Whether the last pattern may match several lines in a row.
    loops: bool,
}

/// The active matchers for one output stream, newest first.
#[derive(Debug, Clone, Default)]
pub struct Matchers(Vec<MatcherState>);

#[derive(Debug, Clone)]
struct MatcherState {
    matcher: Arc<Matcher>,
    /// The state of a multi-line match. For each pattern except the last, holds the captured fields if that
    /// pattern matched the previous line.
    found: Vec<Option<CapturedFields>>,
}

impl Matchers {
    /// Parses a problem matcher file. Fails if a matcher is invalid or there are too many patterns.
    pub fn parse(json: &str) -> Result<Self, MatcherError> {
        let file: File = serde_json::from_str(json.trim_start_matches('\u{feff}'))?;
        check_pattern_count(file.problem_matcher.iter().map(|one| one.pattern.len()).sum())?;
        let running = |definition: Definition| {
            let owner = truncate(&definition.owner, 100);
            let matcher =
                Matcher::new(definition).map_err(|error| MatcherError::Definition { owner, error })?;
            Ok(MatcherState { found: vec![None; matcher.patterns.len() - 1], matcher: Arc::new(matcher) })
        };
        file.problem_matcher.into_iter().map(running).collect::<Result<_, MatcherError>>().map(Self)
    }

    /// Adds matchers, replacing those with the same owner. Fails without a change if there would be too many
    /// patterns.
    pub fn add(&mut self, new: &Self) -> Result<(), MatcherError> {
        let mut all = self.clone();
        for running in &new.0 {
            all.remove(&running.matcher.owner);
            all.0.insert(0, running.clone());
        }
        check_pattern_count(all.0.iter().map(|one| one.matcher.patterns.len()).sum())?;
        *self = all;
        Ok(())
    }

    pub fn remove(&mut self, owner: &str) {
        self.0.retain(|one| !one.matcher.owner.eq_ignore_ascii_case(owner));
    }

    #[must_use]
    pub fn owners(&self) -> Vec<String> {
        self.0.iter().map(|one| one.matcher.owner.clone()).collect()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Discards partial multi-line matches, for example at the end of a step.
    pub fn reset(&mut self) {
        self.0.iter_mut().for_each(|one| one.found.fill(None));
    }

    /// Matches the next output line, given without its line ending. A returned annotation has the file name
    /// as it appears in the output.
    pub fn match_line(&mut self, line: &[u8]) -> Option<Annotation> {
        let line = COLOURS.as_ref().map_or(line.into(), |colours| colours.replace_all(line, b""));
        for at in 0..self.0.len() {
            let Some(parts) = self.0[at].read(&line) else { continue };
            let others = self.0.iter_mut().enumerate().filter(|(other, _)| *other != at);
            others.for_each(|(_, other)| other.found.fill(None));
            if let Some(annotation) = self.0[at].matcher.annotation(parts) {
                return Some(annotation);
            }
        }
        None
    }
}

fn check_pattern_count(patterns: usize) -> Result<(), MatcherError> {
    match patterns <= MAX_PATTERNS {
        true => Ok(()),
        false => Err(MatcherError::TooManyPatterns { found: patterns }),
    }
}

impl MatcherState {
    /// Matches one line. Tries the patterns in reverse order, so that each pattern still sees what its
    /// predecessor captured from the previous line.
    fn read(&mut self, line: &[u8]) -> Option<CapturedFields> {
        let Self { matcher, found } = self;
        for (at, pattern) in matcher.patterns.iter().enumerate().rev() {
            let before = if at == 0 { Some(CapturedFields::default()) } else { found[at - 1].take() };
            let now =
                before.as_ref().and_then(|before| Some(pattern.add(before, &pattern.regex.captures(line)?)));
            if at < found.len() {
                found[at] = now;
            } else if now.is_some() {
                found.fill(None);
                if matcher.loops {
                    found[at - 1] = before;
                }
                return now;
            }
        }
        None
    }
}

impl Pattern {
    fn add(&self, before: &CapturedFields, captures: &Captures<'_>) -> CapturedFields {
        let text = |group| captures.get(group).map(|it| String::from_utf8_lossy(it.as_bytes()).into_owned());
        std::array::from_fn(|part| before[part].clone().or_else(|| text(self.groups[part]?)))
    }
}

impl Matcher {
    fn new(Definition { owner, severity, from_path, pattern }: Definition) -> Result<Self, DefinitionError> {
        if owner.is_empty() || level(&severity).is_none() {
            return Err(DefinitionError::OwnerOrSeverity);
        }
        let count = pattern.len();
        let loops = pattern.last().is_some_and(|last| last.r#loop);
        let mut patterns = Vec::new();
        for (at, one) in pattern.into_iter().enumerate() {
            if one.r#loop && (at == 0 || at + 1 < count) {
                return Err(DefinitionError::MisplacedLoop);
            }
            let regex = dialect::compile(&one.regexp)?;
            let groups = [one.file, one.line, one.column, one.severity, one.message, one.from_path];
            if let Some(part) = groups.iter().position(|group| *group >= Some(regex.captures_len())) {
                return Err(DefinitionError::NoSuchGroup { field: FIELD_NAMES[part] });
            }
            patterns.push(Pattern { regex, groups });
        }
        if patterns.iter().all(|pattern| pattern.groups[MESSAGE].is_none()) {
            return Err(DefinitionError::NoMessage);
        }
        Ok(Self { owner, severity, from_path, patterns, loops })
    }

    /// Builds an annotation from captured fields. Returns None if the message is empty or the severity is
    /// unknown.
    fn annotation(&self, parts: CapturedFields) -> Option<Annotation> {
        let [file, line, column, severity, message, from_path] = parts.map(Option::unwrap_or_default);
        let or = |found: String, default: &String| if found.is_empty() { default.clone() } else { found };
        let from_path = or(from_path, &self.from_path);
        let file = match Path::new(&from_path).parent().filter(|_| !file.is_empty()) {
            Some(directory) => directory.join(file).to_string_lossy().into_owned(),
            None => file,
        };
        let level = level(&or(severity, &self.severity)).filter(|_| !message.trim().is_empty())?;
        let line = line.parse().unwrap_or(0);
        let column = column.parse().unwrap_or(0);
        let message = truncate(&message, MAX_MESSAGE_CHARS);
        Some(Annotation { level, message, title: String::new(), file, line, column, step: 0 })
    }
}

fn level(severity: &str) -> Option<AnnotationLevel> {
    match severity.to_ascii_lowercase().as_str() {
        "" | "error" => Some(AnnotationLevel::Error),
        "warning" => Some(AnnotationLevel::Warning),
        "notice" => Some(AnnotationLevel::Notice),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn parse(matchers: Value) -> Result<Matchers, MatcherError> {
        Matchers::parse(&format!("\u{feff}{}", json!({ "problemMatcher": matchers })))
    }

    fn found(matchers: &mut Matchers, output: &str) -> Vec<String> {
        let shown = |it: Annotation| {
            format!("{}:{}:{} {} {}", it.file, it.line, it.column, it.level.as_str(), it.message)
        };
        output.lines().filter_map(|line| matchers.match_line(line.as_bytes())).map(shown).collect()
    }

    #[test]
    fn line_becomes_an_annotation_without_its_colours() -> Result<(), MatcherError> {
        let pattern = json!({ "regexp": r"^(.+):(\d+):(\d*): (\w+)?: (.*)$", "file": 1, "line": 2, "column": 3,
            "severity": 4, "message": 5 });
        let mut matchers = parse(
            json!([{ "owner": "cc", "severity": "notice", "fromPath": "app/x.proj", "pattern": [pattern] }]),
        )?;
        let output = "a.c:3:7: \x1b[1;31mError\x1b[0m: größer\n/b.c:4:: : plain\na.c:5:1: hint: no\na.c:6:1: error: \nother";
        assert_eq!(found(&mut matchers, output), ["app/a.c:3:7 error größer", "/b.c:4:0 notice plain"]);
        Ok(())
    }

    #[test]
    fn patterns_match_lines_in_a_row_and_the_last_may_loop() -> Result<(), MatcherError> {
        for (loops, expected) in [(false, 2), (true, 3)] {
            let head = json!({ "regexp": r"^(\S+)$", "file": 1 });
            let item = json!({ "regexp": r"^ +(\d+) (.+)$", "line": 1, "message": 2, "loop": loops });
            let mut matchers = parse(json!([{ "owner": "lint", "pattern": [head, item] }]))?;
            let all =
                found(&mut matchers, " 1 alone\nx.js\na.js\n 2 one\n 3 two\n\n 4 late\nb.js\n 5 three\nc.js");
            assert_eq!(all.len(), expected, "{all:?}");
            assert_eq!((&*all[0], &*all[expected - 1]), ("a.js:2:0 error one", "b.js:5:0 error three"));
            matchers.reset();
            assert_eq!(matchers.match_line(b" 6 next step"), None);
        }
        Ok(())
    }

    #[test]
    fn newest_matcher_wins_and_replaces_that_of_its_owner() -> Result<(), MatcherError> {
        let of = |owner: &str, severity| {
            parse(
                json!([{ "owner": owner, "severity": severity, "pattern": [{ "regexp": ".+", "message": 0 }] }]),
            )
        };
        let mut matchers = of("a", "error")?;
        matchers.add(&of("b", "warning")?)?;
        matchers.add(&of("A", "notice")?)?;
        assert_eq!(
            (matchers.owners().len(), found(&mut matchers, "x")),
            (2, vec![":0:0 notice x".to_owned()])
        );
        matchers.remove("a");
        assert_eq!(found(&mut matchers, "x"), [":0:0 warning x"]);
        let added =
            (0..100).take_while(|n| of(&n.to_string(), "").and_then(|new| matchers.add(&new)).is_ok());
        assert_eq!(added.count(), MAX_PATTERNS - 1);
        Ok(())
    }

    #[test]
    fn wrong_definition_says_why() {
        for (patterns, why) in [
            (json!([]), "no pattern has `message`"),
            (json!([{ "regexp": "(a)", "message": 2 }]), "`message` names a group"),
            (json!([{ "regexp": "a", "message": 0, "loop": true }]), "only the last of several"),
            (json!([{ "regexp": "(?!a)b", "message": 0 }]), "look-around"),
            (json!([{ "regexp": "(a{1000}){1000}", "message": 0 }]), "size limit"),
            (json!([{ "regexp": "()".repeat(33), "message": 0 }]), "32 groups"),
            (json!("a"), "expected a sequence"),
        ] {
            let error = parse(json!([{ "owner": "o", "pattern": patterns }])).unwrap_err().to_string();
            assert!(error.contains(why), "{error}");
        }
    }
}

//! Collects the failed tests of a step's output, in bounded memory.

use std::collections::VecDeque;

use common::text::shorten;

use crate::details;
use crate::keywords::first_word;
use crate::prefix;
use crate::result_line::{JEST_SUITE, ResultLine, Runner, is_number, passed_retry};

const MAX_TESTS: usize = 100;
const MAX_LINE_CHARS: usize = 400;
/// Of a long report, this many lines are kept from its start, and as many from its end.
const KEPT_LINES: usize = 150;

/// A line of output without escape sequences.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    pub number: u64,
    pub text: String,
}

impl Line {
    /// Keeps what a terminal would show at the end, up to 400 characters.
    #[must_use]
    pub fn new(number: u64, bytes: &[u8]) -> Self {
        let plain = common::ansi::strip(bytes);
        let text = String::from_utf8_lossy(&plain);
        let last = text.trim_ascii_end().rsplit('\r').next().unwrap_or_default();
        Self { number, text: shorten(last, MAX_LINE_CHARS) }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailedTest {
    /// As its runner prints it.
    pub name: String,
    /// Up to three lines. Empty if the output has none.
    pub message: String,
    /// The source file and line at which it failed.
    pub location: Option<(String, u32)>,
    /// The number of the line with the message, or else with the result line.
    pub log_line: u64,
    /// About a screen of its report.
    pub output: Vec<Line>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FailedTests {
    /// The first 100, in the order of the output.
    pub tests: Vec<FailedTest>,
    pub has_more: bool,
}

struct Found {
    runner: Runner,
    is_report: bool,
    test: FailedTest,
}

impl Found {
    /// Returns whether this says all that `other` does.
    fn covers(&self, other: &Self) -> bool {
        let name = &self.test.name;
        let other_name = &other.test.name;
        match (self.runner, other.runner) {
            _ if !self.is_report => false,
            // A test fails with its subtests.
            (Runner::Go, Runner::Go) => {
                name.strip_prefix(other_name).is_some_and(|rest| rest.starts_with('/'))
            }
            (Runner::Libtest, Runner::Libtest) => !other.is_report && name == other_name,
            (Runner::Nextest, Runner::Libtest) => ends_with_name(name, other_name),
            // With `--tb=line`, errors have reports and failures do not.
            (Runner::Pytest, Runner::Pytest) if name.starts_with("ERROR at ") => {
                !other.is_report
                    && other_name.rsplit("::").next().is_some_and(|test| ends_with_name(name, test))
            }
            (runner, other_runner) => runner == other_runner && !other.is_report,
        }
    }
}

/// The report whose lines are being read.
struct OpenReport {
    runner: Runner,
    name: String,
    /// Includes the heading, and what the test printed before it.
    start: Vec<Line>,
    end: VecDeque<Line>,
}

/// Takes the lines of one step in order.
#[derive(Default)]
pub struct TestReader {
    found: Vec<Found>,
    has_more: bool,
    has_result_line: bool,
    prefix: Option<String>,
    list: Option<Runner>,
    /// Whether Surefire is listing the tests that have passed on a retry.
    is_in_flakes: bool,
    /// The file that Jest has last reported as failed.
    jest_file: String,
    open: Option<OpenReport>,
    /// Some runners print a test's output before its result line.
    recent: VecDeque<Line>,
}

impl TestReader {
    /// How many lines before a result line the reader should get.
    pub const LINES_BEFORE: u64 = 300;

    pub fn push(&mut self, number: u64, bytes: &[u8]) {
        let Some(line) = self.without_prefix(Line::new(number, bytes)) else { return };
        let in_list = self.list.and_then(|runner| ResultLine::parse_in_list(runner, &line.text));
        let result_line = in_list
            .or_else(|| ResultLine::parse(&line.text))
            .or_else(|| self.name_in_failure_list(&line.text));
        // These runners start other programs, and show their output as part of a report.
        let is_quoted = self.open.as_ref().is_some_and(|open| {
            matches!(open.runner, Runner::Nextest | Runner::Ctest)
                && !matches!(result_line, Some(ResultLine::Report(runner, _)) if runner == open.runner)
        });
        match result_line.filter(|_| !is_quoted) {
            Some(result_line) => self.take_result_line(result_line, &line),
            None => self.take_output(&line),
        }
        self.forget_if_flaky(&line.text);
        push_bounded(&mut self.recent, line, Self::LINES_BEFORE as usize);
    }

    /// If the first result line has a wrapper's prefix, only the lines with that prefix are read.
    fn without_prefix(&mut self, line: Line) -> Option<Line> {
        let strip = |prefix: &str, line: &Line| {
            let text = prefix::split(&line.text).filter(|split| split.has_prefix(prefix))?.rest.to_owned();
            Some(Line { text, ..*line })
        };
        if !self.has_result_line
            && ResultLine::parse(&line.text).is_none()
            && let Some(split) =
                prefix::split(&line.text).filter(|split| ResultLine::parse(split.rest).is_some())
        {
            let earlier =
                VecDeque::from_iter(self.recent.iter().filter_map(|line| strip(split.prefix, line)));
            if !split.is_ambiguous() || !earlier.is_empty() {
                self.recent = earlier;
                self.prefix = Some(split.prefix.to_owned());
            }
        }
        match &self.prefix {
            Some(prefix) => strip(prefix, &line),
            None => Some(line),
        }
    }

    /// Returns whether any line so far says that a test has failed.
    #[must_use]
    pub fn has_result_line(&self) -> bool {
        self.has_result_line
    }

    #[must_use]
    pub fn finish(mut self) -> FailedTests {
        self.close_report();
        let is_redundant = |one: &Found| self.found.iter().any(|other| other.covers(one));
        let mut tests =
            Vec::from_iter(self.found.iter().filter(|one| !is_redundant(one)).map(|one| one.test.clone()));
        tests.sort_by_key(|test| test.log_line);
        let has_more = self.has_more || tests.len() > MAX_TESTS;
        tests.truncate(MAX_TESTS);
        FailedTests { tests, has_more }
    }

    /// `cargo test` ends with the names of the failed tests. With `--nocapture`, nothing else may name them.
    fn name_in_failure_list<'a>(&self, text: &'a str) -> Option<ResultLine<'a>> {
        let name =
            text.strip_prefix("    ").filter(|_| self.list == Some(Runner::Libtest) && self.open.is_none());
        name.map(|name| ResultLine::Mention(Runner::Libtest, name))
    }

    fn take_result_line(&mut self, result_line: ResultLine<'_>, line: &Line) {
        self.has_result_line = true;
        self.close_report();
        match result_line {
            ResultLine::List(runner) => self.list = Some(runner),
            ResultLine::Mention(runner, name) => {
                let lines = self.lines_up_to(runner, name, line);
                self.add(runner, name, false, &lines);
            }
            ResultLine::Report(runner, name) => {
                let start = self.lines_up_to(runner, name, line);
                let name = match (runner, name) {
                    (Runner::Jest, JEST_SUITE) if !self.jest_file.is_empty() => self.jest_file.clone(),
                    _ => name.to_owned(),
                };
                self.open = Some(OpenReport { runner, name, start, end: VecDeque::new() });
            }
        }
    }

    /// A test that passes on a retry has not failed the step.
    fn forget_if_flaky(&mut self, text: &str) {
        self.is_in_flakes = text == "[WARNING] Flakes:" || self.is_in_flakes && !text.contains("Tests run: ");
        let flake = text.strip_prefix("[WARNING] ").filter(|_| self.is_in_flakes);
        if let Some((runner, name)) =
            flake.map(|name| (Runner::Surefire, name)).or_else(|| passed_retry(text))
        {
            let is_same = |one: &Found| match (runner, one.runner) {
                (Runner::Surefire, Runner::Surefire) | (Runner::Nextest, Runner::Libtest) => {
                    ends_with_name(name, &one.test.name)
                }
                _ => runner == one.runner && name == one.test.name,
            };
            self.found.retain(|one| !is_same(one));
        }
    }

    fn take_output(&mut self, line: &Line) {
        if let ("FAIL", rest) = first_word(&line.text) {
            rest.split(" (").next().unwrap_or(rest).clone_into(&mut self.jest_file);
        }
        if self.list.is_some_and(|runner| ends_list(runner, &line.text)) {
            self.list = None;
            return self.close_report();
        }
        match &mut self.open {
            Some(open) if open.ends_before(&line.text) => self.close_report(),
            Some(open) if open.start.len() < KEPT_LINES => open.start.push(line.clone()),
            Some(open) => push_bounded(&mut open.end, line.clone(), KEPT_LINES),
            None => {}
        }
    }

    fn close_report(&mut self) {
        let Some(OpenReport { runner, name, mut start, end }) = self.open.take() else { return };
        start.extend(end);
        if let Some(name) = details::full_name(runner, name, &start) {
            self.add(runner, &name, true, &start);
        }
    }

    /// A summary repeats result lines. One that is repeated counts only if the first had no message.
    fn add(&mut self, runner: Runner, name: &str, is_report: bool, lines: &[Line]) {
        let is_alike = |one: &Found| one.is_report == is_report;
        let is_full = self.found.iter().filter(|one| is_alike(one)).count() >= MAX_TESTS;
        match self.found.iter_mut().find(|one| is_alike(one) && one.runner == runner && one.test.name == name)
        {
            Some(known) if known.test.message.is_empty() => {
                let test = details::extract(runner, name, lines);
                if !test.message.is_empty() {
                    known.test = test;
                }
            }
            Some(_) => {}
            None if is_full => self.has_more = true,
            None => self.found.push(Found { runner, is_report, test: details::extract(runner, name, lines) }),
        }
    }

    /// Returns what a test printed before its result line, and the result line.
    fn lines_up_to(&self, runner: Runner, name: &str, result_line: &Line) -> Vec<Line> {
        let since = |begins: &dyn Fn(&str) -> bool| {
            let start = self.recent.iter().rposition(|line| begins(&line.text));
            self.recent.range(start.unwrap_or(self.recent.len())..)
        };
        let mut lines = match runner {
            Runner::Go => self.go_output(name),
            Runner::Libtest => {
                let thread = format!("thread '{name}'");
                let panic = since(&|text| text.contains(&thread) && text.contains(" panicked at "));
                panic.take_while(|line| !line.text.is_empty()).take(5).cloned().collect()
            }
            // With `--no-capture`.
            Runner::Nextest => {
                since(&|text| text.contains(" START [") && ends_with_name(text, name)).cloned().collect()
            }
            Runner::GoogleTest => {
                since(&|text| text.strip_prefix("[ RUN      ] ") == Some(name)).cloned().collect()
            }
            Runner::Ctest => self.ctest_output(&result_line.text),
            _ => Vec::new(),
        };
        lines.push(result_line.clone());
        lines
    }

    /// With `-v`, each switch between tests has a line such as `=== RUN   TestSum`. Without it, only the report of a
    /// data race comes before the result line.
    fn go_output(&self, name: &str) -> Vec<Line> {
        let mut lines = Vec::new();
        let mut is_own = false;
        let mut is_verbose = false;
        for line in &self.recent {
            let (first, rest) = first_word(&line.text);
            match first {
                "===" => {
                    let (action, test) = first_word(rest);
                    is_own = test == name;
                    is_verbose = true;
                    // Another package may have had a test of this name.
                    if is_own && action == "RUN" {
                        lines.clear();
                    }
                }
                "---" | "ok" | "FAIL" if !line.text.starts_with("     ") => {
                    is_own = false;
                    if !is_verbose {
                        lines.clear();
                    }
                }
                _ => {
                    is_own |= !is_verbose && line.text == "WARNING: DATA RACE";
                    lines.extend(is_own.then_some(line));
                }
            }
        }
        lines.into_iter().cloned().collect()
    }

    /// With `-V`, each line of a test's output begins with its number.
    fn ctest_output(&self, result_line: &str) -> Vec<Line> {
        let Some((_, rest)) = result_line.split_once('#') else { return Vec::new() };
        let prefix = format!("{} ", first_word(rest).0);
        let own = self.recent.iter().rev().filter_map(|line| {
            Some(Line { number: line.number, text: line.text.strip_prefix(&prefix)?.to_owned() })
        });
        let mut lines =
            Vec::from_iter(own.take_while(|line| !line.text.starts_with("Test timeout computed")));
        lines.reverse();
        lines
    }
}

/// Returns whether `name` is the last part of a longer name, or all of it.
fn ends_with_name(whole: &str, name: &str) -> bool {
    whole.strip_suffix(name).is_some_and(|rest| rest.is_empty() || rest.ends_with([' ', '.']))
}

fn push_bounded(lines: &mut VecDeque<Line>, line: Line, limit: usize) {
    if lines.len() == limit {
        lines.pop_front();
    }
    lines.push_back(line);
}

fn ends_list(runner: Runner, text: &str) -> bool {
    match runner {
        Runner::Pytest => text.starts_with("==") && text.ends_with("==") && text.contains(' '),
        Runner::Libtest => text.starts_with("test result: "),
        Runner::Rspec => text.starts_with("Finished in "),
        _ => false,
    }
}

impl OpenReport {
    fn ends_before(&self, text: &str) -> bool {
        let (first, rest) = first_word(text);
        let is_flush_left = !text.is_empty() && !text.starts_with([' ', '\t']);
        match self.runner {
            Runner::Pytest => first.starts_with("--") && rest.starts_with("Captured "),
            Runner::Unittest => {
                first.starts_with("======") || first == "Ran" || first == "Stdout:" || first == "Stderr:"
            }
            Runner::Faulthandler => is_flush_left && !text.ends_with("(most recent call first):"),
            Runner::Libtest => text.starts_with("error: test failed") || text == "successes:",
            Runner::Nextest => {
                matches!(first, "TRY" | "START" | "FLAKY" | "RETRY" | "DELAY" | "Cancelling" | "Canceling")
                    || rest.starts_with('[') && rest.contains("s] ")
                    || first.starts_with("────────")
            }
            // The diff of an assertion has an indented `--- Expected`.
            Runner::Go => {
                is_flush_left && matches!(first, "===" | "FAIL" | "PASS" | "ok" | "DONE")
                    || first == "---" && (rest.starts_with("PASS:") || rest.starts_with("SKIP:"))
            }
            Runner::Vitest => first.starts_with('⎯'),
            Runner::Tap => text.trim_ascii_start() == "..." || matches!(first, "ok" | "#"),
            Runner::Surefire => {
                // AssertJ and Hamcrest begin a message on a line of its own, and put blank lines into it.
                let is_in_message = || {
                    self.start.get(1).is_some_and(|line| line.text.ends_with(':'))
                        && !self.start.iter().any(|line| line.text.starts_with("\tat "))
                };
                text.is_empty() && !is_in_message() || first == "[INFO]"
            }
            Runner::Ctest => {
                let is_verbose_output = first.strip_suffix(':').is_some_and(is_number);
                first == "Start"
                    || first == "test" && is_number(rest)
                    || is_verbose_output && self.start.last().is_some_and(|line| line.text.contains("***"))
                    || rest.starts_with("Test ") && rest.contains('#')
                    || rest.starts_with("tests passed")
            }
            Runner::Jest | Runner::Mocha | Runner::Gradle => is_flush_left || first == "●" || first == "PASS",
            Runner::Node => is_flush_left,
            Runner::Rspec => text.starts_with("Finished in ") || text == "No examples found.",
            Runner::GoogleTest | Runner::Unknown => false,
        }
    }
}

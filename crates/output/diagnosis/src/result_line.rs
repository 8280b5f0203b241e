//! Recognises the lines in which a test runner says that a test has failed.
//!
//! Every line of a log passes here, so the first word decides where it can, and nothing is allocated.

use crate::keywords::first_word;

/// Stands for the name of a test until later lines give it.
pub(crate) const GO_TIMEOUT: &str = "(test timed out)";
pub(crate) const JEST_SUITE: &str = "Test suite failed to run";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Runner {
    Pytest,
    Unittest,
    /// Python's report of its own crash, which leaves the runner no time for a result line.
    Faulthandler,
    /// The harness of `cargo test`.
    Libtest,
    Nextest,
    Go,
    Jest,
    Vitest,
    Mocha,
    /// `node --test` with the reporter `spec`.
    Node,
    /// The Test Anything Protocol.
    Tap,
    Surefire,
    Gradle,
    Rspec,
    Ctest,
    GoogleTest,
    /// The author of a text in a JUnit report. It has no heading, and begins with the message.
    Unknown,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ResultLine<'a> {
    /// Names a failed test. Its details are elsewhere, if anywhere.
    Mention(Runner, &'a str),
    /// Names a failed test, and begins its details.
    Report(Runner, &'a str),
    /// Begins a list of reports. Their headings are recognised only within it.
    List(Runner),
}

impl<'a> ResultLine<'a> {
    /// `text` has no escape sequences, and no white space at its end.
    pub(crate) fn parse(text: &'a str) -> Option<Self> {
        let (first, rest) = first_word(text);
        let by_start = match first {
            "FAIL:" => unittest(rest),
            "ERROR:" => unittest(rest).filter(|_| names_a_test(rest)),
            "FAILED" | "ERROR" => pytest_summary(rest),
            "UNEXPECTED" => rest.strip_prefix("SUCCESS: ").and_then(unittest),
            "FAIL" => nextest(rest.trim_start_matches("+ LEAK ")).or_else(|| vitest(rest)),
            "TIMEOUT" | "ABORT" | "LEAK-FAIL" => nextest(rest),
            "TRY" => split_retry_status(rest)
                .filter(|(status, _)| is_failed_try(status))
                .and_then(|(_, rest)| nextest(rest)),
            "test" => libtest(rest),
            "thread" => stack_overflow(rest),
            "panic:" => {
                rest.starts_with("test timed out after ").then_some(Self::Report(Runner::Go, GO_TIMEOUT))
            }
            "An" => rspec_outside_examples(rest),
            "[" => google_test(rest),
            "failures:" if rest.is_empty() => Some(Self::List(Runner::Libtest)),
            "Failures:" if rest.is_empty() => Some(Self::List(Runner::Rspec)),
            "---" => go(rest),
            "===" if rest.starts_with("FAIL: ") => gotestsum(rest),
            "not" => tap(rest),
            "●" => text.strip_prefix("  ● ").and_then(jest),
            "✖" => (rest == "failing tests:").then_some(Self::List(Runner::Node)),
            _ if first.starts_with('=') => matches!(rest.trim_end_matches('='), "FAILURES " | "ERRORS ")
                .then_some(Self::List(Runner::Pytest)),
            _ if first.starts_with("SIG") => nextest(rest),
            _ if first.starts_with('⎯') => vitest_unhandled(rest),
            _ if rest == "failing" && is_number(first) => Some(Self::List(Runner::Mocha)),
            _ => None,
        };
        by_start.or_else(|| match text.as_bytes().last()? {
            b'!' => surefire(text),
            b'c' => ctest(rest),
            b'D' | b'R' | b']' => pytest_progress(text).or_else(|| gradle(text)),
            b't' | b'd' | b'r' | b'n' => python_crash(text),
            _ => None,
        })
    }

    /// Parses the heading of a report in a [`ResultLine::List`] of `runner`.
    pub(crate) fn parse_in_list(runner: Runner, text: &'a str) -> Option<Self> {
        let (first, rest) = first_word(text);
        let name = match runner {
            // A long name leaves room for only one underscore. `_ _ _` separates the frames of a traceback.
            Runner::Pytest if text.starts_with('_') && text.ends_with('_') && !text.starts_with("_ _ ") => {
                rest.trim_end_matches('_').strip_suffix(' ')?
            }
            Runner::Libtest if first == "----" => rest.strip_suffix(" stdout ----")?,
            Runner::Rspec | Runner::Mocha if text.starts_with("  ") && !text.starts_with("   ") => {
                first.strip_suffix(')').filter(|number| is_number(number)).map(|_| rest)?
            }
            Runner::Node if first == "✖" => rest.rsplit_once(" (").map_or(rest, |(name, _)| name),
            _ => return None,
        };
        Some(Self::Report(runner, name))
    }
}

pub(crate) fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// `FAIL: test_sum (test_a.Sums.test_sum) (n=3)`
fn unittest(rest: &str) -> Option<ResultLine<'_>> {
    let is_name = |name: &str| name.chars().all(|c| c.is_alphanumeric() || "_.".contains(c));
    let (method, after) = first_word(rest);
    let (class, _) = after.strip_prefix('(')?.split_once(')')?;
    let is_module_fixture = method.ends_with("Module");
    (is_name(method) && is_name(class) && (class.contains('.') || is_module_fixture))
        .then_some(ResultLine::Report(Runner::Unittest, rest))
}

/// Tells unittest's errors from a program's own `ERROR: lost (net.down)`.
fn names_a_test(rest: &str) -> bool {
    let (method, class) = first_word(rest);
    ["test", "setUp", "tearDown", "runTest"].iter().any(|start| method.starts_with(start))
        || class.contains("._FailedTest")
        // Since Python 3.11, the method ends the name in parentheses.
        || class.split(')').next().and_then(|name| name.strip_suffix(method)).is_some_and(|rest| rest.ends_with('.'))
}

/// `FAILED tests/test_a.py::test_sum - assert 1 == 2`
fn pytest_summary(rest: &str) -> Option<ResultLine<'_>> {
    let name = rest.split_once(" - ").map_or(rest, |(name, _)| name);
    first_word(name).0.contains(".py::").then_some(ResultLine::Mention(Runner::Pytest, name))
}

/// `tests/test_a.py::test_sum FAILED   [ 50%]`
fn pytest_progress(text: &str) -> Option<ResultLine<'_>> {
    let text = match text.strip_suffix("%]") {
        Some(text) => text.rsplit_once('[')?.0.trim_ascii_end(),
        None => text,
    };
    let name = text.strip_suffix(" FAILED").or_else(|| text.strip_suffix(" ERROR"))?;
    first_word(name).0.contains(".py::").then_some(ResultLine::Mention(Runner::Pytest, name))
}

/// `..Fatal Python error: Segmentation fault`
fn python_crash(text: &str) -> Option<ResultLine<'_>> {
    let signals = ["Segmentation fault", "Aborted", "Bus error", "Illegal instruction", "point exception"];
    let is_crash =
        signals.iter().any(|signal| text.ends_with(signal)) && text.contains("Fatal Python error: ");
    is_crash.then_some(ResultLine::Report(Runner::Faulthandler, ""))
}

/// `test tests::sum - should panic ... FAILED`. The heading of its report has no such remark.
fn libtest(rest: &str) -> Option<ResultLine<'_>> {
    let name = rest.strip_suffix(" ... FAILED")?;
    let bare =
        [" - should panic", " - compile fail", " - compile"].iter().find_map(|end| name.strip_suffix(end));
    Some(ResultLine::Mention(Runner::Libtest, bare.unwrap_or(name)))
}

/// `thread 'tests::sum' (7) has overflowed its stack`. A test's thread has its name.
fn stack_overflow(rest: &str) -> Option<ResultLine<'_>> {
    let (name, _) = rest.strip_suffix(" has overflowed its stack")?.strip_prefix('\'')?.split_once('\'')?;
    let is_test = name != "main" && !name.contains(['<', '-', ' ']);
    is_test.then_some(ResultLine::Report(Runner::Libtest, name))
}

/// Splits `2 FAIL [   0.003s] app sum` into the status and what follows it.
fn split_retry_status(rest: &str) -> Option<(&str, &str)> {
    let (number, rest) = first_word(rest);
    is_number(number).then(|| first_word(rest))
}

fn is_failed_try(status: &str) -> bool {
    !matches!(status, "PASS" | "LEAK" | "SLOW" | "START" | "TRMNTG")
}

/// Returns the name of a test that has passed. If it had failed before, this was a retry.
pub(crate) fn passed_retry(text: &str) -> Option<(Runner, &str)> {
    match first_word(text) {
        ("TRY", rest) => {
            let (_, rest) =
                split_retry_status(rest).filter(|(status, _)| matches!(*status, "PASS" | "LEAK"))?;
            Some((Runner::Nextest, nextest_name(rest)?))
        }
        ("FLAKY", rest) => Some((Runner::Nextest, nextest_name(first_word(rest).1)?)),
        _ => Some((Runner::Gradle, text.strip_suffix(" PASSED")?)),
    }
}

/// `FAIL [   0.003s] (2/9) app tests::sum`
fn nextest(rest: &str) -> Option<ResultLine<'_>> {
    nextest_name(rest).map(|name| ResultLine::Report(Runner::Nextest, name))
}

fn nextest_name(rest: &str) -> Option<&str> {
    let (_, name) = rest.strip_prefix('[')?.split_once("s] ")?;
    let name = name.strip_prefix('(').and_then(|name| name.split_once(") ")).map_or(name, |(_, name)| name);
    Some(name.trim_ascii_start())
}

/// `FAIL  a.test.js > sums > adds`, or `FAIL  a.test.js [ a.test.js ]` for a file that cannot be loaded.
fn vitest(rest: &str) -> Option<ResultLine<'_>> {
    let is_test = |text| {
        let (file, after) = first_word(text);
        file.contains('.') && (after.starts_with("> ") || after.starts_with("[ "))
    };
    // In a workspace, the project's name comes first.
    (is_test(rest) || is_test(first_word(rest).1)).then_some(ResultLine::Report(Runner::Vitest, rest))
}

/// `⎯⎯⎯ Unhandled Rejection ⎯⎯⎯` fails a run in which every test has passed.
fn vitest_unhandled(rest: &str) -> Option<ResultLine<'_>> {
    let name = rest.trim_end_matches(['⎯', ' ']);
    matches!(name, "Unhandled Rejection" | "Unhandled Error" | "Uncaught Exception")
        .then_some(ResultLine::Report(Runner::Vitest, name))
}

/// `An error occurred while loading ./spec/a_spec.rb.`
fn rspec_outside_examples(rest: &str) -> Option<ResultLine<'_>> {
    let place = rest.strip_prefix("error occurred ")?.strip_suffix('.')?;
    let file = place
        .strip_prefix("while loading ")
        .filter(|file| file.ends_with(".rb") || file.ends_with("_helper"));
    let hook = || {
        place
            .strip_prefix("in a")
            .filter(|hook| hook.ends_with("` hook"))
            .map(|hook| first_word(hook.trim_start_matches('n')).0)
    };
    file.or_else(hook).map(|name| ResultLine::Report(Runner::Rspec, name))
}

/// `[  FAILED  ] Sum.Adds (0 ms)`. The summary repeats it without the time.
fn google_test(rest: &str) -> Option<ResultLine<'_>> {
    let (name, _) = first_word(rest.strip_prefix("FAILED  ] ")?.strip_suffix(" ms)")?);
    Some(ResultLine::Mention(Runner::GoogleTest, name.trim_end_matches(',')))
}

/// `=== FAIL: app/sums TestSum (0.00s)`
fn gotestsum(rest: &str) -> Option<ResultLine<'_>> {
    let (name, time) = first_word(first_word(first_word(rest).1).1);
    (time.starts_with('(') && time.ends_with("s)")).then_some(ResultLine::Report(Runner::Go, name))
}

/// `--- FAIL: TestSum (0.00s)`
fn go(rest: &str) -> Option<ResultLine<'_>> {
    let (name, time) = first_word(rest.strip_prefix("FAIL:")?);
    (time.starts_with('(') && time.ends_with("s)")).then_some(ResultLine::Report(Runner::Go, name))
}

/// `not ok 3 - adds`. A directive after the name marks a failure that is expected.
fn tap(rest: &str) -> Option<ResultLine<'_>> {
    let (number, name) = first_word(rest.strip_prefix("ok ")?);
    let name = name.trim_start_matches("- ");
    let is_expected = name.contains(concat!("# TO", "DO"));
    // node-tap appends the time, with which no two runs would have the same test.
    let name = name.split_once(" # time=").map_or(name, |(name, _)| name);
    (is_number(number) && !is_expected).then_some(ResultLine::Report(Runner::Tap, name))
}

/// `● sums › adds`. Jest prints the same mark before what is no failure.
fn jest(rest: &str) -> Option<ResultLine<'_>> {
    let is_other = rest.starts_with(' ')
        || rest == "Console"
        || rest.starts_with("Cannot log after")
        || rest.ends_with("Warning:")
        || rest.contains(".service - ");
    (!is_other).then_some(ResultLine::Report(Runner::Jest, rest))
}

/// `[ERROR] app.SumTest.adds -- Time elapsed: 0.01 s <<< FAILURE!`
fn surefire(text: &str) -> Option<ResultLine<'_>> {
    let text = text.strip_suffix(" <<< FAILURE!").or_else(|| text.strip_suffix(" <<< ERROR!"))?;
    let name =
        text.trim_start_matches("[ERROR] ").split_once(" Time elapsed:")?.0.trim_end_matches([' ', '-']);
    (!name.starts_with("Tests run:")).then_some(ResultLine::Report(Runner::Surefire, name))
}

/// `SumTest > adds() FAILED`
fn gradle(text: &str) -> Option<ResultLine<'_>> {
    let name = text.strip_suffix(" FAILED").filter(|name| name.contains(" > ") && !name.starts_with(' '))?;
    Some(ResultLine::Report(Runner::Gradle, name))
}

/// `2/3 Test #2: sums .......***Failed    0.00 sec`, without its first word.
fn ctest(rest: &str) -> Option<ResultLine<'_>> {
    let (_, rest) = rest.strip_prefix("Test ")?.split_once(": ")?;
    let (name, status) = rest.split_once("***")?;
    let name = name.split_once(" .").map_or(name, |(name, _)| name);
    let has_failed = !status.starts_with("Skipped") && !status.contains("(Disabled)");
    has_failed.then_some(ResultLine::Report(Runner::Ctest, name))
}

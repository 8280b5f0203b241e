//! Extracts the message and the source location from the report of a failed test.

use std::sync::LazyLock;

use regex::Regex;

use crate::keywords::{self, Level, first_word};
use crate::reader::{FailedTest, Line};
use crate::result_line::{GO_TIMEOUT, ResultLine, Runner};

const MESSAGE_LINES: usize = 3;
const OUTPUT_LINES: usize = 30;
/// Parts of the frames that are in a language's own code or in a library.
const FOREIGN_FRAMES: [&str; 17] = [
    "node_modules/",
    "node_modules\\",
    "node:",
    "(internal/",
    "site-packages/",
    "dist-packages/",
    "/lib/python",
    "<frozen ",
    "/gems/",
    "/lib/ruby/",
    "/rustc/",
    "/.cargo/registry/",
    "/src/testing/",
    "/src/runtime/",
    "/pkg/mod/",
    "_testmain.go:",
    " testing.go:",
];
/// The same for Java, whose frames have no paths.
const FOREIGN_PACKAGES: [&str; 14] = [
    "java.",
    "jdk.",
    "sun.",
    "kotlin.",
    "scala.",
    "junit.",
    "org.junit.",
    "org.opentest4j.",
    "org.assertj.",
    "org.hamcrest.",
    "org.mockito.",
    "org.testng.",
    "org.gradle.",
    "org.springframework.",
];
/// `example.com:443` is no source file.
const HOST_ENDINGS: [&str; 7] = [".com", ".org", ".net", ".io", ".dev", ".local", ".test"];

/// Matches `a/b.rs:3` and Python's `File "a/b.py", line 3`.
static LOCATION: LazyLock<Option<Regex>> =
    LazyLock::new(|| Regex::new(r#"([\w@+./-]*\w\.[a-z][a-z+]{0,5})(?::|", line )([0-9]{1,9})\b"#).ok());

/// `lines` has the test's result line, and what belongs to it.
pub(crate) fn extract(runner: Runner, name: &str, lines: &[Line]) -> FailedTest {
    let start = message_start(runner, lines);
    let result_line = || lines.iter().rposition(|line| ResultLine::parse(&line.text).is_some());
    let focus = start.or_else(result_line).unwrap_or(0);
    let message = start.map(|start| message(runner, &lines[start..])).unwrap_or_default();
    let end = lines.iter().rposition(|line| !is_blank(line)).map_or(0, |last| last + 1);
    // Python and Rust print the error after what led to it. The others begin with it.
    let first = focus.saturating_sub(OUTPUT_LINES / 2).min(end.saturating_sub(OUTPUT_LINES));
    FailedTest {
        name: name.to_owned(),
        message,
        location: location(runner, lines, focus),
        log_line: lines.get(focus).map_or(0, |line| line.number),
        output: lines[first..end.min(first + OUTPUT_LINES)].to_vec(),
    }
}

/// Completes the name in a report's heading from its other lines. Returns `None` if the report is of no test.
pub(crate) fn full_name(runner: Runner, name: String, lines: &[Line]) -> Option<String> {
    let mut texts = lines.iter().map(|line| line.text.trim_ascii_start());
    match runner {
        // Each level of the name is on a line of its own, and a colon follows the last.
        Runner::Mocha => {
            let rest = texts.take(mocha_name_lines(runner, lines)).skip(1);
            Some(rest.fold(name, |name, text| format!("{name} {text}")).trim_end_matches(':').to_owned())
        }
        Runner::Go if name == GO_TIMEOUT => {
            let running = texts.skip_while(|text| *text != "running tests:").skip(1);
            let names = running.take_while(|text| !text.is_empty()).map(|text| first_word(text).0);
            // A test is listed before its subtests.
            let innermost =
                names.reduce(|outer, next| if next.starts_with(&format!("{outer}/")) { next } else { outer });
            Some(innermost.map_or(name, str::to_owned))
        }
        Runner::Faulthandler => {
            let mut functions = texts.filter_map(|text| Some(text.rsplit_once(" in ")?.1));
            functions.find(|function| function.starts_with("test")).map(str::to_owned)
        }
        // A suite that has failed only because one of its tests has.
        Runner::Tap if texts.any(|text| text == "failureType: 'subtestsFailed'") => None,
        _ => Some(name),
    }
}

fn mocha_name_lines(runner: Runner, lines: &[Line]) -> usize {
    let last = lines.iter().take(10).position(|line| line.text.ends_with(':'));
    last.filter(|_| runner == Runner::Mocha).map_or(1, |last| last + 1)
}

fn is_blank(line: &Line) -> bool {
    line.text.is_empty()
}

fn message_start(runner: Runner, lines: &[Line]) -> Option<usize> {
    let first = |from: usize, is_it: &dyn Fn(&str) -> bool| {
        (from..lines.len()).find(|at| is_it(lines[*at].text.trim_ascii_start()))
    };
    let last = |is_it: &dyn Fn(&str) -> bool| lines.iter().rposition(|line| is_it(&line.text));
    let is_error =
        |text: &str| keywords::level(text) == Some(Level::Error) && ResultLine::parse(text).is_none();
    let doctest = || last(&|text| text == "Expected:" || text == "Expected nothing");
    let exception = || {
        let frame = last(&|text| text.trim_ascii_start().starts_with("File \"") && text.starts_with(' '))?;
        (frame..lines.len()).find(|at| !lines[*at].text.starts_with(' ') && !is_blank(&lines[*at]))
    };
    match runner {
        Runner::Pytest => {
            let is_marked = |text: &str| text == "E" || text.starts_with("E ");
            let marked = last(&is_marked).map(|end| {
                lines[..end].iter().rposition(|line| !is_marked(&line.text)).map_or(0, |before| before + 1)
            });
            let is_summary = |text: &str| text.contains(" - ") && ResultLine::parse(text).is_some();
            marked
                .or_else(doctest)
                .or_else(exception)
                .or_else(|| last(&is_summary))
                .or_else(|| first(1, &|text| !text.is_empty() && !text.starts_with("[gw")))
        }
        Runner::Unittest => doctest().or_else(exception),
        Runner::Faulthandler => Some(0),
        Runner::Libtest | Runner::Nextest => {
            // Since Rust 1.73, the message is in the next line.
            let panic = last(&|text| text.contains(" panicked at "))
                .map(|at| (at + usize::from(lines[at].text.ends_with(':'))).min(lines.len() - 1));
            last(&|text| text.ends_with(" has overflowed its stack"))
                .or(panic)
                .or_else(|| first(1, &|text| text.starts_with("error[E")))
                .or_else(|| first(1, &|text| text.starts_with("note: test did not panic")))
                .or_else(|| last(&|text| text.trim_ascii_start().starts_with("(test ")))
                .or_else(|| last(&|text| is_error(text) && !text.contains("error: aborting due")))
                .or_else(|| last(&|text| text.starts_with("note: ") || text.starts_with("Test ")))
        }
        Runner::Go => {
            // Tests also print the panics that they expect. These two come from the runner.
            let is_fatal = |text: &str| text.contains(" [recovered") || text.contains(" test timed out");
            // `t.Log` and `t.Error` look the same. A test usually ends with its failure.
            let logged = last(&|text| {
                first_word(text).0.contains(".go:")
                    && text.starts_with("    ")
                    && first_word(text).0.ends_with(':')
            });
            // testify begins with the frames.
            let asserted = |at: usize| {
                first(at, &|text| text.starts_with("Error: ")).filter(|_| lines[at].text.ends_with(':'))
            };
            first(0, &|text| text.starts_with("panic: ") && is_fatal(text) || text == "WARNING: DATA RACE")
                .or_else(|| logged.map(|at| asserted(at).unwrap_or(at)))
                .or_else(|| first(0, &|text| text.starts_with("panic: ") || text == "got:"))
        }
        Runner::Tap => first(1, &|text| text.starts_with("error: ")),
        Runner::Ctest | Runner::GoogleTest => {
            let signs =
                [": Failure", "Assertion", ": FAILED:", ": ERROR: ", "Sanitizer: ", "terminate called"];
            first(0, &|text| {
                signs.iter().any(|sign| text.contains(sign)) && ResultLine::parse(text).is_none()
            })
            // Whatever a test that hangs or crashes has printed last is not the reason.
            .or_else(|| last(&|text| text.contains("***Timeout") || text.contains("***Exception: SegFault")))
            .or_else(|| last(&is_error))
            .or_else(|| last(&|text| !text.is_empty() && ResultLine::parse(text).is_none()))
            .or_else(|| last(&|text| text.contains("***")))
        }
        // Aggregated failures begin with their count.
        Runner::Rspec => {
            first(1, &|text| text.contains("Failure/Error:")).or_else(|| first(1, &|text| !text.is_empty()))
        }
        Runner::Unknown => first(0, &|text| !text.is_empty()),
        _ => first(mocha_name_lines(runner, lines), &|text| !text.is_empty()),
    }
}

/// Returns the first lines of a message, without the frames or the source code that follow it.
pub(crate) fn message(runner: Runner, lines: &[Line]) -> String {
    let texts = lines.iter().map(|line| line.text.trim_ascii_start());
    let heading = lines.first().map_or("", |line| line.text.as_str());
    let is_result_line = ResultLine::parse(heading).is_some();
    let texts: Box<dyn Iterator<Item = &str>> = match runner {
        Runner::Pytest if heading.starts_with("E ") => {
            Box::new(texts.map_while(|text| text.strip_prefix('E')).map(str::trim_ascii_start))
        }
        Runner::Pytest if is_result_line => {
            Box::new(heading.split_once(" - ").map(|(_, text)| text).into_iter())
        }
        Runner::Faulthandler => Box::new(heading.find("Fatal ").map(|at| &heading[at..]).into_iter()),
        Runner::Ctest if is_result_line => {
            let status =
                heading.split_once(" .").map_or(heading, |(_, status)| status.trim_start_matches(['.', '*']));
            Box::new(status.split("  ").take(1))
        }
        Runner::Tap => {
            Box::new(texts.map(|text| text.trim_start_matches("error: ")).filter(|text| *text != "|-"))
        }
        _ => Box::new(texts),
    };
    let is_beyond = |text: &str| {
        let (first, rest) = first_word(text);
        matches!(first, "at" | "-->" | "#" | "❯" | "note:" | "stack" | "code:" | "goroutine")
            || matches!(text, "FAILED" | "ok" | "failures:")
            || first == "test" && rest.contains(" ... ")
            || first == "---" && rest.starts_with("FAIL")
            || first.starts_with("-----")
            || (first == ">" || rest.starts_with('|')) && text.contains('|')
            || ResultLine::parse(text).is_some()
    };
    let mut texts = texts.filter(|text| !text.is_empty());
    let all = texts.next().into_iter().chain(texts.take_while(|text| !is_beyond(text)));
    Vec::from_iter(all.take(MESSAGE_LINES)).join("\n")
}

/// Returns the innermost frame that is in the project's own code. `focus` is the index of the message.
fn location(runner: Runner, lines: &[Line], focus: usize) -> Option<(String, u32)> {
    // Go's own code is wherever its package `testing` is.
    let go_root =
        lines.iter().find_map(|line| Some(line.text.split_once("testing/testing.go:")?.0.trim_ascii_start()));
    let parse = |line: &Line| {
        let found = LOCATION.as_ref()?.captures(&line.text)?;
        let is_foreign = is_foreign(&line.text)
            || go_root.is_some_and(|root| root.ends_with("/src/") && found[1].starts_with(root))
            || HOST_ENDINGS.iter().any(|ending| found[1].ends_with(ending));
        (!is_foreign)
            .then_some((found[1].trim_start_matches("./").replace("///", "/"), found[2].parse().ok()?))
    };
    match runner {
        Runner::Pytest | Runner::Unittest => lines.iter().rev().find_map(parse),
        Runner::Faulthandler => {
            lines.iter().skip_while(|line| !line.text.starts_with("Current thread")).find_map(parse)
        }
        Runner::Libtest | Runner::Nextest => lines.iter().skip(focus.saturating_sub(1)).find_map(parse),
        _ => {
            let (before, after) = lines.split_at(focus);
            after.iter().chain(before.iter().rev()).find_map(parse)
        }
    }
}

fn is_foreign(frame: &str) -> bool {
    // A module or a class loader may come first, as in `at app//org.junit.Assert.fail(Assert.java:89)`.
    let method = frame
        .trim_ascii_start()
        .strip_prefix("at ")
        .and_then(|rest| rest.split('(').next()?.rsplit('/').next());
    FOREIGN_FRAMES.iter().any(|part| frame.contains(part))
        || method.is_some_and(|method| FOREIGN_PACKAGES.iter().any(|package| method.starts_with(package)))
}

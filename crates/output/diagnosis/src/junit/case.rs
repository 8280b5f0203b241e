//! Collects what a report says about one test.

use common::text::{one_line, shorten};
use quick_xml::events::BytesStart;

use super::text::{Excerpt, attribute_value};
use super::{Mask, TestCase, TestStatus};
use crate::details;
use crate::reader::Line;
use crate::result_line::Runner;

const MAX_NAME_CHARS: usize = 300;
const MAX_MESSAGE_CHARS: usize = 600;
const MAX_DETAILS_BYTES: usize = 4096;
const SEPARATOR: &str = " > ";

/// Returns the value of an attribute, unless it is blank.
pub(super) fn attribute(tag: &BytesStart<'_>, name: &str) -> Option<String> {
    let mut attributes = tag.attributes();
    // The search for duplicates would only refuse reports that can be read.
    let found = attributes.with_checks(false).flatten().find(|one| one.key.as_ref() == name.as_bytes())?;
    Some(attribute_value(&found.value)).filter(|value| !value.trim().is_empty())
}

/// The first failure of a test.
#[derive(Default)]
struct Failure {
    message: Option<String>,
    kind: Option<String>,
    location: Option<(String, u32)>,
    text: Excerpt,
}

#[derive(Clone, Copy)]
enum Sink {
    Failure,
    Output,
}

/// A `testcase` element that has not ended yet.
pub(super) struct OpenCase {
    name: String,
    status: TestStatus,
    /// Node runs a test that is marked as unfinished, and ignores its failure.
    may_fail: bool,
    millis: u32,
    declared_at: Option<(String, u32)>,
    failure: Option<Failure>,
    output: Excerpt,
    /// Where the text of the current child element belongs.
    sink: Option<Sink>,
}

impl OpenCase {
    /// `suites` has the names of the enclosing suites, the outermost first.
    pub(super) fn new(tag: &BytesStart<'_>, suites: &[String], mask: Mask<'_>) -> Self {
        Self {
            name: full_name(tag, suites, mask),
            status: declared_status(tag),
            may_fail: false,
            millis: attribute(tag, "time").map_or(0, |time| millis(&time)),
            declared_at: declared_location(tag),
            failure: None,
            output: Excerpt::default(),
            sink: None,
        }
    }

    pub(super) fn start_child(&mut self, tag: &BytesStart<'_>) {
        use TestStatus::{Failed, Flaky, Passed, Skipped};
        self.sink = None;
        match (tag.local_name().as_ref(), self.status) {
            (b"failure" | b"error", Skipped) if self.may_fail => {}
            (b"failure" | b"error", status) => {
                self.status = Failed;
                if status != Failed || self.failure.is_none() {
                    self.start_failure(tag);
                }
            }
            // Surefire and nextest write `rerunFailure` beside a `failure`. Alone, it means a success in the end.
            (b"flakyFailure" | b"flakyError" | b"rerunFailure" | b"rerunError", Passed) => {
                self.status = Flaky;
                self.start_failure(tag);
            }
            (b"skipped", Passed | Flaky) => {
                self.status = Skipped;
                self.may_fail = attribute(tag, "type").is_some_and(|kind| kind == "todo");
            }
            (b"system-out" | b"system-err", Failed) => {
                self.output.push(b"\n");
                self.sink = Some(Sink::Output);
            }
            _ => {}
        }
    }

    fn start_failure(&mut self, tag: &BytesStart<'_>) {
        self.sink = Some(Sink::Failure);
        self.failure = Some(Failure {
            message: attribute(tag, "message"),
            kind: attribute(tag, "type"),
            location: declared_location(tag),
            text: Excerpt::default(),
        });
    }

    pub(super) fn end_child(&mut self) {
        self.sink = None;
    }

    pub(super) fn push_text(&mut self, bytes: &[u8]) {
        match (self.sink, &mut self.failure) {
            (Some(Sink::Failure), Some(failure)) => failure.text.push(bytes),
            (Some(Sink::Output), _) => self.output.push(bytes),
            _ => {}
        }
    }

    pub(super) fn finish(self, mask: Mask<'_>) -> TestCase {
        let Self { name, status, millis, declared_at, failure, output, .. } = self;
        let message = String::new();
        let details = String::new();
        let mut case = TestCase { name, status, millis, message, location: declared_at, details };
        if matches!(status, TestStatus::Failed | TestStatus::Flaky) {
            explain(&mut case, failure.unwrap_or_default(), &output, mask);
        }
        case.location = case.location.map(|(file, line)| (shorten_name(&mask(&file)), line));
        case
    }
}

fn explain(case: &mut TestCase, failure: Failure, output: &Excerpt, mask: Mask<'_>) {
    let stated = failure.message.filter(|message| !is_placeholder(message)).as_deref().map(mask);
    let own =
        Some(mask(&failure.text.text())).filter(|text| !text.trim().is_empty()).or_else(|| stated.clone());
    // For a timeout, nextest gives only the type. It says more than the last line of the output.
    let kind = failure.kind.map(|kind| one_line(&mask(&kind))).filter(|_| own.is_none());
    // CTest says only that a program has failed. The reason is in its output.
    let fallback = if own.is_some() { Runner::Unknown } else { Runner::Ctest };
    let text = own.unwrap_or_else(|| mask(&output.text()));
    let runner = guess_runner(&text).unwrap_or(fallback);
    let found = details::extract(runner, "", &lines(&text));
    let stated = stated.map(|message| details::message(Runner::Unknown, &lines(&message))).or(kind);
    let extracted = Some(found.message).filter(|message| !message.is_empty());
    // The runners that are recognised state less than their text says, such as `collection failure`.
    let message = if matches!(runner, Runner::Unknown | Runner::Ctest) {
        stated.or(extracted)
    } else {
        extracted.or(stated)
    };
    case.message = shorten(&message.unwrap_or_default(), MAX_MESSAGE_CHARS);
    case.location = failure.location.or(found.location).or(case.location.take());
    if case.status == TestStatus::Failed {
        case.details = Vec::from_iter(found.output.into_iter().map(|line| line.text)).join("\n");
        case.details.truncate(case.details.floor_char_boundary(MAX_DETAILS_BYTES));
    }
}

fn is_placeholder(message: &str) -> bool {
    ["failed", "failure", "error", "test failure"]
        .iter()
        .any(|word| message.trim().eq_ignore_ascii_case(word))
}

fn lines(text: &str) -> Vec<Line> {
    let texts = text.lines().skip_while(|line| line.trim().is_empty());
    (0..).zip(texts).map(|(number, line)| Line::new(number, line.as_bytes())).collect()
}

/// Recognises the runners whose text does not begin with the message.
fn guess_runner(text: &str) -> Option<Runner> {
    let has_line = |start: &str| text.lines().any(|line| line.starts_with(start));
    let signs = [
        (has_line("E   "), Runner::Pytest),
        (has_line("Traceback (most recent call last):"), Runner::Unittest),
        (text.contains("' panicked at ") || text.contains(") panicked at "), Runner::Libtest),
        (has_line("=== RUN ") || text.contains("--- FAIL: ") || text.contains("_test.go:"), Runner::Go),
    ];
    signs.into_iter().find_map(|(is_seen, runner)| is_seen.then_some(runner))
}

fn full_name(tag: &BytesStart<'_>, suites: &[String], mask: Mask<'_>) -> String {
    let name = one_line(&mask(&attribute(tag, "name").unwrap_or_default()));
    // Node gives every test the class `test`.
    let class =
        attribute(tag, "classname").or_else(|| attribute(tag, "class")).filter(|class| class != "test");
    let scope = match class {
        Some(class) => one_line(&mask(&class)),
        None => suites.iter().fold(String::new(), |outer, inner| join(&outer, inner)),
    };
    match join(&scope, &name) {
        name if name.is_empty() => "(unnamed)".to_owned(),
        name => name,
    }
}

/// Joins two parts of a name, unless one repeats the other.
fn join(outer: &str, inner: &str) -> String {
    let is_boundary = |c: char| !c.is_alphanumeric() && c != '_';
    let ends_with = |whole: &str, part: &str| {
        whole.strip_suffix(part).is_some_and(|rest| rest.is_empty() || rest.ends_with(is_boundary))
    };
    let has_prefix = inner.strip_prefix(outer).is_some_and(|rest| rest.starts_with(is_boundary));
    if outer.is_empty() || has_prefix || ends_with(inner, outer) {
        shorten_name(inner)
    } else if inner.is_empty() || inner.contains(' ') && ends_with(outer, inner) {
        shorten_name(outer)
    } else {
        shorten_name(&format!("{outer}{SEPARATOR}{inner}"))
    }
}

/// Drops the middle of a long name. The tests of a suite differ at the end.
pub(super) fn shorten_name(name: &str) -> String {
    let count = name.chars().count();
    let half = MAX_NAME_CHARS / 2;
    if count <= MAX_NAME_CHARS {
        return name.to_owned();
    }
    name.chars().take(half - 1).chain(['…']).chain(name.chars().skip(count - half)).collect()
}

/// CTest, GoogleTest and others give the status in an attribute.
fn declared_status(tag: &BytesStart<'_>) -> TestStatus {
    let status = |name| match attribute(tag, name)?.to_ascii_lowercase().as_str() {
        "fail" | "failed" | "failure" | "error" | "errored" => Some(TestStatus::Failed),
        "notrun" | "disabled" | "skip" | "skipped" | "suppressed" | "ignored" | "pending" => {
            Some(TestStatus::Skipped)
        }
        _ => None,
    };
    status("status").or_else(|| status("result")).unwrap_or(TestStatus::Passed)
}

fn declared_location(tag: &BytesStart<'_>) -> Option<(String, u32)> {
    let line = attribute(tag, "line")?.trim().parse().ok()?;
    Some((one_line(&attribute(tag, "file")?).trim_start_matches("./").to_owned(), line))
}

/// Parses seconds, which tools format by their locale: `1,234.5`, `1.234,5` or `0,5`.
fn millis(seconds: &str) -> u32 {
    let seconds = seconds.trim().trim_end_matches('s');
    let (whole, fraction) = seconds.rsplit_once(['.', ',']).unwrap_or((seconds, ""));
    let number = if seconds.contains(['.', ',']) {
        format!("{}.{fraction}", whole.replace(['.', ',', ' ', '\u{a0}', '\u{202f}'], ""))
    } else {
        seconds.to_owned()
    };
    number.parse::<f64>().map_or(0, |seconds| (seconds * 1000.0).round() as u32)
}

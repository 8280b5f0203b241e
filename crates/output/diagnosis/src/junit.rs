//! Reads test reports in JUnit's XML format. It has no specification, so each tool writes its own dialect.

mod case;
mod text;

use std::fmt;
use std::io::{self, BufRead};

use common::encoding::{EncodingError, SourceEncoding, TextReader};
use common::text::{one_line, shorten};
use quick_xml::Reader;
use quick_xml::events::{BytesStart, Event};

use self::case::{OpenCase, attribute, shorten_name};

/// Limits the memory for open elements, and the time to build a name.
const MAX_DEPTH: usize = 100;
/// The parser's errors quote the report.
const MAX_REASON_CHARS: usize = 200;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TestStatus {
    Passed,
    Failed,
    Skipped,
    /// Failed, then passed on a retry.
    Flaky,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TestCase {
    /// The class or the suites, and the test's own name, in up to 300 characters. Tools allow duplicates.
    pub name: String,
    pub status: TestStatus,
    pub millis: u32,
    /// Up to three lines and 600 characters. Empty unless the test has failed or is flaky.
    pub message: String,
    /// The source file and line at which it failed, or else at which it is declared.
    pub location: Option<(String, u32)>,
    /// Up to 30 lines and 4 KiB of the failure's text. Empty unless the test has failed.
    pub details: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReportError {
    /// The root element is neither `testsuites` nor `testsuite`.
    NotJunit,
    /// Says where and why.
    Damaged(String),
    /// The tests were read all the same, with U+FFFD in the place of invalid bytes.
    Encoding(EncodingError),
}

impl fmt::Display for ReportError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotJunit => {
                f.write_str("not a JUnit report: its root is neither <testsuites> nor <testsuite>")
            }
            Self::Damaged(reason) => write!(f, "damaged {reason}"),
            Self::Encoding(error) => write!(f, "{error}; its texts may lack letters, so write it in UTF-8"),
        }
    }
}

impl std::error::Error for ReportError {}

/// Hides the secrets in a text. It gets each text before that is shortened, so that no part of a secret is left over.
pub type Mask<'a> = &'a dyn Fn(&str) -> String;

/// A report may declare another encoding and still hold UTF-8. A secret in it is then garbled, but easy to read.
fn mask_both_readings(text: &str, encoding: SourceEncoding, mask: Mask<'_>) -> String {
    let masked = mask(text);
    if masked.is_ascii() {
        return masked;
    }

    let other = encoding.read_as_utf8(&masked);
    let other_masked = mask(&other);
    if other_masked == other { masked } else { other_masked }
}

/// Calls `take` for each test, in the order of the report. Of a damaged report, it gets the tests before the damage.
///
/// The longest single text or tag determines the memory that is needed.
pub fn read_junit(
    input: impl BufRead,
    mask: Mask<'_>,
    take: impl FnMut(TestCase),
) -> Result<(), ReportError> {
    let input = TextReader::new(input, text::declared_encoding).map_err(|error| damaged(0, error))?;
    let encoding = input.encoding();
    let mask: Mask<'_> = &|text| mask_both_readings(text, encoding, mask);

    let mut reader = Reader::from_reader(input);
    reader.config_mut().expand_empty_elements = true;
    reader.config_mut().allow_dangling_amp = true;
    let mut report = Report {
        take,
        mask,
        has_root: false,
        is_pytest: false,
        depth: 0,
        suites: Vec::new(),
        open: None,
        last: None,
    };
    let result = report.read(&mut reader);
    report.flush();

    // An unsupported encoding explains any other error. Invalid bytes do not: a cut can go through a character.
    match (reader.get_ref().error(), result) {
        (Some(error @ EncodingError::Unsupported { .. }), _) | (Some(error), Ok(())) => {
            Err(ReportError::Encoding(error.clone()))
        }
        (_, result) => result,
    }
}

/// Returns whether the start of an XML file has the tag of a suite.
#[must_use]
pub fn has_suite(start: &[u8]) -> bool {
    let text = TextReader::new(start, text::declared_encoding).and_then(io::read_to_string);
    text.is_ok_and(|text| text.contains("<testsuite"))
}

fn damaged(offset: u64, reason: impl fmt::Display) -> ReportError {
    let reason = one_line(&shorten(&reason.to_string(), MAX_REASON_CHARS));
    ReportError::Damaged(format!("at byte {offset}: {reason}"))
}

struct Report<'a, F> {
    take: F,
    mask: Mask<'a>,
    has_root: bool,
    is_pytest: bool,
    /// How many elements are open.
    depth: usize,
    suites: Vec<String>,
    /// The test that is being read, and its depth.
    open: Option<(OpenCase, usize)>,
    /// Held back, because the next element may be about the same test.
    last: Option<TestCase>,
}

impl<F: FnMut(TestCase)> Report<'_, F> {
    fn read(&mut self, reader: &mut Reader<impl BufRead>) -> Result<(), ReportError> {
        let mut buffer = Vec::new();
        loop {
            buffer.clear();
            let offset = reader.buffer_position();
            match reader.read_event_into(&mut buffer).map_err(|error| damaged(offset, error))? {
                Event::Start(_) if self.depth == MAX_DEPTH => {
                    return Err(damaged(
                        offset,
                        format_args!("elements are nested more than {MAX_DEPTH} deep"),
                    ));
                }
                Event::Start(tag) => self.start(&tag)?,
                Event::End(tag) => self.end(tag.local_name().as_ref()),
                Event::Text(text) => self.push_text(&text),
                Event::CData(text) => self.push_text(&text),
                Event::GeneralRef(name) => match str::from_utf8(&name).ok().and_then(text::reference) {
                    Some(character) => self.push_text(character.encode_utf8(&mut [0; 4]).as_bytes()),
                    None => [b"&", &*name, b";"].into_iter().for_each(|part| self.push_text(part)),
                },
                Event::Eof if !self.has_root => return Err(damaged(offset, "it has no XML element")),
                Event::Eof if self.depth > 0 => return Err(damaged(offset, "it ends inside an element")),
                Event::Eof => return Ok(()),
                _ => {}
            }
        }
    }

    fn start(&mut self, tag: &BytesStart<'_>) -> Result<(), ReportError> {
        self.depth += 1;
        match (&mut self.open, tag.local_name().as_ref()) {
            (Some((case, depth)), _) if self.depth == *depth + 1 => case.start_child(tag),
            // A retry's output is no part of its failure.
            (Some((case, _)), b"system-out" | b"system-err") => case.end_child(),
            (Some(_), _) => {}
            (None, kind @ (b"testsuites" | b"testsuite")) => {
                let name = shorten_name(&one_line(&(self.mask)(&attribute(tag, "name").unwrap_or_default())));
                self.has_root = true;
                self.is_pytest |= matches!(name.as_str(), "pytest" | "pytest tests");
                if kind == b"testsuite" {
                    self.suites.push(name);
                }
            }
            _ if !self.has_root => return Err(ReportError::NotJunit),
            (None, b"testcase") => {
                self.open = Some((OpenCase::new(tag, &self.suites, self.mask), self.depth))
            }
            (None, _) => {}
        }
        Ok(())
    }

    fn end(&mut self, kind: &[u8]) {
        if let Some((case, _)) = self.open.take_if(|(_, depth)| *depth == self.depth) {
            self.add(case.finish(self.mask));
        } else if let Some((case, depth)) = &mut self.open {
            if self.depth == *depth + 1 {
                case.end_child();
            }
        } else if kind == b"testsuite" {
            self.suites.pop();
            self.flush();
        }
        self.depth = self.depth.saturating_sub(1);
    }

    fn push_text(&mut self, bytes: &[u8]) {
        if let Some((case, _)) = &mut self.open {
            case.push_text(bytes);
        }
    }

    /// Only pytest's names are unique. Elsewhere, a repeated name may be another test that must not be hidden.
    fn add(&mut self, mut case: TestCase) {
        if let Some(earlier) = self.last.take_if(|last| self.is_pytest && last.name == case.name) {
            match (earlier.status, case.status) {
                // An error in the teardown follows the test's own failure.
                (TestStatus::Failed, TestStatus::Failed) => case = earlier,
                (TestStatus::Failed, TestStatus::Passed) => {
                    case = TestCase { status: TestStatus::Flaky, details: String::new(), ..earlier };
                }
                // pytest-rerunfailures writes a failed try as if it had passed.
                (TestStatus::Passed | TestStatus::Flaky, TestStatus::Passed) => {
                    case.status = TestStatus::Flaky
                }
                _ => {}
            }
        }
        self.flush();
        self.last = Some(case);
    }

    fn flush(&mut self) {
        if let Some(case) = self.last.take() {
            (self.take)(case);
        }
    }
}

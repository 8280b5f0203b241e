//! Finds a text in the lines of one log.

use std::sync::Arc;
use std::time::Instant;

use common::text::shorten;
use domain::Attempt;
use regex::bytes::{Regex, RegexBuilder};
use storage::logs::Line;

use crate::dto::log_search::MatchingLineView;
use crate::logs::outlined::Collector;
use crate::problem::Problem;

const MAX_TEXT_CHARS: usize = 1000;
const MAX_LINES: usize = 10;
const CONTEXT_CHARS: usize = 100;
/// Reading the clock takes as long as searching a line.
const LINES_PER_CLOCK_READING: u64 = 256;
/// A log splits very long lines. The end of a shorter one is not worth keeping.
const KEPT_END_BYTES: usize = 4 * MAX_TEXT_CHARS;

/// No error repeats the text.
pub fn pattern(text: &str) -> Result<Arc<Regex>, Problem> {
    let text = text.trim();
    if text.is_empty() || text.chars().count() > MAX_TEXT_CHARS {
        return Err(Problem::invalid("text", format!("must have 1 to {MAX_TEXT_CHARS} characters")));
    }
    if text.contains(['\n', '\r']) {
        return Err(Problem::invalid("text", "has several lines; search for one of them"));
    }
    let built = RegexBuilder::new(&regex::escape(text)).case_insensitive(true).build();
    built.map(Arc::new).map_err(|_| Problem::invalid("text", "is too long"))
}

pub struct LineSearch {
    /// Shared, because a clone would build its automaton again for each log.
    pattern: Arc<Regex>,
    /// An earlier line counts only as the beginning of this one.
    first: u64,
    deadline: Instant,
    /// The end of the last long line, and the offset at which it would go on.
    long_line_end: Option<(Vec<u8>, u64)>,
    pub lines: Vec<MatchingLineView>,
    pub(super) has_more_lines: bool,
    pub(super) bytes: u64,
    /// The first line that was not searched, if the time ran out.
    pub stopped_at: Option<u64>,
}

impl LineSearch {
    pub fn new(pattern: Arc<Regex>, first: u64, deadline: Instant) -> Self {
        Self {
            pattern,
            first,
            deadline,
            long_line_end: None,
            lines: Vec::new(),
            has_more_lines: false,
            bytes: 0,
            stopped_at: None,
        }
    }
}

/// Looks in the texts that outlast an attempt's log, or that come from its test reports.
pub(super) fn find_in_record(pattern: &Regex, attempt: &Attempt) -> Option<MatchingLineView> {
    let annotations = attempt.annotations.iter().flat_map(|one| [one.title.as_str(), one.message.as_str()]);
    let excerpt = attempt.failure_excerpt().map(|excerpt| excerpt.text.as_str());
    let hosts =
        attempt.network_record().into_iter().flat_map(|record| record.endpoints()).map(|(host, _)| host);
    let texts = annotations.chain(excerpt).chain([&*attempt.reason]).chain(hosts);
    texts.flat_map(str::lines).find_map(|line| find(pattern, None, &[], line.as_bytes()))
}

/// Ignores matches that end within `earlier`, the beginning of the same line.
fn find(pattern: &Regex, number: Option<u64>, earlier: &[u8], own: &[u8]) -> Option<MatchingLineView> {
    let joined;
    let bytes = if earlier.is_empty() {
        own
    } else {
        joined = [earlier, own].concat();
        &joined
    };
    let found = pattern.find_iter(bytes).find(|found| found.end() > earlier.len())?;
    let reversed = String::from_iter(String::from_utf8_lossy(&bytes[..found.start()]).chars().rev());
    Some(MatchingLineView {
        number,
        before: shorten(&reversed, CONTEXT_CHARS).chars().rev().collect(),
        text: String::from_utf8_lossy(found.as_bytes()).into_owned(),
        after: shorten(String::from_utf8_lossy(&bytes[found.end()..]).trim_end(), CONTEXT_CHARS),
    })
}

impl Collector for LineSearch {
    fn take(&mut self, line: Line<'_>) -> bool {
        let number = line.start.number;
        if number > self.first
            && number.is_multiple_of(LINES_PER_CLOCK_READING)
            && Instant::now() >= self.deadline
        {
            self.stopped_at = Some(number);
            return false;
        }
        let plain = common::ansi::strip(line.bytes);
        let earlier = self.long_line_end.take().filter(|(_, offset)| *offset == line.start.offset);
        if line.bytes.len() >= KEPT_END_BYTES {
            let end = plain[plain.len().saturating_sub(KEPT_END_BYTES)..].to_vec();
            self.long_line_end = Some((end, line.start.offset + line.bytes.len() as u64));
        }
        if number < self.first {
            return true;
        }
        self.bytes += line.bytes.len() as u64 + 1;
        let mut found = find(&self.pattern, Some(number), &earlier.unwrap_or_default().0, &plain);
        if found.is_none() && plain.len() < line.bytes.len() {
            // The URL of a link is inside an escape sequence, and a download of the log has it.
            found = find(&self.pattern, Some(number), &[], line.bytes);
        }
        self.lines.extend(found);
        self.has_more_lines = self.lines.len() > MAX_LINES;
        self.lines.truncate(MAX_LINES);
        !self.has_more_lines
    }
}

//! Reads ranges of numbered lines from a log on any node, in bounded memory, and the failed tests in them.

use std::io;
use std::ops::Range;

use diagnosis::{FailedTests, TestReader};
use domain::AttemptId;
use futures::TryStreamExt;
use storage::logs::{FrameRef, Line, LineSplitter, Outline, Section};
use traced::blocking;

use crate::ClusterStorage;

/// How much output is searched for failed tests, from the first result line on.
const MAX_SEARCHED_BYTES: u64 = 16 << 20;

pub trait Collector: Send + 'static {
    /// Receives one line. Returns false to stop reading.
    fn take(&mut self, line: Line<'_>) -> bool;
}

impl ClusterStorage {
    /// Feeds a range of log lines to `collector`. The lines are split and collected on a blocking thread.
    pub async fn collect_lines<C: Collector>(
        &self,
        attempt: AttemptId,
        outline: &Outline,
        range: Range<u64>,
        mut collector: C,
    ) -> io::Result<C> {
        if range.is_empty() {
            return Ok(collector);
        }
        let first = range.start;
        let last = range.end - 1;
        let start = outline.start_for(range.start);
        let mut pieces = self.log(attempt, start.offset, false).await?;
        let mut splitter = LineSplitter::new(start);
        let mut wants_more = true;
        while wants_more && let Some(piece) = pieces.try_next().await? {
            let split = move || {
                let mut frames = FrameRef::all(&piece);
                let mut wants_more = true;
                while wants_more && let Some(frame) = frames.next() {
                    splitter.push(&frame, |line| {
                        if wants_more && line.start.number >= first {
                            wants_more = collector.take(line) && line.start.number < last;
                        }
                    });
                }
                Ok((splitter, collector, wants_more))
            };
            (splitter, collector, wants_more) = blocking(split).await?;
        }
        if let Some(line) = splitter.unfinished().filter(|line| wants_more && line.start.number >= first) {
            collector.take(line);
        }
        Ok(collector)
    }

    /// Returns the tests whose runner reports them as failed in a section of a log.
    pub async fn failed_tests(
        &self,
        attempt: AttemptId,
        outline: &Outline,
        section: &Section,
    ) -> io::Result<FailedTests> {
        let Some(best) = section.guessed_error else { return Ok(FailedTests::default()) };
        let lines = section.lines.start.max(best.saturating_sub(TestReader::LINES_BEFORE))..section.lines.end;
        let search = TestSearch { reader: TestReader::default(), best, bytes: 0 };
        let TestSearch { reader, bytes, .. } = self.collect_lines(attempt, outline, lines, search).await?;
        let found = reader.finish();
        Ok(FailedTests { has_more: found.has_more || bytes > MAX_SEARCHED_BYTES, ..found })
    }
}

struct TestSearch {
    reader: TestReader,
    /// The outline's best guess. If that is no result line, the section has none.
    best: u64,
    bytes: u64,
}

impl Collector for TestSearch {
    fn take(&mut self, line: Line<'_>) -> bool {
        self.reader.push(line.start.number, line.bytes);
        self.bytes += line.bytes.len() as u64 + 1;
        self.bytes <= MAX_SEARCHED_BYTES && (line.start.number < self.best || self.reader.has_result_line())
    }
}

impl Collector for Vec<diagnosis::Line> {
    fn take(&mut self, line: Line<'_>) -> bool {
        self.push(diagnosis::Line::new(line.start.number, line.bytes));
        true
    }
}

impl Collector for diagnosis::UsualOutput {
    fn take(&mut self, line: Line<'_>) -> bool {
        self.push(line.bytes);
        true
    }
}

impl Collector for diagnosis::Comparison {
    fn take(&mut self, line: Line<'_>) -> bool {
        self.push(line.start.number, line.bytes);
        true
    }
}

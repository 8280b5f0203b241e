//! Reads numbered lines from a log of any length, in bounded memory.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;

use domain::{Annotation, AnnotationLevel};
use futures::TryStreamExt;
use storage::logs::{self, FrameRef, LineSplitter, Severity};
use storage::traced::blocking;
use workflow::steps::commands::{self, Command};

use super::Log;
use crate::html::log::{Line, Mark};

/// Limits the log text on one page. If lines are long, the page shows fewer lines than requested.
const WINDOW_BYTES: usize = 128 * 1024;

pub(super) trait Collector: Send + 'static {
    /// Receives one line. Returns false to stop reading.
    fn take(&mut self, line: logs::Line<'_>) -> bool;
}

impl Log<'_> {
    /// Feeds a range of log lines to `collector`. The lines are split and collected on a blocking thread.
    pub(super) async fn collect<C: Collector>(&self, range: Range<u64>, mut collector: C) -> io::Result<C> {
        if range.is_empty() {
            return Ok(collector);
        }
        let (first, last, start) = (range.start, range.end - 1, self.outline.start_for(range.start));
        let mut pieces = self.visit.api.storage.log(self.stored_as, start.offset, false).await?;
        let (mut splitter, mut wants_more) = (LineSplitter::new(start), true);
        while wants_more && let Some(piece) = pieces.try_next().await? {
            let split = move || {
                let (mut frames, mut wants_more) = (FrameRef::all(&piece), true);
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

    /// Reads the lines in `range`. If they exceed `WINDOW_BYTES`, keeps only the lines around `anchor`.
    pub(super) async fn window(&self, range: Range<u64>, anchor: u64) -> io::Result<Vec<Line>> {
        Ok(self.collect(range, Window { anchor, lines: VecDeque::new(), bytes: 0 }).await?.lines.into())
    }
}

struct Window {
    anchor: u64,
    lines: VecDeque<Line>,
    bytes: usize,
}

impl Collector for Window {
    fn take(&mut self, line: logs::Line<'_>) -> bool {
        let is_before = line.start.number <= self.anchor;
        let line = display_line(line);
        self.bytes += line.bytes.len();
        self.lines.push_back(line);
        while is_before
            && self.bytes > WINDOW_BYTES / 2
            && let Some(dropped) = self.lines.pop_front()
        {
            self.bytes -= dropped.bytes.len();
        }
        self.bytes < WINDOW_BYTES
    }
}

pub(super) fn display_line(line: logs::Line<'_>) -> Line {
    let mark =
        Severity::from_line(line.bytes).map(|(Severity::Reported(level) | Severity::Guessed(level))| {
            match level {
                AnnotationLevel::Error => Mark::Error,
                AnnotationLevel::Warning => Mark::Warning,
                AnnotationLevel::Notice => Mark::Notice,
            }
        });
    let bytes = match mark.and_then(|_| commands::parse(&String::from_utf8_lossy(line.bytes))) {
        Some(Command::Annotate(annotation)) => format_annotation(&annotation).into_bytes(),
        _ => line.bytes.to_vec(),
    };
    Line { number: line.start.number, at: line.at.0, mark, bytes }
}

/// Formats an annotation like a compiler message: `file:line:column: level: title: message`.
fn format_annotation(Annotation { level, message, title, file, line, column, .. }: &Annotation) -> String {
    let numbers = [line, column].into_iter().take_while(|number| **number > 0 && !file.is_empty());
    let location = numbers.fold(file.clone(), |location, number| format!("{location}:{number}"));
    let parts: [&str; 4] = [&location, level.as_str(), title, message];
    Vec::from_iter(parts.into_iter().filter(|part| !part.is_empty())).join(": ")
}

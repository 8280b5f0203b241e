//! Reads numbered lines from a log of any length, in bounded memory.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;

use domain::{Annotation, Level};
use futures::TryStreamExt;
use pages::log::{Line, Mark};
use storage::blobs::blocking;
use storage::logs::{self, FrameRef, LineSplitter, Severity};
use workflow::steps::commands::{self, Command};

use super::Log;

/// A window has fewer lines than were asked for if they are long.
const WINDOW_BYTES: usize = 128 * 1024;

pub(super) trait Collector: Send + 'static {
    /// Returns whether it wants the next line too.
    fn take(&mut self, line: logs::Line<'_>) -> bool;
}

impl Log<'_> {
    /// Passes on a range of lines, away from the threads that answer requests.
    pub(super) async fn collect<C: Collector>(&self, wanted: Range<u64>, mut collector: C) -> io::Result<C> {
        if wanted.is_empty() {
            return Ok(collector);
        }
        let (first, last, start) = (wanted.start, wanted.end - 1, self.outline.start_for(wanted.start));
        let mut pieces = self.visit.api.storage.log(self.stored_as, start.offset, false).await?;
        let (mut splitter, mut goes_on) = (LineSplitter::new(start), true);
        while goes_on && let Some(piece) = pieces.try_next().await? {
            let split = move || {
                let (mut frames, mut goes_on) = (FrameRef::all(&piece), true);
                while goes_on && let Some(frame) = frames.next() {
                    splitter.push(&frame, |line| {
                        if goes_on && line.start.number >= first {
                            goes_on = collector.take(line) && line.start.number < last;
                        }
                    });
                }
                Ok((splitter, collector, goes_on))
            };
            (splitter, collector, goes_on) = blocking(split).await?;
        }
        if let Some(line) = splitter.unfinished().filter(|line| goes_on && line.start.number >= first) {
            collector.take(line);
        }
        Ok(collector)
    }

    /// As many of the wanted lines around `anchor` as a page may have.
    pub(super) async fn window(&self, wanted: Range<u64>, anchor: u64) -> io::Result<Vec<Line>> {
        Ok(self.collect(wanted, Window { anchor, lines: VecDeque::new(), bytes: 0 }).await?.lines.into())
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
        let line = shown(line);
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

pub(super) fn shown(line: logs::Line<'_>) -> Line {
    let mark =
        Severity::of(line.bytes).map(|(Severity::Reported(level) | Severity::Guessed(level))| match level {
            Level::Error => Mark::Error,
            Level::Warning => Mark::Warning,
            Level::Notice => Mark::Notice,
        });
    let bytes = match mark.and_then(|_| commands::parse(&String::from_utf8_lossy(line.bytes))) {
        Some(Command::Annotate(annotation)) => in_words(&annotation).into_bytes(),
        _ => line.bytes.to_vec(),
    };
    Line { number: line.start.number, at: line.at.0, mark, bytes }
}

/// Like the message of a compiler.
fn in_words(Annotation { level, message, title, file, line, column, .. }: &Annotation) -> String {
    let numbers = [line, column].into_iter().take_while(|number| **number > 0 && !file.is_empty());
    let place = numbers.fold(file.clone(), |place, number| format!("{place}:{number}"));
    let parts: [&str; 4] = [&place, level.as_str(), title, message];
    Vec::from_iter(parts.into_iter().filter(|part| !part.is_empty())).join(": ")
}

//! Reads the lines of a log that fit on a page.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;

use api::logs::outlined::Collector;
use domain::{Annotation, AnnotationLevel};
use storage::logs;
use workflow::steps::commands::{self, Command};

use super::Log;
use crate::html::log::{Line, Mark};

/// Limits the log text on one page. If lines are long, the page shows fewer lines than requested.
const WINDOW_BYTES: usize = 128 * 1024;

impl Log<'_> {
    /// Reads the lines in `range`. If they exceed `WINDOW_BYTES`, keeps only the lines around `anchor`.
    pub(super) async fn window(&self, range: Range<u64>, anchor: u64) -> io::Result<Vec<Line>> {
        let mut lines = self.collect(range, Window { anchor, lines: VecDeque::new(), bytes: 0 }).await?.lines;
        if let Some(pattern) = &self.pattern {
            for line in &mut lines {
                line.matches = super::search::find_marks(pattern, line.shown_bytes());
            }
        }
        Ok(lines.into())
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
    let mark = logs::line_level(line.bytes).map(|level| match level {
        AnnotationLevel::Error => Mark::Error,
        AnnotationLevel::Warning => Mark::Warning,
        AnnotationLevel::Notice => Mark::Notice,
    });
    let bytes = match mark.and_then(|_| commands::parse(&String::from_utf8_lossy(line.bytes))) {
        Some(Command::Annotate(annotation)) => format_annotation(&annotation).into_bytes(),
        _ => line.bytes.to_vec(),
    };
    Line { number: line.start.number, at: line.at.0, mark, bytes, matches: Vec::new() }
}

/// Formats an annotation like a compiler message: `file:line:column: level: title: message`.
fn format_annotation(Annotation { level, message, title, file, line, column, .. }: &Annotation) -> String {
    let numbers = [line, column].into_iter().take_while(|number| **number > 0 && !file.is_empty());
    let location = numbers.fold(file.clone(), |location, number| format!("{location}:{number}"));
    let parts: [&str; 4] = [&location, level.as_str(), title, message];
    Vec::from_iter(parts.into_iter().filter(|part| !part.is_empty())).join(": ")
}

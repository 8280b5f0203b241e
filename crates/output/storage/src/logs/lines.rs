//! Splits the frames of a log into numbered lines.

use std::io::BufRead;

use domain::Timestamp;
use serde::{Deserialize, Serialize};

use super::frame::FrameRef;

/// Longer lines are split at the first character boundary at or after this length. Part of the sealed log
/// format.
const MAX_LINE_BYTES: usize = 16 * 1024;

/// The number and output offset of a line in a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LineStart {
    /// The line number, starting at 1.
    pub number: u64,
    /// The offset of the line's first byte in the attempt's output.
    pub offset: u64,
}

impl Default for LineStart {
    fn default() -> Self {
        Self { number: 1, offset: 0 }
    }
}

#[derive(Debug, Clone, Copy)]
pub struct Line<'a> {
    pub start: LineStart,
    /// When the line's first byte was written.
    pub at: Timestamp,
    /// The line's text, without the newline.
    pub bytes: &'a [u8],
}

/// Splits log frames into lines. The result is the same whichever line it starts from. The start or end of a
/// step also ends the current line.
#[derive(Debug, Default)]
pub struct LineSplitter {
    next: LineStart,
    at: Timestamp,
    partial: Vec<u8>,
}

impl LineSplitter {
    /// Creates a splitter that starts at the line `next`. The frames must start at that line's offset.
    #[must_use]
    pub fn new(next: LineStart) -> Self {
        Self { next, ..Self::default() }
    }

    /// Calls `each` for every line that this frame completes.
    pub fn push(&mut self, frame: &FrameRef<'_>, mut each: impl FnMut(Line<'_>)) {
        if frame.note.is_some() && !self.partial.is_empty() {
            self.end_line(&[], frame.offset, &mut each);
        }
        let mut rest = frame.output;
        let end = frame.end();
        while !rest.is_empty() {
            if self.partial.is_empty() {
                self.at = frame.at;
            }
            let Some((length, used)) = line_end(rest, self.partial.len()) else {
                return self.partial.extend_from_slice(rest);
            };
            self.end_line(&rest[..length], end - (rest.len() - used) as u64, &mut each);
            rest = &rest[used..];
        }
    }

    /// Returns the last line if it has not been terminated yet.
    #[must_use]
    pub fn unfinished(&self) -> Option<Line<'_>> {
        (!self.partial.is_empty()).then_some(Line { start: self.next, at: self.at, bytes: &self.partial })
    }

    fn end_line(&mut self, last: &[u8], offset: u64, each: &mut impl FnMut(Line<'_>)) {
        if self.partial.is_empty() {
            each(Line { start: self.next, at: self.at, bytes: last });
        } else {
            self.partial.extend_from_slice(last);
            each(Line { start: self.next, at: self.at, bytes: &self.partial });
            self.partial.clear();
        }
        self.next = LineStart { number: self.next.number + 1, offset };
    }
}

/// Finds the end of a line that already has `known` bytes. Returns how many of `bytes` belong to the line,
/// without and with the newline, or None if the line continues.
fn line_end(bytes: &[u8], known: usize) -> Option<(usize, usize)> {
    // `skip_until` uses the standard library's optimized byte search.
    let used = { bytes }.skip_until(b'\n').ok()?;
    let length = if bytes[used - 1] == b'\n' { used - 1 } else { used };
    if known + length > MAX_LINE_BYTES {
        let begins_character = |at: &usize| bytes[*at] & 0xc0 != 0x80 || known + at >= MAX_LINE_BYTES + 3;
        if let Some(cut) = (MAX_LINE_BYTES.saturating_sub(known)..length).find(begins_character) {
            return Some((cut, cut));
        }
    }
    if length < used { Some((length, used)) } else { None }
}

//! Filters a log's frames for a reader, and skips duplicates when the reader switches between copies of the
//! log.

use std::io;

use domain::Timestamp;

use super::frame::{Content, Frame, FrameRef, MAX_ENCODED_BYTES};

/// Selects part of a log by offset, step and time. The default selects the whole log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Selection {
    /// The output offset at which to start. A frame that spans this offset is trimmed.
    pub from: u64,
    /// Index of the only step to read.
    pub step: Option<u16>,
    /// Frames written before this time are skipped.
    pub since: Timestamp,
}

impl Selection {
    /// Selects everything from the output offset `from` onwards.
    #[must_use]
    pub fn from_offset(from: u64) -> Self {
        Self { from, ..Self::default() }
    }

    /// Returns whether a step or time filter may skip output after `from`.
    #[must_use]
    pub fn has_gaps(&self) -> bool {
        *self != Self::from_offset(self.from)
    }

    pub(super) fn contains(&self, frame: &FrameRef<'_>) -> bool {
        let is_ahead = if frame.note.is_some() { frame.offset >= self.from } else { frame.end() > self.from };
        is_ahead && frame.at >= self.since && self.step.is_none_or(|step| step == frame.step)
    }
}

/// A reader's position in a log. An offset is not enough, because step markers have no length.
#[derive(Debug, Default)]
pub struct Cursor {
    rest: Selection,
    /// The number of step markers already read at the current offset.
    notes: u64,
    /// How many of the already read step markers the current source will send again.
    repeats: u64,
    /// Buffers an incomplete frame until its remaining bytes arrive.
    partial: Vec<u8>,
}

impl Cursor {
    #[must_use]
    pub fn new(selection: Selection) -> Self {
        Self { rest: selection, ..Self::default() }
    }

    /// Returns the part of the selection that has not been read yet.
    #[must_use]
    pub fn rest(&self) -> Selection {
        self.rest
    }

    /// Prepares to continue from another copy of the log, and returns the selection to request from it.
    pub fn resume(&mut self) -> Selection {
        self.repeats = self.notes;
        self.partial.clear();
        self.rest
    }

    /// Consumes a chunk of encoded frames, which may end mid-frame. Returns the complete frames that are
    /// selected and have not been returned before.
    pub fn push(&mut self, piece: &[u8]) -> io::Result<Vec<u8>> {
        if self.partial.len() >= MAX_ENCODED_BYTES {
            return Err(damaged_frame());
        }
        let mut joined = std::mem::take(&mut self.partial);
        let mut bytes = piece;
        if !joined.is_empty() {
            joined.extend_from_slice(piece);
            bytes = &joined;
        }
        let mut out = Vec::with_capacity(bytes.len());
        let mut used = 0;
        for frame in FrameRef::all(bytes) {
            used += frame.encoded.len();
            self.select(&frame, &mut out);
        }
        self.partial = bytes[used..].to_vec();
        Ok(out)
    }

    /// Checks that the source ended after a whole frame.
    pub fn finish(&self) -> io::Result<()> {
        if self.partial.is_empty() { Ok(()) } else { Err(damaged_frame()) }
    }

    /// Appends a frame to `out` if it is selected and unread. Trims any output that was already read.
    pub(super) fn select(&mut self, frame: &FrameRef<'_>, out: &mut Vec<u8>) {
        let known = self.rest.from.saturating_sub(frame.offset);
        if !self.advance(frame) {
            return;
        }
        if known == 0 {
            out.extend_from_slice(frame.encoded);
        } else if let Some((mut cut, _)) = Frame::decode(frame.encoded)
            && let Content::Output(_, bytes) = &mut cut.content
        {
            bytes.drain(..known as usize);
            cut.offset += known;
            cut.encode(out);
        }
    }

    /// Advances the cursor past a frame. Returns whether the frame is selected and was not read before.
    pub(super) fn advance(&mut self, frame: &FrameRef<'_>) -> bool {
        if !self.rest.contains(frame) {
            return false;
        }
        if frame.end() > self.rest.from {
            self.rest.from = frame.end();
            self.notes = 0;
            self.repeats = 0;
        }
        if self.repeats > 0 {
            self.repeats -= 1;
            return false;
        }
        self.notes += u64::from(frame.note.is_some());
        true
    }
}

pub(super) fn damaged_frame() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the log has a damaged frame")
}

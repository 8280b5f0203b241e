//! Selects the frames that a reader wants, each once, even if they come from several copies of a log.

use std::io;

use domain::Timestamp;

use super::frame::{Content, Frame, FrameRef, MAX_ENCODED_BYTES};

/// A part of a log. The default is all of it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Selection {
    /// Offset in the output. A frame that contains it is cut.
    pub from: u64,
    /// Index of the only step to read.
    pub step: Option<u16>,
    /// Leaves out what was written before this time.
    pub since: Timestamp,
}

impl Selection {
    /// Everything from an offset on.
    #[must_use]
    pub fn from_offset(from: u64) -> Self {
        Self { from, ..Self::default() }
    }

    /// Whether output after `from` may be left out.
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
    /// How many of those the current source will send again.
    repeats: u64,
    /// The start of a frame whose rest has not arrived.
    partial: Vec<u8>,
}

impl Cursor {
    #[must_use]
    pub fn new(selection: Selection) -> Self {
        Self { rest: selection, ..Self::default() }
    }

    /// What is not read yet.
    #[must_use]
    pub fn rest(&self) -> Selection {
        self.rest
    }

    /// Prepares for another source, and returns what to ask it for.
    pub fn resume(&mut self) -> Selection {
        self.repeats = self.notes;
        self.partial.clear();
        self.rest
    }

    /// Takes encoded frames in pieces of any size. Returns the whole frames that are selected and new.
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
        let (mut out, mut used) = (Vec::with_capacity(bytes.len()), 0);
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

    /// Appends the part of a frame that is selected and new.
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

    /// Moves past a frame. Returns whether it is selected and new.
    pub(super) fn advance(&mut self, frame: &FrameRef<'_>) -> bool {
        if !self.rest.contains(frame) {
            return false;
        }
        if frame.end() > self.rest.from {
            (self.rest.from, self.notes, self.repeats) = (frame.end(), 0, 0);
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

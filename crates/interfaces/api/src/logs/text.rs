//! Turns the frames of a log into text.

use std::borrow::Cow;

pub use api_model::log_times::{LineTimestamper, timestamp};
use storage::logs::{Content, FrameRef};

/// Returns the text to show for a frame. The first frame that marks dropped output becomes a truncation
/// notice.
pub(crate) fn output<'a>(frame: &FrameRef<'a>, has_sent_notice: &mut bool) -> Cow<'a, [u8]> {
    if !matches!(frame.note, Some(Content::Dropped(_))) || std::mem::replace(has_sent_notice, true) {
        return frame.output.into();
    }
    let limit = frame.offset;
    format!("\ntroupe: the log reached its limit of {limit} bytes; the rest was dropped\n")
        .into_bytes()
        .into()
}

#[doc(hidden)]
pub struct Text {
    next_offset: u64,
    remaining_bytes: u64,
    stamps: Option<LineTimestamper>,
    has_sent_notice: bool,
}

impl Text {
    pub fn new(from: u64, limit: Option<u64>, timestamps: bool) -> Self {
        let stamps = timestamps.then(LineTimestamper::default);
        Self { next_offset: from, remaining_bytes: limit.unwrap_or(u64::MAX), stamps, has_sent_notice: false }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.remaining_bytes == 0
    }

    pub fn next_offset(&self) -> u64 {
        self.next_offset
    }

    /// Converts encoded frames to text, and stops at the byte limit.
    pub fn push(&mut self, frames: &[u8]) -> Vec<u8> {
        let mut out = Vec::with_capacity(frames.len());
        for mut frame in FrameRef::all(frames) {
            frame.output = frame.output.get(..self.remaining_bytes as usize).unwrap_or(frame.output);
            let output = output(&frame, &mut self.has_sent_notice);
            let before = out.len();
            match &mut self.stamps {
                Some(stamps) => stamps.push(frame.at.0, &output, &mut out),
                None => out.extend_from_slice(&output),
            }
            self.next_offset = self.next_offset.max(frame.offset + output.len() as u64);
            self.remaining_bytes = self.remaining_bytes.saturating_sub((out.len() - before) as u64);
            if self.is_full() {
                break;
            }
        }
        out
    }
}

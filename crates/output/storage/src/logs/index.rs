//! Divides a log into blocks and summarizes each, so that readers can skip the blocks that they do not need.

use std::ops::Range;

use super::cursor::Selection;
use super::frame::FrameRef;

/// A block ends with the first frame that brings it to this size. Part of the sealed log format.
pub(super) const BLOCK_BYTES: u64 = 1 << 20;

/// Summarizes one block of consecutive frames. Steps and times are not always ascending: an action's post
/// step reuses its main step's number, and the clock can be set back.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Block {
    /// The block's byte range in the log file or sealed blob.
    pub(super) stored: Range<u64>,
    /// The output offset just after the block's last frame.
    pub(super) end: u64,
    pub(super) newlines: u64,
    /// The lowest and highest step number in the block.
    pub(super) steps: [u64; 2],
    pub(super) times: [u64; 2],
}

impl Block {
    /// Creates an empty block that starts at the file offset `position`.
    pub(super) fn at(position: u64) -> Self {
        Self { stored: position..position, end: 0, newlines: 0, steps: [u64::MAX, 0], times: [u64::MAX, 0] }
    }

    pub(super) fn add(&mut self, frame: &FrameRef<'_>) {
        let widened = |[low, high]: [u64; 2], value| [low.min(value), high.max(value)];
        self.stored.end += frame.encoded.len() as u64;
        self.end = frame.end();
        self.newlines += count_newlines(frame.output);
        self.steps = widened(self.steps, frame.step.into());
        self.times = widened(self.times, frame.at.0);
    }

    pub(super) fn stored_bytes(&self) -> u64 {
        self.stored.end - self.stored.start
    }

    pub(super) fn may_overlap(&self, selection: &Selection) -> bool {
        let has_step = |step: u16| (self.steps[0]..=self.steps[1]).contains(&step.into());
        self.end >= selection.from
            && self.times[1] >= selection.since.0
            && selection.step.is_none_or(has_step)
    }

    fn is_within(&self, selection: &Selection) -> bool {
        self.times[0] >= selection.since.0
            && selection.step.is_none_or(|step| self.steps == [u64::from(step); 2])
    }
}

/// Counts newlines with `u8` accumulators, which lets the compiler vectorize the loop.
fn count_newlines(bytes: &[u8]) -> u64 {
    let count = |part: &[u8]| part.iter().fold(0, |count, byte| count + u8::from(*byte == b'\n'));
    bytes.chunks(128).map(|part| u64::from(count(part))).sum()
}

/// Searches a log backwards for the offset at which the last N lines of a selection begin.
pub(super) struct TailSearch<'a> {
    /// The blocks that are left to search.
    blocks: &'a [Block],
    selection: Selection,
    /// Newlines that are left to find.
    missing: u64,
    /// Whether the log's last byte has been skipped. That byte ends the last line, whether or not it is a
    /// newline.
    past_last_byte: bool,
    found: u64,
}

impl<'a> TailSearch<'a> {
    pub(super) fn new(blocks: &'a [Block], selection: Selection, lines: u64) -> Self {
        let found = blocks.last().filter(|_| lines == 0).map_or(0, |last| last.end);
        Self { blocks, selection, missing: lines, past_last_byte: false, found }
    }

    /// Returns the next block to read and pass to [`TailSearch::search`]. None once the offset is known.
    pub(super) fn next_block(&mut self) -> Option<&'a Block> {
        while self.missing > 0 {
            let block = self.blocks.split_off_last()?;
            if self.past_last_byte && block.is_within(&self.selection) && block.newlines < self.missing {
                self.missing -= block.newlines;
            } else if block.may_overlap(&self.selection) {
                return Some(block);
            }
        }
        None
    }

    pub(super) fn search(&mut self, frames: &[u8]) {
        let frames: Vec<_> = FrameRef::all(frames).filter(|frame| self.selection.contains(frame)).collect();
        for frame in frames.iter().rev() {
            for (at, byte) in frame.output.iter().enumerate().rev() {
                self.missing -= u64::from(self.past_last_byte && *byte == b'\n');
                self.past_last_byte = true;
                if self.missing == 0 {
                    self.found = frame.offset + at as u64 + 1;
                    return;
                }
            }
        }
    }

    pub(super) fn offset(&self) -> u64 {
        self.found.max(self.selection.from)
    }
}

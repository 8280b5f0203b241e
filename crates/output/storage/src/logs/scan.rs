//! Scan state for a step's stdout or stderr: the kind of the current line, and the byte ranges to hide.

use std::collections::VecDeque;

use super::mask::{Mask, State};

pub(super) const MASKED: &[u8] = b"***";

#[derive(Debug, Default)]
pub(super) struct StreamState {
    /// Number of bytes scanned so far.
    pub(super) pos: u64,
    pub(super) state: State,
    /// The latest bytes of the stream, including at least those that may start a secret.
    pub(super) recent: Vec<u8>,
    pub(super) line: LineKind,
    /// The current line so far. Kept only while the line may be a workflow command.
    pub(super) text: Vec<u8>,
    /// Ranges to hide, in order, without overlaps.
    pub(super) hidden_ranges: VecDeque<HiddenRange>,
    /// Ranges of command lines. Copying must not resume in the middle of one, because the rest would not be
    /// recognised as a command.
    pub(super) commands: VecDeque<(u64, u64)>,
}

/// What is known so far about the current line.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) enum LineKind {
    /// Only white space so far, or the first characters of `::` or `##[`.
    #[default]
    Head,
    Command,
    Text,
    /// An `add-mask` command that exceeds the length limit. The whole line is hidden.
    Masked,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct HiddenRange {
    pub(super) from: u64,
    pub(super) to: u64,
    /// Whether the range is dropped entirely, instead of being replaced with `***`.
    pub(super) is_removed: bool,
}

impl StreamState {
    pub(super) fn hide(&mut self, mut cover: HiddenRange) {
        while let Some(last) = self.hidden_ranges.back().copied().filter(|last| last.to > cover.from) {
            self.hidden_ranges.pop_back();
            cover.is_removed &= last.is_removed || last.from >= cover.from;
            cover.from = cover.from.min(last.from);
            cover.to = cover.to.max(last.to);
        }
        self.hidden_ranges.push_back(cover);
    }

    /// Returns the position before which no byte can still turn out to be part of a secret or command.
    pub(super) fn decided_until(&self, mask: &Mask) -> u64 {
        let text = if matches!(self.line, LineKind::Head | LineKind::Command) { self.text.len() } else { 0 };
        self.pos - (mask.partial_match_len(self.state).max(text) as u64)
    }

    /// Returns whether `at` falls inside a hidden range or a command line, neither of which may be split.
    pub(super) fn is_inside_range(&self, at: u64) -> bool {
        self.hidden_ranges.iter().any(|cover| cover.from < at && at < cover.to)
            || self.commands.iter().any(|(from, to)| *from < at && at < *to)
    }
}

/// Returns `bytes` with the hidden ranges masked or removed. `begin` is their offset in the stream. Drops the
/// fully applied ranges from `covers`.
pub(super) fn redact(begin: u64, bytes: &[u8], covers: &mut VecDeque<HiddenRange>) -> Vec<u8> {
    let end = begin + bytes.len() as u64;
    let mut out = Vec::with_capacity(bytes.len());
    let mut at = begin;
    while let Some(cover) = covers.front().copied().filter(|cover| cover.from < end) {
        let from = cover.from.max(begin);
        out.extend_from_slice(&bytes[(at - begin) as usize..(from.max(at) - begin) as usize]);
        if cover.from >= begin && !cover.is_removed {
            out.extend_from_slice(MASKED);
        }
        at = cover.to.clamp(at, end);
        if cover.to > end {
            return out;
        }
        covers.pop_front();
    }
    out.extend_from_slice(&bytes[(at - begin) as usize..]);
    out
}

//! Encodes output as log frames in memory, and applies the limit on a log's size.

use super::{CopyProgress, GROUP_CONTINUES, SpoolCopier, max_file_bytes};
use crate::logs::filter::{Group, PositionedCommand};
use crate::logs::frame::{Content, Frame, MAX_FRAME_BYTES};

/// Once output is being dropped, a marker frame is written after this many spool bytes. The spool's disk
/// space can only be freed up to the last marker.
const MARKER_INTERVAL_BYTES: u64 = 64 * 1024 * 1024;

/// What the next write adds to the log.
pub(super) struct Batch {
    /// The encoded log frames.
    pub(super) frames: Vec<u8>,
    /// The workflow commands that were found in their output.
    pub(super) commands: Vec<PositionedCommand>,
    /// The copier's progress once the frames are written. A failed write leaves the copier's own unchanged.
    pub(super) progress: CopyProgress,
}

impl Batch {
    pub(super) fn new(progress: CopyProgress) -> Self {
        Self { frames: Vec::new(), commands: Vec::new(), progress }
    }
}

impl SpoolCopier {
    /// Encodes a group of output pieces as log frames, up to the output limit. Every frame but the last is
    /// flagged as continued, so that an incomplete group is discarded after a restart.
    pub(super) fn encode_group(&mut self, batch: &mut Batch, group: Group) {
        let group_end = group.last().map_or(batch.progress.spool_processed, |piece| piece.spool_end);
        let continued = group_end | GROUP_CONTINUES;
        let last_with_output = group.iter().rposition(|piece| !piece.bytes.is_empty());

        for (index, piece) in group.into_iter().enumerate() {
            self.last_time_and_step = (piece.at, piece.step);

            let mut bytes = piece.bytes;
            let kept = bytes.len().min(self.remaining_output_bytes(batch));
            batch.progress.dropped_bytes += (bytes.len() - kept) as u64;
            bytes.truncate(kept);

            // Split oversized pieces: replacing a very short secret with `***` makes the output longer.
            while bytes.len() > MAX_FRAME_BYTES {
                batch.progress.spool_processed = continued;
                let part = bytes.drain(..MAX_FRAME_BYTES).collect();
                self.encode_frame(batch, Content::Output(piece.stream, part));
            }

            let has_more_output = last_with_output.is_some_and(|last| index < last);
            batch.progress.spool_processed = if has_more_output { continued } else { group_end };
            if !bytes.is_empty() {
                self.encode_frame(batch, Content::Output(piece.stream, bytes));
            }
        }

        let progress = &mut batch.progress;
        progress.spool_processed = group_end;
        progress.spool_recorded &= !GROUP_CONTINUES;
        if !progress.has_drop_marker
            || progress.spool_processed - progress.spool_recorded >= MARKER_INTERVAL_BYTES
        {
            self.encode_drop_marker(batch);
        }
    }

    /// Adds a marker with the number of bytes dropped since the last one, if there are any.
    pub(super) fn encode_drop_marker(&self, batch: &mut Batch) {
        let dropped = std::mem::take(&mut batch.progress.dropped_bytes);
        if dropped > 0 {
            batch.progress.has_drop_marker = true;
            self.encode_frame(batch, Content::Dropped(dropped));
        }
    }

    pub(super) fn encode_frame(&self, batch: &mut Batch, content: Content) {
        let Batch { frames, progress, .. } = batch;
        let (at, step) = self.last_time_and_step;
        let frame =
            Frame { at, step, spool_end: progress.spool_processed, offset: progress.output_bytes, content };

        let length_before = frames.len();
        frame.encode(frames);

        progress.output_bytes += frame.output_len();
        progress.log_bytes += (frames.len() - length_before) as u64;
        progress.spool_recorded = progress.spool_processed;
    }

    /// Returns how many more output bytes fit into the log after the batch.
    pub(super) fn remaining_output_bytes(&self, batch: &Batch) -> usize {
        if batch.progress.log_bytes >= max_file_bytes(self.limits.output) {
            return 0;
        }
        self.limits.output.saturating_sub(batch.progress.output_bytes) as usize
    }
}

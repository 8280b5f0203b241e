//! Copies output from a container's spool to the attempt's log, exactly once.
//!
//! Each log frame records how far the spool has been read, so a restarted node learns from the log where to
//! continue. The job can write to its spool directly, so both the output size and the number of step events
//! are capped.

mod open;

use std::fs::File;
use std::io::{self, Write};
use std::path::PathBuf;

use domain::Timestamp;
use job_protocol::wire;
use tokio::sync::watch;
use workflow::steps::commands::Command;

use super::filter::{Filter, Group, Piece, PositionedCommand};
use super::frame::{Content, Frame, MAX_FRAME_BYTES, Stream};
use super::replay_log::{self, Event, ReplayLog};
use super::spool::Spool;
use super::{Error, Limits, WriteProgress};

/// Once output is being dropped, a marker frame is written after this many spool bytes. The spool's disk
/// space can only be freed up to the last marker.
const MARKER_INTERVAL_BYTES: u64 = 64 * 1024 * 1024;
/// A log file may grow to twice the output limit plus this many bytes, to leave room for frame headers.
const FILE_OVERHEAD_BYTES: u64 = 1024 * 1024;
/// Flag in a frame's spool position: the next frame belongs to the same group. The frames of a group must be
/// written together, because a secret spans them.
const GROUP_CONTINUES: u64 = 1 << 63;

pub(super) fn max_file_bytes(max_output: u64) -> u64 {
    max_output.saturating_mul(2).saturating_add(FILE_OVERHEAD_BYTES)
}

/// Result of one [`SpoolCopier::pump`].
#[derive(Debug, Default)]
pub struct PumpResult {
    /// The step events and workflow commands that were found, in order.
    pub events: Vec<Event>,
    /// Whether any data was copied. If so, more may be waiting and the caller should pump again immediately.
    pub progressed: bool,
}

/// Byte counts and positions in the spool and the log.
#[derive(Debug, Clone, Copy, Default)]
struct CopyProgress {
    /// Spool bytes read so far, including any that the secret filter is still holding back.
    read: u64,
    /// Spool bytes read and fully processed.
    spool: u64,
    /// The spool position last recorded on disk, from which copying resumes after a restart.
    recorded: u64,
    /// Output bytes in the log.
    output: u64,
    /// Size of the log in bytes.
    file: u64,
    /// Output bytes dropped since the last marker frame was written.
    dropped: u64,
    /// Whether the log already contains a marker for dropped output.
    marked: bool,
    /// Number of events received from the container's init process.
    events: usize,
}

/// Copies a container's output from its spool file into the attempt's log. It is the log's only writer.
#[derive(Debug)]
pub struct SpoolCopier {
    log: File,
    log_path: PathBuf,
    spool: Spool,
    limits: Limits,
    /// Masks secrets and finds workflow commands. None for a job that needs neither.
    filter: Option<Filter>,
    replay_log: ReplayLog,
    /// Number of step start and step end frames in the log.
    notes: usize,
    written: watch::Sender<WriteProgress>,
    progress: CopyProgress,
    /// Time and step of the last frame. Markers for dropped output reuse them.
    last: (Timestamp, u16),
    correct_time: fn(Timestamp) -> Timestamp,
}

impl SpoolCopier {
    /// Converts the times in the spool, which are those of the machine's clock.
    #[must_use]
    pub fn with_corrected_times(self, correct_time: fn(Timestamp) -> Timestamp) -> Self {
        Self { correct_time, ..self }
    }

    fn check_masking(&self) -> Result<(), Error> {
        match self.filter.as_ref().and_then(Filter::unmasked) {
            Some(why) => Err(Error::Unmasked { why: why.to_owned() }),
            None => Ok(()),
        }
    }

    /// Returns the number of step start and step end frames in the log, including those from before a
    /// restart.
    #[must_use]
    pub fn step_marker_count(&self) -> usize {
        self.notes
    }

    #[must_use]
    pub fn output_bytes(&self) -> u64 {
        self.progress.output
    }

    /// Copies new data from the spool, at most about one MiB. Valid data before an invalid frame is copied
    /// first. Blocking.
    ///
    /// # Errors
    /// [`Error::BadSpool`] if the spool has invalid data, [`Error::Io`] if a read or write fails, and
    /// [`Error::Unmasked`] once the job has exceeded the limits for masking.
    pub fn pump(&mut self) -> Result<PumpResult, Error> {
        self.check_masking()?;
        let bytes = self.spool.read(self.progress.read)?;
        let mut used = 0;
        let mut out = Vec::new();
        let mut pumped = PumpResult::default();
        let mut progress = self.progress;
        let mut found_commands = Vec::new();
        loop {
            let (mut frame, len) = match self.decode_frame(&bytes[used..], &progress) {
                Ok(Some(next)) => next,
                Ok(None) => break,
                Err(error) if used == 0 => return Err(error),
                Err(_) => break,
            };
            used += len;
            progress.read += len as u64;
            frame.at_ms = (self.correct_time)(Timestamp(frame.at_ms)).0;
            let at = Timestamp(frame.at_ms);
            let step = frame.step;
            match into_output(frame) {
                Ok((stream, bytes)) => {
                    let piece = Piece { at, step, stream, spool_end: progress.read, bytes };
                    let groups = self.filter_piece(piece, &mut found_commands)?;
                    groups.into_iter().for_each(|group| self.encode_group(group, &mut progress, &mut out));
                }
                Err(frame) => {
                    let rest = self.filter.as_mut().and_then(|f| f.flush(progress.read, &mut found_commands));
                    self.check_masking()?;
                    self.filter.iter_mut().filter(|_| is_order_end(&frame.kind)).for_each(Filter::end_order);
                    rest.into_iter().for_each(|group| self.encode_group(group, &mut progress, &mut out));
                    self.last = (at, step);
                    self.encode_drop_marker(&mut progress, &mut out);
                    self.record_commands(&mut found_commands, &mut pumped.events)?;
                    self.commit(&out, progress)?;
                    out.clear();
                    progress.spool = progress.read;
                    progress.events += usize::from(!is_file_chunk(&frame.kind));
                    let begins = matches!(frame.kind, wire::FrameKind::OrderStarted { .. });
                    self.record_events(vec![(progress.spool, Event::InitFrame(frame))], &mut pumped.events)?;
                    (progress.recorded, self.progress) = (progress.spool, progress);
                    if begins {
                        // Return early, so that the caller can report the step's start before its output is
                        // copied.
                        break;
                    }
                }
            }
        }
        if used > 0 {
            self.record_commands(&mut found_commands, &mut pumped.events)?;
            self.commit(&out, progress)?;
            self.spool.free(self.progress.recorded);
            pumped.progressed = true;
        }
        Ok(pumped)
    }

    /// Passes a piece of output through the filter and returns what can be written now.
    fn filter_piece(
        &mut self,
        piece: Piece,
        found_commands: &mut Vec<PositionedCommand>,
    ) -> Result<Vec<Group>, Error> {
        let Some(filter) = &mut self.filter else { return Ok(vec![vec![piece]]) };
        filter.push(piece, found_commands);
        let groups = filter.take_ready_groups();
        self.check_masking()?;
        Ok(groups)
    }

    /// Writes workflow commands to the replay log. Call this before writing the output that contained them.
    fn record_commands(
        &mut self,
        found_commands: &mut Vec<PositionedCommand>,
        events: &mut Vec<Event>,
    ) -> Result<(), Error> {
        let found_commands: Vec<_> = found_commands
            .drain(..)
            .map(|(progress, command)| (progress, Event::Command(self.mask_annotation(command))))
            .collect();
        if found_commands.is_empty() { Ok(()) } else { self.record_events(found_commands, events) }
    }

    /// Masks secrets in an annotation, because annotations are shown to users.
    fn mask_annotation(&self, mut command: Command) -> Command {
        if let Command::Annotate(annotation) = &mut command {
            for text in [&mut annotation.message, &mut annotation.title, &mut annotation.file] {
                *text = self.masked(text);
            }
        }
        command
    }

    fn record_events(&mut self, entries: Vec<(u64, Event)>, events: &mut Vec<Event>) -> Result<(), Error> {
        let added =
            self.replay_log.add(&entries).map_err(|source| self.log_error("write the journal of", source))?;
        if !added {
            let limit = replay_log::MAX_BYTES;
            return Err(self.spool.bad(format!("events and commands exceed {limit} bytes in total")));
        }
        events.extend(entries.into_iter().map(|(_, event)| event));
        Ok(())
    }

    /// Stores data in the replay log, for the node to read back after a restart. Blocking.
    ///
    /// # Errors
    /// [`Error::Io`] if the write fails, or [`Error::BadSpool`] if the replay log is full.
    pub fn record_node_data(&mut self, bytes: Vec<u8>) -> Result<(), Error> {
        self.record_events(vec![(self.progress.spool, Event::NodeData(bytes))], &mut Vec::new())
    }

    /// Decodes the next spool frame and returns it with its length. None if the frame is incomplete. Fails if
    /// it is invalid or exceeds the event limit.
    fn decode_frame(
        &self,
        bytes: &[u8],
        progress: &CopyProgress,
    ) -> Result<Option<(wire::Frame, usize)>, Error> {
        let Some((frame, len)) = wire::Frame::decode(bytes).map_err(|error| self.spool.bad(error))? else {
            return Ok(None);
        };
        let output = matches!(frame.kind, wire::FrameKind::Stdout(_) | wire::FrameKind::Stderr(_));
        let max_events = self.limits.events;
        if !output && !is_file_chunk(&frame.kind) && progress.events >= max_events {
            return Err(self.spool.bad(format!("more than {max_events} events, the limit")));
        }
        Ok(Some((frame, len)))
    }

    /// Masks one more secret in all later output.
    pub fn add_secret(&mut self, secret: &str) {
        self.filter.iter_mut().for_each(|filter| filter.add_own_mask(secret));
    }

    /// Replaces secrets in a text by `***`.
    #[must_use]
    pub fn masked(&self, words: &str) -> String {
        self.filter.as_ref().map_or_else(|| words.to_owned(), |filter| filter.mask_text(words))
    }

    /// Returns the parts of a host name around its secrets. Programs change the case of names, so this ignores it.
    #[must_use]
    pub fn split_at_secrets(&self, host: &str) -> Vec<String> {
        self.filter.as_ref().map_or_else(|| vec![host.to_owned()], |filter| filter.split_at_secrets(host))
    }

    /// Appends a message from the node to a step's standard error, subject to the output limit. Then appends
    /// the frame `note`, if there is one. Blocking.
    ///
    /// # Errors
    /// [`Error::Io`] if the log cannot be written.
    pub fn write_message(
        &mut self,
        at: Timestamp,
        step: u16,
        words: &str,
        note: Option<Content>,
    ) -> Result<(), Error> {
        let mut out = Vec::new();
        let mut progress = self.progress;
        self.last = (at, step);
        self.encode_drop_marker(&mut progress, &mut out);
        for piece in self.masked(words).as_bytes().chunks(MAX_FRAME_BYTES) {
            let bytes = piece[..piece.len().min(self.remaining_output_bytes(&progress))].to_vec();
            if !bytes.is_empty() {
                self.encode_frame(Content::Output(Stream::Stderr, bytes), &mut progress, &mut out);
            }
        }
        let added_notes = usize::from(note.is_some());
        if let Some(note) = note {
            self.encode_frame(note, &mut progress, &mut out);
        }
        self.commit(&out, progress)?;
        self.notes += added_notes;
        Ok(())
    }

    /// Writes the output of a step that runs on the node instead of in the container. Workflow commands in
    /// the output take effect. Blocking.
    ///
    /// # Errors
    /// [`Error::Io`] if a write fails, [`Error::BadSpool`] if there are too many commands, and
    /// [`Error::Unmasked`] in the same case as [`SpoolCopier::pump`].
    pub fn output(
        &mut self,
        at: Timestamp,
        step: u16,
        stream: Stream,
        bytes: Vec<u8>,
    ) -> Result<Vec<Event>, Error> {
        let mut out = Vec::new();
        let mut progress = self.progress;
        let mut found_commands = Vec::new();
        for bytes in bytes.chunks(MAX_FRAME_BYTES / 2).map(<[u8]>::to_vec) {
            let piece = Piece { at, step, stream, spool_end: progress.read, bytes };
            let groups = self.filter_piece(piece, &mut found_commands)?;
            groups.into_iter().for_each(|group| self.encode_group(group, &mut progress, &mut out));
        }
        let mut events = Vec::new();
        self.record_commands(&mut found_commands, &mut events)?;
        self.commit(&out, progress)?;
        Ok(events)
    }

    /// Syncs everything copied so far to disk. Blocking.
    ///
    /// # Errors
    /// [`Error::Io`] if the log cannot be written or synced.
    pub fn sync(&mut self) -> Result<(), Error> {
        let mut out = Vec::new();
        let mut progress = self.progress;
        self.encode_drop_marker(&mut progress, &mut out);
        self.commit(&out, progress)?;
        self.log.sync_data().map_err(|source| self.log_error("sync", source))
    }

    /// Encodes a group of output pieces as log frames, up to the output limit. Every frame but the last is
    /// flagged as continued, so that an incomplete group is discarded after a restart.
    fn encode_group(&mut self, group: Group, progress: &mut CopyProgress, out: &mut Vec<u8>) {
        let end = group.last().map_or(progress.spool, |piece| piece.spool_end);
        let shown = group.iter().rposition(|piece| !piece.bytes.is_empty());
        for (at, piece) in group.into_iter().enumerate() {
            self.last = (piece.at, piece.step);
            let mut bytes = piece.bytes;
            let kept = bytes.len().min(self.remaining_output_bytes(progress));
            progress.dropped += (bytes.len() - kept) as u64;
            bytes.truncate(kept);
            // Split oversized pieces: replacing a very short secret with `***` makes the output longer.
            while bytes.len() > MAX_FRAME_BYTES {
                progress.spool = end | GROUP_CONTINUES;
                self.encode_frame(
                    Content::Output(piece.stream, bytes.drain(..MAX_FRAME_BYTES).collect()),
                    progress,
                    out,
                );
            }
            progress.spool = if shown.is_some_and(|last| at < last) { end | GROUP_CONTINUES } else { end };
            if !bytes.is_empty() {
                self.encode_frame(Content::Output(piece.stream, bytes), progress, out);
            }
        }
        progress.spool = end;
        progress.recorded &= !GROUP_CONTINUES;
        if !progress.marked || progress.spool - progress.recorded >= MARKER_INTERVAL_BYTES {
            self.encode_drop_marker(progress, out);
        }
    }

    /// Adds a marker with the number of bytes dropped since the last one.
    fn encode_drop_marker(&self, progress: &mut CopyProgress, out: &mut Vec<u8>) {
        if progress.dropped > 0 {
            progress.marked = true;
            let dropped = std::mem::take(&mut progress.dropped);
            self.encode_frame(Content::Dropped(dropped), progress, out);
        }
    }

    fn encode_frame(&self, content: Content, progress: &mut CopyProgress, out: &mut Vec<u8>) {
        let (at, step) = self.last;
        let before = out.len();
        let frame = Frame { at, step, spool_end: progress.spool, offset: progress.output, content };
        frame.encode(out);
        progress.output += frame.output_len();
        progress.file += (out.len() - before) as u64;
        progress.recorded = progress.spool;
    }

    /// Returns how many more output bytes fit into the log.
    fn remaining_output_bytes(&self, progress: &CopyProgress) -> usize {
        if progress.file >= max_file_bytes(self.limits.output) {
            return 0;
        }
        self.limits.output.saturating_sub(progress.output) as usize
    }

    /// Writes frames to the log and updates the progress.
    fn commit(&mut self, out: &[u8], progress: CopyProgress) -> Result<(), Error> {
        if !out.is_empty() {
            if let Err(source) = self.log.write_all(out) {
                // A partial frame would make everything after it unreadable.
                if let Err(error) = self.log.set_len(self.progress.file) {
                    tracing::warn!(path = %self.log_path.display(), %error, "cannot remove a partial frame from a log");
                }
                return Err(self.log_error("write", source));
            }
            self.written.send_modify(|written| written.file_bytes = progress.file);
        }
        self.progress = progress;
        Ok(())
    }

    fn log_error(&self, action: &'static str, source: io::Error) -> Error {
        Error::Io { path: self.log_path.clone(), action, source }
    }
}

/// Returns whether a frame carries part of a file. Such frames do not count towards the event limit.
fn is_file_chunk(kind: &wire::FrameKind) -> bool {
    matches!(kind, wire::FrameKind::File { .. })
}

fn is_order_end(kind: &wire::FrameKind) -> bool {
    matches!(kind, wire::FrameKind::OrderOver { .. })
}

/// Extracts the stdout or stderr bytes from a spool frame. Returns any other frame unchanged, as `Err`.
fn into_output(frame: wire::Frame) -> Result<(Stream, Vec<u8>), wire::Frame> {
    match frame.kind {
        wire::FrameKind::Stdout(bytes) => Ok((Stream::Stdout, bytes)),
        wire::FrameKind::Stderr(bytes) => Ok((Stream::Stderr, bytes)),
        _ => Err(frame),
    }
}

//! Copies output from a container's spool to the attempt's log, exactly once.
//!
//! The *spool* is the file in which the container's first process, the *init*, writes what happens. It has two kinds
//! of frames. Output passes a filter, which masks secrets and finds workflow commands, and goes to the log. Events,
//! such as the end of an *order* (one piece of work, usually a step), go to the caller and to the *replay log*, as do
//! the commands. The replay log is a second file, from which a restarted node rebuilds the state of the job's steps.
//!
//! Each log frame records how far the spool has been read, so a restarted node learns from the log where to
//! continue. The job can write to its spool directly, so both the output size and the number of events are
//! capped. Output over the limit is dropped, and a *drop marker* in the log says how much.
//!
//! A *batch* collects encoded log frames in memory, together with the progress that they stand for. The copier takes
//! over that progress only once `commit` has written the frames.

mod batch;
mod open;

use std::fs::File;
use std::io::{self, Write};
use std::path::PathBuf;

use domain::Timestamp;
use job_protocol::wire;
use tokio::sync::watch;
use workflow::steps::commands::Command;

use super::filter::{Filter, Piece, PositionedCommand};
use super::frame::{Content, MAX_FRAME_BYTES, Stream};
use super::replay_log::{self, Event, ReplayLog};
use super::spool::Spool;
use super::{Error, Limits, WriteProgress};
use batch::Batch;

/// A log file may grow to twice the output limit plus this many bytes, to leave room for frame headers.
const FILE_OVERHEAD_BYTES: u64 = 1024 * 1024;
/// Flag in the spool position that a log frame records: the next frame belongs to the same *group*. A group is a
/// series of frames that a secret spans, so they must be written together.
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
    spool_read: u64,
    /// Spool bytes read and fully processed.
    spool_processed: u64,
    /// The spool position last recorded on disk, from which copying resumes after a restart.
    spool_recorded: u64,
    /// Output bytes in the log.
    output_bytes: u64,
    /// Size of the log in bytes.
    log_bytes: u64,
    /// Output bytes dropped since the last marker frame was written.
    dropped_bytes: u64,
    /// Whether the log already contains a marker for dropped output.
    has_drop_marker: bool,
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
    step_markers: usize,
    /// Tells readers how much of the log is complete.
    written: watch::Sender<WriteProgress>,
    progress: CopyProgress,
    /// Time and step of the last frame. Markers for dropped output reuse them.
    last_time_and_step: (Timestamp, u16),
    correct_time: fn(Timestamp) -> Timestamp,
}

impl SpoolCopier {
    /// Sets a function that corrects the times in the spool, which come from the machine's clock.
    #[must_use]
    pub fn with_corrected_times(self, correct_time: fn(Timestamp) -> Timestamp) -> Self {
        Self { correct_time, ..self }
    }

    /// Fails once the job has exceeded the limits for masking, because its output could then show secrets.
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
        self.step_markers
    }

    #[must_use]
    pub fn output_bytes(&self) -> u64 {
        self.progress.output_bytes
    }

    /// Copies new data from the spool, at most about one MiB. Valid data before an invalid frame is copied
    /// first. Blocking.
    ///
    /// # Errors
    /// [`Error::BadSpool`] if the spool has invalid data, [`Error::Io`] if a read or write fails, and
    /// [`Error::Unmasked`] once the job has exceeded the limits for masking.
    pub fn pump(&mut self) -> Result<PumpResult, Error> {
        self.check_masking()?;
        let bytes = self.spool.read(self.progress.spool_read)?;

        let mut batch = Batch::new(self.progress);
        let mut events = Vec::new();
        let mut decoded_bytes = 0;
        loop {
            let (mut frame, length) = match self.decode_frame(&bytes[decoded_bytes..], &batch.progress) {
                Ok(Some(decoded)) => decoded,
                Ok(None) => break,
                Err(error) if decoded_bytes == 0 => return Err(error),
                // Copy the valid frames first. The next call starts at this frame, and reports the error.
                Err(_) => break,
            };
            decoded_bytes += length;
            batch.progress.spool_read += length as u64;
            frame.at_ms = (self.correct_time)(Timestamp(frame.at_ms)).0;

            let at = Timestamp(frame.at_ms);
            let step = frame.step;
            match frame.kind {
                wire::FrameKind::Stdout(output) => {
                    self.add_output(&mut batch, at, step, Stream::Stdout, output)?
                }
                wire::FrameKind::Stderr(output) => {
                    self.add_output(&mut batch, at, step, Stream::Stderr, output)?
                }
                wire::FrameKind::Mask(line) => {
                    let command = self.filter.as_mut().and_then(|filter| filter.mask_early(&line));
                    batch.commands.extend(command.map(|command| (batch.progress.spool_read, command)));
                    self.check_masking()?;
                }
                wire::FrameKind::OrderStarted { .. } => {
                    self.copy_event(&mut batch, frame, &mut events)?;
                    // Return early, so that the caller can report the step's start before its output is copied.
                    break;
                }
                _ => self.copy_event(&mut batch, frame, &mut events)?,
            }
        }

        let progressed = decoded_bytes > 0;
        if progressed {
            self.record_commands(&mut batch, &mut events)?;
            self.commit(&mut batch)?;
            // A restart resumes at `spool_recorded`, so the spool's disk space before that position can be freed.
            self.spool.free(self.progress.spool_recorded);
        }
        Ok(PumpResult { events, progressed })
    }

    /// Passes output through the filter, and adds to the batch what the filter does not hold back.
    fn add_output(
        &mut self,
        batch: &mut Batch,
        at: Timestamp,
        step: u16,
        stream: Stream,
        bytes: Vec<u8>,
    ) -> Result<(), Error> {
        let piece = Piece { at, step, stream, spool_end: batch.progress.spool_read, bytes };
        let Some(filter) = &mut self.filter else {
            self.encode_group(batch, vec![piece]);
            return Ok(());
        };

        filter.push(piece, &mut batch.commands);
        let groups = filter.take_ready_groups();
        self.check_masking()?;

        for group in groups {
            self.encode_group(batch, group);
        }
        Ok(())
    }

    /// Stores an event in the replay log. All output before it is written first, including what the filter holds
    /// back, because a restarted node resumes after the last stored event.
    fn copy_event(
        &mut self,
        batch: &mut Batch,
        frame: wire::Frame,
        events: &mut Vec<Event>,
    ) -> Result<(), Error> {
        let held_back = self
            .filter
            .as_mut()
            .and_then(|filter| filter.flush(batch.progress.spool_read, &mut batch.commands));
        self.check_masking()?;
        if is_order_end(&frame.kind)
            && let Some(filter) = &mut self.filter
        {
            filter.end_order();
        }

        if let Some(group) = held_back {
            self.encode_group(batch, group);
        }
        self.last_time_and_step = (Timestamp(frame.at_ms), frame.step);
        self.encode_drop_marker(batch);
        self.record_commands(batch, events)?;
        self.commit(batch)?;

        let progress = &mut batch.progress;
        progress.spool_processed = progress.spool_read;
        if !is_file_chunk(&frame.kind) {
            progress.events += 1;
        }
        self.record_events(vec![(progress.spool_processed, Event::InitFrame(frame))], events)?;

        progress.spool_recorded = progress.spool_processed;
        self.progress = *progress;
        Ok(())
    }

    /// Writes the batch's workflow commands to the replay log. Call this before committing the output that
    /// contained them.
    fn record_commands(&mut self, batch: &mut Batch, events: &mut Vec<Event>) -> Result<(), Error> {
        if batch.commands.is_empty() {
            return Ok(());
        }

        let to_entry = |(position, command): PositionedCommand| {
            (position, Event::Command(self.mask_annotation(command)))
        };
        let entries = batch.commands.drain(..).map(to_entry).collect();
        self.record_events(entries, events)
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

    /// Writes events, each with its position in the spool, to the replay log. Then adds them to `events`.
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
        self.record_events(vec![(self.progress.spool_processed, Event::NodeData(bytes))], &mut Vec::new())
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

        let is_output = matches!(
            frame.kind,
            wire::FrameKind::Stdout(_) | wire::FrameKind::Stderr(_) | wire::FrameKind::Mask(_)
        );
        let counts_as_event = !is_output && !is_file_chunk(&frame.kind);
        let max_events = self.limits.events;
        if counts_as_event && progress.events >= max_events {
            return Err(self.spool.bad(format!("more than {max_events} events, the limit")));
        }
        Ok(Some((frame, len)))
    }

    /// Masks one more secret in all later output.
    pub fn add_secret(&mut self, secret: &str) {
        if let Some(filter) = &mut self.filter {
            filter.add_own_mask(secret);
        }
    }

    /// Replaces secrets in a text by `***`.
    #[must_use]
    pub fn masked(&self, words: &str) -> String {
        self.filter.as_ref().map_or_else(|| words.to_owned(), |filter| filter.mask_text(words))
    }

    /// Returns the parts of a host name that are not secrets. Ignores case, because programs change it in host
    /// names.
    #[must_use]
    pub fn split_at_secrets(&self, host: &str) -> Vec<String> {
        self.filter.as_ref().map_or_else(|| vec![host.to_owned()], |filter| filter.split_at_secrets(host))
    }

    /// Appends a message from the node to a step's standard error, subject to the output limit. Then appends
    /// `step_marker`, the frame for a step's start or end, if there is one. Blocking.
    ///
    /// # Errors
    /// [`Error::Io`] if the log cannot be written.
    pub fn write_message(
        &mut self,
        at: Timestamp,
        step: u16,
        words: &str,
        step_marker: Option<Content>,
    ) -> Result<(), Error> {
        let mut batch = Batch::new(self.progress);
        self.last_time_and_step = (at, step);
        self.encode_drop_marker(&mut batch);

        for chunk in self.masked(words).as_bytes().chunks(MAX_FRAME_BYTES) {
            let kept = chunk.len().min(self.remaining_output_bytes(&batch));
            if kept > 0 {
                self.encode_frame(&mut batch, Content::Output(Stream::Stderr, chunk[..kept].to_vec()));
            }
        }

        let added_markers = usize::from(step_marker.is_some());
        if let Some(marker) = step_marker {
            self.encode_frame(&mut batch, marker);
        }

        self.commit(&mut batch)?;
        self.step_markers += added_markers;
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
        let mut batch = Batch::new(self.progress);
        for chunk in bytes.chunks(MAX_FRAME_BYTES / 2) {
            self.add_output(&mut batch, at, step, stream, chunk.to_vec())?;
        }

        let mut events = Vec::new();
        self.record_commands(&mut batch, &mut events)?;
        self.commit(&mut batch)?;
        Ok(events)
    }

    /// Syncs everything copied so far to disk. Blocking.
    ///
    /// # Errors
    /// [`Error::Io`] if the log cannot be written or synced.
    pub fn sync(&mut self) -> Result<(), Error> {
        let mut batch = Batch::new(self.progress);
        self.encode_drop_marker(&mut batch);
        self.commit(&mut batch)?;

        self.log.sync_data().map_err(|source| self.log_error("sync", source))
    }

    /// Moves the batch's frames to the log, and takes over its progress.
    fn commit(&mut self, batch: &mut Batch) -> Result<(), Error> {
        if !batch.frames.is_empty() {
            if let Err(source) = self.log.write_all(&batch.frames) {
                self.remove_partial_frame();
                return Err(self.log_error("write", source));
            }
            self.written.send_modify(|written| written.file_bytes = batch.progress.log_bytes);
            batch.frames.clear();
        }

        self.progress = batch.progress;
        Ok(())
    }

    /// Undoes a failed write, because a partial frame would make everything after it unreadable.
    fn remove_partial_frame(&self) {
        if let Err(error) = self.log.set_len(self.progress.log_bytes) {
            tracing::warn!(path = %self.log_path.display(), %error, "cannot remove a partial frame from a log");
        }
    }

    fn log_error(&self, action: &'static str, source: io::Error) -> Error {
        Error::Io { path: self.log_path.clone(), action, source }
    }
}

/// Returns whether a frame carries part of a file that a step wrote, such as `GITHUB_OUTPUT`. Such frames do not
/// count towards the event limit.
fn is_file_chunk(kind: &wire::FrameKind) -> bool {
    matches!(kind, wire::FrameKind::File { .. })
}

fn is_order_end(kind: &wire::FrameKind) -> bool {
    matches!(kind, wire::FrameKind::OrderOver { .. })
}

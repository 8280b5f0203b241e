//! Opens a log, and finds out from its frames where an earlier process stopped copying.

use std::fs::{File, OpenOptions};
use std::path::{Path, PathBuf};

use domain::Timestamp;
use tokio::sync::watch;

use super::{CopyProgress, GROUP_CONTINUES, SpoolCopier, is_file_chunk, is_order_end};
use crate::logs::disk::fill;
use crate::logs::filter::Filter;
use crate::logs::frame::{Content, Frame, MAX_FRAME_BYTES, Stream};
use crate::logs::replay_log::{Event, ReplayLog};
use crate::logs::spool::Spool;
use crate::logs::{Error, Limits, WriteProgress, newer_release_error};

/// Bytes read from the log at a time when it is reopened. Larger than any frame.
const REPLAY_BYTES: usize = 4 * MAX_FRAME_BYTES;

impl SpoolCopier {
    /// Opens or creates the log, and resumes where an earlier process stopped. Replays all earlier events to
    /// `seen`.
    pub(in crate::logs) fn open(
        log_path: PathBuf,
        replay_log_path: PathBuf,
        spool_path: PathBuf,
        limits: Limits,
        filter: Option<Filter>,
        written: watch::Sender<WriteProgress>,
        seen: &mut dyn FnMut(Event),
    ) -> Result<Self, Error> {
        let opened = OpenOptions::new().read(true).append(true).create(true).open(&log_path);
        let log = opened.map_err(|source| Error::Io { path: log_path.clone(), action: "open", source })?;
        let failed = |source| Error::Io { path: replay_log_path.clone(), action: "open", source };
        let mut progress = CopyProgress::default();
        let mut within = [false; 2];
        let mut step_markers = 0;
        let last = replay(&log, &log_path, &mut progress, &mut |frame| match &frame.content {
            Content::Output(stream, bytes) => {
                within[usize::from(*stream == Stream::Stderr)] = bytes.last().is_some_and(|b| *b != b'\n');
            }
            Content::Dropped(_) => {}
            _ => {
                within = [false; 2];
                step_markers += 1;
            }
        })?;
        written.send_modify(|written| written.file_bytes = progress.log_bytes);
        let (replay_log, events, resume_at) =
            ReplayLog::open(&replay_log_path, progress.spool_processed).map_err(failed)?;
        progress.spool_read = resume_at;
        progress.spool_processed = resume_at;
        progress.spool_recorded = resume_at;
        let mut copier = Self {
            log,
            log_path,
            spool: Spool::new(spool_path),
            limits,
            filter,
            replay_log,
            step_markers,
            written,
            progress,
            last_time_and_step: last,
            correct_time: |at| at,
        };
        if let Some(filter) = &mut copier.filter {
            for (stream, _) in [Stream::Stdout, Stream::Stderr].into_iter().zip(within).filter(|(_, is)| *is)
            {
                filter.resume_mid_line(stream);
            }
        }
        for event in events {
            match &event {
                Event::InitFrame(frame) => {
                    copier.progress.events += usize::from(!is_file_chunk(&frame.kind));
                    copier
                        .filter
                        .iter_mut()
                        .filter(|_| is_order_end(&frame.kind))
                        .for_each(Filter::end_order);
                }
                Event::Command(command) => {
                    copier.filter.iter_mut().for_each(|filter| filter.replay_command(command));
                }
                Event::NodeData(_) => {}
            }
            seen(event);
        }
        copier.check_masking()?;
        Ok(copier)
    }
}

/// Reads an existing log in parts and truncates an incomplete frame or group at its end, which will be copied
/// from the spool again. Returns the time and step of the last frame.
fn replay(
    log: &File,
    path: &Path,
    progress: &mut CopyProgress,
    seen: &mut dyn FnMut(&Frame),
) -> Result<(Timestamp, u16), Error> {
    let failed = |action| move |source| Error::Io { path: path.to_owned(), action, source };
    let mut bytes = vec![0; REPLAY_BYTES];
    let mut last = (Timestamp(0), 0);
    // Frames of a group are passed on only when the group is complete.
    let mut group = Vec::new();
    let mut whole = 0;
    loop {
        let filled = fill(log, &mut bytes, progress.log_bytes).map_err(failed("read"))?;
        let mut used = 0;
        while let Some((frame, len)) = Frame::decode(&bytes[used..filled]) {
            used += len;
            let continues = frame.spool_end & GROUP_CONTINUES != 0;
            group.push(frame);
            if continues {
                continue;
            }
            whole = progress.log_bytes + used as u64;
            for frame in group.drain(..) {
                last = (frame.at, frame.step);
                progress.output_bytes += frame.output_len();
                progress.spool_processed = frame.spool_end & !GROUP_CONTINUES;
                progress.has_drop_marker |= matches!(frame.content, Content::Dropped(_));
                seen(&frame);
            }
        }
        if used == 0 {
            if Frame::is_from_newer_release(&bytes[..filled]) {
                return Err(failed("read")(newer_release_error()));
            }
            break;
        }
        progress.log_bytes += used as u64;
    }
    progress.log_bytes = whole;
    log.set_len(whole).map_err(failed("truncate"))?;
    Ok(last)
}

//! Replays the journal at startup. A torn write at the end is cut off, and the `mark` module then checks
//! whether acknowledged data was lost. Any other corruption is damage, and the log is refused.

use std::io;
use std::path::Path;

use super::frame::{self, FrameScan, OVERHEAD_BYTES, is_zeros};
use super::index::{FramePosition, JournalIndex};
use super::journal::Segment;
use super::record::Record;
use crate::disk::SharedDisk;
use crate::quarantine::REPAIR_HINT;

#[derive(Debug, Default)]
pub(super) struct RecoveredJournal {
    pub contents: JournalIndex,
    pub segments: std::collections::VecDeque<Segment>,
    /// The log position at which the next frame is written.
    pub end: u64,
}

#[derive(Debug, thiserror::Error)]
enum RecoveryError {
    #[error("the log in {dir} is damaged: {file}, byte {offset}: {why}. Nothing was changed. {REPAIR_HINT}")]
    Damaged { dir: String, file: String, offset: u64, why: String },
    #[error(
        "the log in {dir} was written by a development build before 0.1.0 ({file}), which this build does not read; finish \
         with that build, then begin with an empty data directory"
    )]
    OldFormat { dir: String, file: String },
    #[error(
        "the log in {dir} was written by a later release, and this one cannot read all of it ({file}, byte {offset}). Nothing \
         was changed: start that release again, or a later one"
    )]
    Later { dir: String, file: String, offset: u64 },
}

impl From<RecoveryError> for io::Error {
    fn from(refused: RecoveryError) -> Self {
        io::Error::new(io::ErrorKind::InvalidData, refused)
    }
}

/// The place where replay stopped because it found no valid frame.
struct BadFrame {
    segment: usize,
    offset: u64,
    why: String,
    /// True if the corruption cannot be explained by an interrupted write.
    is_damage: bool,
}

/// Reads the journal in `dir` and creates the directory if needed. Blocking.
pub(super) fn recover(disk: &SharedDisk, dir: &Path) -> io::Result<RecoveredJournal> {
    disk.make_dir(dir)?;
    let segments = open_segments(disk, dir)?;
    let mut found = RecoveredJournal {
        end: segments.first().map_or(0, |first| first.start),
        ..RecoveredJournal::default()
    };
    let mut bad = None;
    for (number, segment) in segments.iter().enumerate() {
        let bytes = read_all(segment)?;
        match replay(&mut found, segment, &bytes, number == 0) {
            // This file is complete: the next one begins where it ends.
            (offset, FrameScan::Nothing)
                if segments.get(number + 1).is_some_and(|next| next.start == segment.start + offset) => {}
            // The normal end of the log.
            (offset, FrameScan::Nothing)
                if number + 1 == segments.len() && offset > 0 && is_zeros(&bytes[offset as usize..]) => {}
            (offset, at) => {
                let (why, is_damage) = match at {
                    FrameScan::Later => return Err(newer_format_error(dir, segment, offset)),
                    // The checksum is valid but the record cannot be decoded, so a later release wrote it.
                    FrameScan::Frame { body, .. } if Record::decode(body).is_err() => {
                        return Err(newer_format_error(dir, segment, offset));
                    }
                    FrameScan::Nothing => ("data is missing".to_owned(), false),
                    FrameScan::Torn => ("a frame is incomplete".to_owned(), false),
                    FrameScan::Damaged => ("the checksum does not match".to_owned(), true),
                    FrameScan::Frame { body, .. } => (describe_mismatch(&found.contents, body), true),
                };
                bad = Some(BadFrame { segment: number, offset, why, is_damage });
                break;
            }
        }
    }
    if let Some(bad) = bad {
        check_torn_write(&segments, dir, bad)
            .and_then(|bad| truncate_torn_end(disk, dir, &segments, &bad, &mut found))?;
    } else {
        found.segments = segments.into();
    }
    check_complete(&found.contents).map_err(|missing| {
        let dir = dir.display().to_string();
        RecoveryError::Damaged { dir, file: "all files".to_owned(), offset: 0, why: missing.to_string() }
    })?;
    Ok(found)
}

/// Opens the journal's segment files in order.
fn open_segments(disk: &SharedDisk, dir: &Path) -> io::Result<Vec<Segment>> {
    let mut segments = Vec::new();
    for path in disk.list(dir)? {
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if name.ends_with(".wal") {
            return Err(RecoveryError::OldFormat { dir: dir.display().to_string(), file: name }.into());
        } else if let Some(start) =
            name.strip_suffix(".log").and_then(|start| u64::from_str_radix(start, 16).ok())
        {
            let file = disk.open(&path)?;
            segments.push(Segment { start, path, file });
        }
    }
    Ok(segments)
}

fn read_all(segment: &Segment) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; segment.file.size()? as usize];
    segment.file.read_exact_at(&mut bytes, 0)?;
    Ok(bytes)
}

/// Applies a segment's records to `found`. Returns the offset where replay stopped and the scan result there.
fn replay<'a>(
    found: &mut RecoveredJournal,
    segment: &Segment,
    bytes: &'a [u8],
    first: bool,
) -> (u64, FrameScan<'a>) {
    let mut offset = 0;
    loop {
        let at = frame::scan(&bytes[offset as usize..], segment.start, offset);
        let FrameScan::Frame { body, .. } = &at else { return (offset, at) };
        let position =
            FramePosition { at: segment.start + offset, bytes: (OVERHEAD_BYTES + body.len()) as u32 };
        let applied = match Record::decode(body) {
            Ok(record) => apply_record(&mut found.contents, record, position, first && offset == 0),
            Err(_) => false,
        };
        if !applied {
            return (offset, at);
        }
        offset += u64::from(position.bytes);
        found.end = segment.start + offset;
    }
}

/// Applies a record to the index. Returns false if the record is inconsistent with earlier records.
fn apply_record(contents: &mut JournalIndex, record: Record, position: FramePosition, first: bool) -> bool {
    match record {
        Record::LogSummary(summary) if first => {
            contents.first = summary.last.map_or(0, |last| last.index + 1);
            contents.summary = summary;
        }
        Record::LogSummary(summary) => return summary == contents.summary,
        _ if first => return false,
        Record::Entry(entry) if contents.follows(entry.log_id.index) => contents.push(entry.log_id, position),
        Record::Entry(_) => return false,
        Record::Vote(vote) => contents.summary.vote = Some(vote),
        Record::Committed(id) => contents.summary.committed = Some(id),
        Record::Truncate(last) => contents.truncate_after(last),
        Record::Purge(id) => contents.purge(id),
    }
    true
}

fn newer_format_error(dir: &Path, segment: &Segment, offset: u64) -> io::Error {
    let file = segment.path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    RecoveryError::Later { dir: dir.display().to_string(), file, offset }.into()
}

fn describe_mismatch(contents: &JournalIndex, body: &[u8]) -> String {
    match Record::decode(body) {
        Ok(Record::Entry(entry)) => {
            let last = contents.summary.last.map(|last| last.index);
            format!("entry {} does not follow the previous entry, {last:?}", entry.log_id.index)
        }
        Ok(_) => "a record does not fit those before it".to_owned(),
        Err(error) => error.to_string(),
    }
}

/// Returns `bad` if it can be a torn write that was never synced. Otherwise fails, because the log is
/// damaged.
fn check_torn_write(segments: &[Segment], dir: &Path, bad: BadFrame) -> io::Result<BadFrame> {
    let segment = &segments[bad.segment];
    let mut synced = 0;
    for file in &segments[bad.segment..] {
        let bytes = read_all(file)?;
        let from = if file.start == segment.start { bad.offset } else { 0 };
        synced = synced.max(frame::highest_synced(&bytes[from as usize..], file.start, from));
    }
    // Older files are deleted only after the next file's first frame is synced, so that frame cannot be torn.
    let first = bad.segment == 0 && bad.offset == 0 && segment.start > 0;
    if bad.is_damage || first || synced > segment.start + bad.offset {
        let file = segment.path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let dir = dir.display().to_string();
        let offset = bad.offset;
        let why = bad.why;
        return Err(RecoveryError::Damaged { dir, file, offset, why }.into());
    }
    Ok(bad)
}

/// Cuts off a torn end. Removes the newest file first, so that an interruption leaves no gap.
fn truncate_torn_end(
    disk: &SharedDisk,
    dir: &Path,
    segments: &[Segment],
    bad: &BadFrame,
    found: &mut RecoveredJournal,
) -> io::Result<()> {
    // Remove a file without a valid frame as well, because each file must begin with a summary record.
    let kept = if bad.offset == 0 { bad.segment } else { bad.segment + 1 };
    for segment in segments[kept..].iter().rev() {
        disk.remove(&segment.path)?;
        disk.sync_dir(dir)?;
    }
    if bad.offset > 0 {
        let segment = &segments[bad.segment];
        let length = segment.file.size()?;
        tracing::info!(
            file = %segment.path.display(),
            offset = bad.offset,
            why = bad.why,
            "cutting off an incomplete write at the end of the log"
        );
        segment.file.set_len(bad.offset)?;
        // If this fails, the journal allocates space before each write.
        if let Err(error) = segment.file.reserve(bad.offset..length) {
            tracing::debug!(%error, "failed to reserve space");
        }
        segment.file.sync()?;
    }
    found.segments = segments[..kept].iter().cloned().collect();
    Ok(())
}

#[derive(Debug, thiserror::Error)]
enum MissingEntries {
    #[error("entries {first} to {last} are missing")]
    Between { first: u64, last: u64 },
    #[error("entries up to {last} are missing")]
    UpTo { last: u64 },
}

/// Checks that the files hold every entry between the last purged entry and the end of the log.
fn check_complete(contents: &JournalIndex) -> Result<(), MissingEntries> {
    let summary = &contents.summary;
    let range = contents.range();
    let first = summary.purged.map(|purged| purged.index + 1);
    match (first, summary.last) {
        (Some(first), Some(last)) if last.index + 1 > first && range.start > first => {
            Err(MissingEntries::Between { first, last: range.start - 1 })
        }
        (None, Some(last)) if range.is_empty() => Err(MissingEntries::UpTo { last: last.index }),
        _ => Ok(()),
    }
}

//! Replays the journal at startup. A torn write at the end is cut off, and the `mark` module then checks
//! whether acknowledged data was lost. Any other corruption is damage, and the log is refused.
//!
//! A write is *torn* if a crash let only a part of it reach the disk. The journal's files are *segments*, and
//! each begins with a *summary* record of the log up to that point.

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
    NewerFormat { dir: String, file: String, offset: u64 },
}

impl From<RecoveryError> for io::Error {
    fn from(refused: RecoveryError) -> Self {
        io::Error::new(io::ErrorKind::InvalidData, refused)
    }
}

/// The place where replay stopped because it found no valid frame.
struct BadFrame {
    segment_index: usize,
    /// The byte offset within the segment's file.
    offset: u64,
    why: String,
    /// True if the corruption cannot be explained by an interrupted write.
    is_damage: bool,
}

/// Reads the journal in `dir` and creates the directory if needed. Blocking.
pub(super) fn recover(disk: &SharedDisk, dir: &Path) -> io::Result<RecoveredJournal> {
    disk.make_dir(dir)?;
    let segments = open_segments(disk, dir)?;

    let mut recovered = RecoveredJournal {
        end: segments.first().map_or(0, |first| first.start),
        ..RecoveredJournal::default()
    };

    match replay_all(&mut recovered, &segments, dir)? {
        None => recovered.segments = segments.into(),
        Some(bad) => {
            check_torn_write(&segments, dir, &bad)?;
            truncate_torn_end(disk, dir, &segments, &bad, &mut recovered)?;
        }
    }

    check_complete(&recovered.contents).map_err(|missing| {
        let dir = dir.display().to_string();
        RecoveryError::Damaged { dir, file: "all files".to_owned(), offset: 0, why: missing.to_string() }
    })?;
    Ok(recovered)
}

/// Replays the segments in order. Returns the first bad frame, or None if the log ends cleanly.
fn replay_all(
    recovered: &mut RecoveredJournal,
    segments: &[Segment],
    dir: &Path,
) -> io::Result<Option<BadFrame>> {
    for (segment_index, segment) in segments.iter().enumerate() {
        let bytes = read_all(segment)?;
        let (offset, stopped_at) = replay_segment(recovered, segment, &bytes, segment_index == 0);

        let ends_cleanly = stopped_at == FrameScan::Nothing
            && match segments.get(segment_index + 1) {
                Some(next) => next.start == segment.start + offset,
                // The last file has at least its summary record, and only unused space after its records.
                None => offset > 0 && is_zeros(&bytes[offset as usize..]),
            };
        if ends_cleanly {
            continue;
        }

        let torn = |why: &str| BadFrame { segment_index, offset, why: why.to_owned(), is_damage: false };
        let damaged = |why: &str| BadFrame { is_damage: true, ..torn(why) };
        let bad = match stopped_at {
            FrameScan::NewerFormat => return Err(newer_format_error(dir, segment, offset)),
            // The checksum is valid but the record cannot be decoded, so a later release wrote it.
            FrameScan::Frame { body, .. } if Record::decode(body).is_err() => {
                return Err(newer_format_error(dir, segment, offset));
            }
            FrameScan::Nothing => torn("data is missing"),
            FrameScan::Torn => torn("a frame is incomplete"),
            FrameScan::Damaged => damaged("the checksum does not match"),
            FrameScan::Frame { body, .. } => damaged(&describe_mismatch(&recovered.contents, body)),
        };
        return Ok(Some(bad));
    }

    Ok(None)
}

/// Opens the journal's segment files in order.
fn open_segments(disk: &SharedDisk, dir: &Path) -> io::Result<Vec<Segment>> {
    let mut segments = Vec::new();
    for path in disk.list(dir)? {
        let name = base_name(&path);
        if name.ends_with(".wal") {
            return Err(RecoveryError::OldFormat { dir: dir.display().to_string(), file: name }.into());
        }

        let start = name.strip_suffix(".log").and_then(|hex| u64::from_str_radix(hex, 16).ok());
        if let Some(start) = start {
            let file = disk.open(&path)?;
            segments.push(Segment { start, path, file });
        }
    }
    Ok(segments)
}

fn base_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

fn read_all(segment: &Segment) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; segment.file.size()? as usize];
    segment.file.read_exact_at(&mut bytes, 0)?;
    Ok(bytes)
}

/// Applies a segment's records to `recovered`. Returns the offset where replay stopped and the scan result
/// there.
fn replay_segment<'a>(
    recovered: &mut RecoveredJournal,
    segment: &Segment,
    bytes: &'a [u8],
    is_first_segment: bool,
) -> (u64, FrameScan<'a>) {
    let mut offset = 0;
    loop {
        let scanned = frame::scan(&bytes[offset as usize..], segment.start, offset);
        let FrameScan::Frame { body, .. } = &scanned else { return (offset, scanned) };
        let Ok(record) = Record::decode(body) else { return (offset, scanned) };

        let position =
            FramePosition { at: segment.start + offset, bytes: (OVERHEAD_BYTES + body.len()) as u32 };
        let is_first_record = is_first_segment && offset == 0;
        if !apply_record(&mut recovered.contents, record, position, is_first_record) {
            return (offset, scanned);
        }

        offset += u64::from(position.bytes);
        recovered.end = segment.start + offset;
    }
}

/// Applies a record to the index. Returns false if the record is inconsistent with earlier records.
fn apply_record(
    contents: &mut JournalIndex,
    record: Record,
    position: FramePosition,
    is_first_record: bool,
) -> bool {
    match record {
        // The journal's first record stands for the files that were deleted.
        Record::LogSummary(summary) if is_first_record => {
            contents.first = summary.last.map_or(0, |last| last.index + 1);
            contents.summary = summary;
        }
        // The summary of each later file must match what the replay has reached.
        Record::LogSummary(summary) => return summary == contents.summary,
        _ if is_first_record => return false,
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
    let file = base_name(&segment.path);
    RecoveryError::NewerFormat { dir: dir.display().to_string(), file, offset }.into()
}

/// Says why an intact record does not fit the records before it.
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

/// Succeeds if `bad` can be a torn write that was never synced. Otherwise the log is damaged.
fn check_torn_write(segments: &[Segment], dir: &Path, bad: &BadFrame) -> io::Result<()> {
    let segment = &segments[bad.segment_index];

    // Intact frames after the bad one tell how far the log was once synced.
    let mut synced = 0;
    for later in &segments[bad.segment_index..] {
        let bytes = read_all(later)?;
        let from = if later.start == segment.start { bad.offset } else { 0 };
        synced = synced.max(frame::highest_synced(&bytes[from as usize..], later.start, from));
    }

    let was_synced = synced > segment.start + bad.offset;
    // Older files are deleted only after the next file's first frame is synced, so that frame cannot be torn.
    let follows_deleted_file = bad.segment_index == 0 && bad.offset == 0 && segment.start > 0;
    if bad.is_damage || follows_deleted_file || was_synced {
        let file = base_name(&segment.path);
        let dir = dir.display().to_string();
        return Err(RecoveryError::Damaged { dir, file, offset: bad.offset, why: bad.why.clone() }.into());
    }
    Ok(())
}

/// Cuts off a torn end. Removes the newest file first, so that an interruption leaves no gap.
fn truncate_torn_end(
    disk: &SharedDisk,
    dir: &Path,
    segments: &[Segment],
    bad: &BadFrame,
    recovered: &mut RecoveredJournal,
) -> io::Result<()> {
    // Remove a file without a valid frame as well, because each file must begin with a summary record.
    let kept = if bad.offset == 0 { bad.segment_index } else { bad.segment_index + 1 };
    for segment in segments[kept..].iter().rev() {
        disk.remove(&segment.path)?;
        disk.sync_dir(dir)?;
    }

    if bad.offset > 0 {
        let segment = &segments[bad.segment_index];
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

    recovered.segments = segments[..kept].iter().cloned().collect();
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
    let stored = contents.range();
    let first_needed = summary.purged.map(|purged| purged.index + 1);

    match (first_needed, summary.last) {
        (Some(first), Some(last)) if last.index >= first && stored.start > first => {
            Err(MissingEntries::Between { first, last: stored.start - 1 })
        }
        (None, Some(last)) if stored.is_empty() => Err(MissingEntries::UpTo { last: last.index }),
        _ => Ok(()),
    }
}

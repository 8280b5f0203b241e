//! Reads the journal when it is opened. An incomplete end is cut off; `mark` tells whether it was acknowledged.
//! Any other difference from what was written is damage, and the log is refused.

use std::io;
use std::path::Path;

use super::frame::{self, AROUND, Found, is_zeros};
use super::journal::{Contents, Place, SPARE, Segment};
use super::record::Record;
use crate::disk::SharedDisk;
use crate::quarantine::REPAIR;

#[derive(Debug, Default)]
pub(super) struct Recovered {
    pub contents: Contents,
    pub segments: std::collections::VecDeque<Segment>,
    /// The position of the next frame.
    pub end: u64,
}

#[derive(Debug, thiserror::Error)]
enum Refused {
    #[error("the log in {dir} is damaged: {file}, byte {offset}: {why}. Nothing was changed. {REPAIR}")]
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

impl From<Refused> for io::Error {
    fn from(refused: Refused) -> Self {
        io::Error::new(io::ErrorKind::InvalidData, refused)
    }
}

/// A position without a valid frame.
struct Bad {
    segment: usize,
    offset: u64,
    why: String,
    /// True when an interrupted write cannot have caused this.
    certain: bool,
}

/// Reads the journal in `dir` and creates the directory if needed. Blocking.
pub(super) fn recover(disk: &SharedDisk, dir: &Path) -> io::Result<Recovered> {
    disk.make_dir(dir)?;
    let segments = files(disk, dir)?;
    let mut found =
        Recovered { end: segments.first().map_or(0, |first| first.start), ..Recovered::default() };
    let mut bad = None;
    for (number, segment) in segments.iter().enumerate() {
        let bytes = read_all(segment)?;
        match replay(&mut found, segment, &bytes, number == 0) {
            // This file is complete: the next one begins where it ends.
            (offset, Found::Nothing)
                if segments.get(number + 1).is_some_and(|next| next.start == segment.start + offset) => {}
            // The normal end of the log.
            (offset, Found::Nothing)
                if number + 1 == segments.len() && offset > 0 && is_zeros(&bytes[offset as usize..]) => {}
            (offset, at) => {
                let (why, certain) = match at {
                    Found::Later => return Err(later(dir, segment, offset)),
                    // The checksum is right, so a later release wrote this record.
                    Found::Frame { body, .. } if Record::decode(body).is_err() => {
                        return Err(later(dir, segment, offset));
                    }
                    Found::Nothing => ("data is missing".to_owned(), false),
                    Found::Torn => ("a frame is incomplete".to_owned(), false),
                    Found::Damaged => ("the checksum does not match".to_owned(), true),
                    Found::Frame { body, .. } => (misfit(&found.contents, body), true),
                };
                bad = Some(Bad { segment: number, offset, why, certain });
                break;
            }
        }
    }
    if let Some(bad) = bad {
        judge(&segments, dir, bad).and_then(|bad| cut(disk, dir, &segments, &bad, &mut found))?;
    } else {
        found.segments = segments.into();
    }
    complete(&found.contents).map_err(|why| {
        let dir = dir.display().to_string();
        Refused::Damaged { dir, file: "all files".to_owned(), offset: 0, why }
    })?;
    Ok(found)
}

/// The files of the journal in order. Removes a file that was prepared but never used.
fn files(disk: &SharedDisk, dir: &Path) -> io::Result<Vec<Segment>> {
    let mut segments = Vec::new();
    for path in disk.list(dir)? {
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if name == SPARE {
            disk.remove(&path)?;
        } else if name.ends_with(".wal") {
            return Err(Refused::OldFormat { dir: dir.display().to_string(), file: name }.into());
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

/// Replays the frames of a file. Returns the position where it stopped, and what is there.
fn replay<'a>(found: &mut Recovered, segment: &Segment, bytes: &'a [u8], first: bool) -> (u64, Found<'a>) {
    let mut offset = 0;
    loop {
        let at = frame::look(&bytes[offset as usize..], segment.start, offset);
        let Found::Frame { body, .. } = &at else { return (offset, at) };
        let place = Place { at: segment.start + offset, bytes: (AROUND + body.len()) as u32 };
        let taken = match Record::decode(body) {
            Ok(record) => take(&mut found.contents, record, place, first && offset == 0),
            Err(_) => false,
        };
        if !taken {
            return (offset, at);
        }
        offset += u64::from(place.bytes);
        found.end = segment.start + offset;
    }
}

/// Applies a record. Returns false when it does not fit the records before it.
fn take(contents: &mut Contents, record: Record, place: Place, first: bool) -> bool {
    match record {
        Record::Standing(standing) if first => {
            contents.first = standing.last.map_or(0, |last| last.index + 1);
            contents.standing = standing;
        }
        Record::Standing(standing) => return standing == contents.standing,
        _ if first => return false,
        Record::Entry(entry) if contents.follows(entry.log_id.index) => contents.push(entry.log_id, place),
        Record::Entry(_) => return false,
        Record::Vote(vote) => contents.standing.vote = Some(vote),
        Record::Committed(id) => contents.standing.committed = Some(id),
        Record::Truncate(last) => contents.truncate_after(last),
        Record::Purge(id) => contents.purge(id),
    }
    true
}

fn later(dir: &Path, segment: &Segment, offset: u64) -> io::Error {
    let file = segment.path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    Refused::Later { dir: dir.display().to_string(), file, offset }.into()
}

fn misfit(contents: &Contents, body: &[u8]) -> String {
    match Record::decode(body) {
        Ok(Record::Entry(entry)) => {
            let last = contents.standing.last.map(|last| last.index);
            format!("entry {} does not follow the previous entry, {last:?}", entry.log_id.index)
        }
        Ok(_) => "a record does not fit those before it".to_owned(),
        Err(error) => error.to_string(),
    }
}

/// Returns the bad position if it is a write that was never acknowledged. Anything else is damage.
fn judge(segments: &[Segment], dir: &Path, bad: Bad) -> io::Result<Bad> {
    let segment = &segments[bad.segment];
    let mut synced = 0;
    for later in &segments[bad.segment..] {
        let bytes = read_all(later)?;
        let from = if later.start == segment.start { bad.offset } else { 0 };
        synced = synced.max(frame::highest_synced(&bytes[from as usize..], later.start, from));
    }
    // The first file of a journal is synced before anything else is written to it.
    let first = bad.segment == 0 && bad.offset == 0 && segment.start > 0;
    if bad.certain || first || synced > segment.start + bad.offset {
        let file = segment.path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let (dir, offset, why) = (dir.display().to_string(), bad.offset, bad.why);
        return Err(Refused::Damaged { dir, file, offset, why }.into());
    }
    Ok(bad)
}

/// Cuts off a torn end. Removes the newest file first, so that an interruption leaves no gap.
fn cut(
    disk: &SharedDisk,
    dir: &Path,
    segments: &[Segment],
    bad: &Bad,
    found: &mut Recovered,
) -> io::Result<()> {
    // Remove a file without a valid frame as well, because each file must begin with a standing record.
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
        // A failure only makes later writes slower.
        if let Err(error) = segment.file.reserve(length) {
            tracing::debug!(%error, "failed to reserve space");
        }
        segment.file.sync()?;
    }
    found.segments = segments[..kept].iter().cloned().collect();
    Ok(())
}

/// Checks that no entry is missing.
fn complete(contents: &Contents) -> Result<(), String> {
    let (standing, range) = (&contents.standing, contents.range());
    let first = standing.purged.map(|purged| purged.index + 1);
    match (first, standing.last) {
        (Some(first), Some(last)) if last.index + 1 > first && range.start > first => {
            Err(format!("entries {first} to {} are missing", range.start - 1))
        }
        (None, Some(last)) if range.is_empty() => Err(format!("entries up to {} are missing", last.index)),
        _ => Ok(()),
    }
}

//! The stored format of a segment: statements, and an index of their files. Pure.
//!
//! | part | contents |
//! |---|---|
//! | header | the magic `TRP1`, and the 257 offsets at which the buckets begin and end (4 bytes each, little endian) |
//! | records | for each statement its encoded [`Summary`], then its JSON as a zstd frame |
//! | buckets | for each first byte of a key, the encoded list of [`IndexEntry`] as a zstd frame, or nothing |
//!
//! A search reads the header and one bucket.

use std::io;
use std::ops::Range;

use domain::{AttemptId, Digest, RepoId};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

const MAGIC: &[u8; 4] = b"TRP1";
const BUCKETS: usize = 256;
pub(crate) const HEADER_BYTES: usize = MAGIC.len() + 4 * (BUCKETS + 1);
/// Digests do not compress, so a higher level gains little.
const ZSTD_LEVEL: i32 = 1;

/// What a search shows of a statement, which may have megabytes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    pub repository: String,
    pub run_number: u64,
    pub workflow: String,
    pub job: String,
    pub git_ref: String,
    pub commit: String,
    /// In milliseconds since 1970.
    pub built_at: u64,
    pub is_rebuild: bool,
    pub doubt: Option<String>,
    pub(crate) signature: Vec<u8>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexEntry {
    /// The digest of a file, or the [`artifact_key`].
    pub(crate) key: Digest,
    /// The first file with this digest. Empty for the artifact's key, so that no file can pass for it.
    pub path: String,
    pub attempt: AttemptId,
    pub artifact: String,
    pub repo: Option<RepoId>,
    /// Such a statement replaces the artifact's first one.
    pub is_reproduced: bool,
    /// Where the summary begins, where the statement begins, and where it ends, counted from the end of the header.
    pub(crate) record: [u32; 3],
}

#[must_use]
pub fn artifact_key(attempt: AttemptId, name: &str) -> Digest {
    Sha256::digest(format!("{attempt} {name}")).into()
}

impl IndexEntry {
    pub(crate) fn of_artifact(
        attempt: AttemptId,
        name: &str,
        repo: Option<RepoId>,
        is_reproduced: bool,
    ) -> Self {
        let key = artifact_key(attempt, name);
        let artifact = name.to_owned();
        Self { key, path: String::new(), attempt, artifact, repo, is_reproduced, record: [0; 3] }
    }

    /// Returns where the summary and the compressed statement are in the segment.
    pub(crate) fn ranges(&self) -> [Range<u64>; 2] {
        let [summary, statement, end] = self.record.map(|at| u64::from(at) + HEADER_BYTES as u64);
        [summary..statement, statement..end]
    }
}

fn offset(bytes: usize) -> io::Result<u32> {
    u32::try_from(bytes).map_err(|_| io::Error::other("the statements take more than 4 GiB"))
}

fn unreadable() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the statements were stored by a later release")
}

#[derive(Default)]
pub(crate) struct SegmentWriter {
    records: Vec<u8>,
    entries: Vec<IndexEntry>,
    pub(crate) statements: u64,
}

impl SegmentWriter {
    pub(crate) fn record_bytes(&self) -> usize {
        self.records.len()
    }

    /// `files` are in the order of their paths.
    pub(crate) fn add(
        &mut self,
        mut artifact: IndexEntry,
        mut files: Vec<(Digest, String)>,
        summary: &Summary,
        statement: &[u8],
    ) -> io::Result<()> {
        artifact.record[0] = offset(self.records.len())?;
        self.records.extend(codec::encode(summary)?);
        artifact.record[1] = offset(self.records.len())?;
        self.records.extend(zstd::bulk::compress(statement, ZSTD_LEVEL)?);
        artifact.record[2] = offset(self.records.len())?;
        files.sort_by_key(|(digest, _)| *digest);
        files.dedup_by_key(|(digest, _)| *digest);
        self.entries.extend(files.into_iter().map(|(key, path)| IndexEntry {
            key,
            path,
            ..artifact.clone()
        }));
        self.entries.push(artifact);
        self.statements += 1;
        Ok(())
    }

    pub(crate) fn finish(self) -> io::Result<Vec<u8>> {
        let mut buckets = vec![Vec::new(); BUCKETS];
        self.entries.into_iter().for_each(|entry| buckets[usize::from(entry.key[0])].push(entry));
        assemble(&[&self.records], buckets.into_iter().map(Ok))
    }
}

fn assemble(
    records: &[&[u8]],
    buckets: impl Iterator<Item = io::Result<Vec<IndexEntry>>>,
) -> io::Result<Vec<u8>> {
    let mut header = MAGIC.to_vec();
    let mut bytes = vec![0; HEADER_BYTES];
    records.iter().for_each(|part| bytes.extend_from_slice(part));
    let mut compressor = zstd::bulk::Compressor::new(ZSTD_LEVEL)?;
    for entries in buckets {
        header.extend(offset(bytes.len())?.to_le_bytes());
        let entries = entries?;
        if !entries.is_empty() {
            bytes.extend(compressor.compress(&codec::encode(&entries)?)?);
        }
    }
    header.extend(offset(bytes.len())?.to_le_bytes());
    bytes[..HEADER_BYTES].copy_from_slice(&header);
    Ok(bytes)
}

/// Returns where the entries are whose keys begin with this byte.
pub(crate) fn bucket_range(header: &[u8], first_byte: u8) -> io::Result<Range<usize>> {
    let (offsets, _) = header.strip_prefix(MAGIC).ok_or_else(unreadable)?.as_chunks();
    match offsets.get(usize::from(first_byte)..) {
        Some([start, end, ..]) => Ok(u32::from_le_bytes(*start) as usize..u32::from_le_bytes(*end) as usize),
        _ => Err(unreadable()),
    }
}

pub(crate) fn decode_bucket(stored: &[u8]) -> io::Result<Vec<IndexEntry>> {
    if stored.is_empty() {
        Ok(Vec::new())
    } else {
        Ok(codec::decode(&zstd::decode_all(stored)?, codec::MAX_BYTES)?)
    }
}

/// Returns the keys of all entries.
pub(crate) fn keys(segment: &[u8]) -> io::Result<Vec<Digest>> {
    let mut keys = Vec::new();
    for first_byte in 0..=u8::MAX {
        let entries = decode_bucket(segment.get(bucket_range(segment, first_byte)?).ok_or_else(unreadable)?)?;
        keys.extend(entries.into_iter().map(|entry| entry.key));
    }
    Ok(keys)
}

/// Returns the segment without some statements, and how many are left. Zeros take their place, so that the others keep
/// their offsets. None if it has no such statement.
pub(crate) fn without(
    segment: &[u8],
    is_deleted: impl Fn(&IndexEntry) -> bool,
) -> io::Result<Option<(Vec<u8>, u64)>> {
    let bucket =
        |first_byte| decode_bucket(segment.get(bucket_range(segment, first_byte)?).ok_or_else(unreadable)?);
    let mut records =
        segment.get(HEADER_BYTES..bucket_range(segment, 0)?.start).ok_or_else(unreadable)?.to_vec();
    let mut left = 0;
    let mut has_changed = false;
    for first_byte in 0..=u8::MAX {
        for statement in bucket(first_byte)?.iter().filter(|entry| entry.path.is_empty()) {
            if is_deleted(statement) {
                let [start, _, end] = statement.record;
                records.get_mut(start as usize..end as usize).ok_or_else(unreadable)?.fill(0);
                has_changed = true;
            } else {
                left += 1;
            }
        }
    }
    let others =
        |first_byte| Ok(bucket(first_byte)?.into_iter().filter(|entry| !is_deleted(entry)).collect());
    has_changed.then(|| Ok((assemble(&[&records], (0..=u8::MAX).map(others))?, left))).transpose()
}

/// Joins whole segments. Decodes one bucket of each at a time.
pub(crate) fn merge(segments: &[Vec<u8>]) -> io::Result<Vec<u8>> {
    let records =
        segments.iter().map(|one| one.get(HEADER_BYTES..bucket_range(one, 0)?.start).ok_or_else(unreadable));
    let records = records.collect::<io::Result<Vec<_>>>()?;
    let bucket = |first_byte| {
        let mut all = Vec::new();
        let mut shift = 0;
        for (segment, records) in segments.iter().zip(&records) {
            let entries =
                decode_bucket(segment.get(bucket_range(segment, first_byte)?).ok_or_else(unreadable)?)?;
            all.extend(
                entries.into_iter().map(|one| IndexEntry { record: one.record.map(|at| at + shift), ..one }),
            );
            shift += offset(records.len())?;
        }
        Ok(all)
    };
    assemble(&records, (0..=u8::MAX).map(bucket))
}

//! The storage format of the build cache. A segment is one blob with many objects, so that the replicated
//! state needs only one entry for all of them.
//!
//! A segment contains the objects' bytes, then one record per object, then the record count. A record holds
//! the key, checksum, offset and size. Numbers are 64-bit little-endian. If the count has its highest bit set, each
//! record ends with the object's cost, in 32 bits. Release 0.3 cannot read such a segment.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use domain::Blob;
use sha2::{Digest, Sha256};
use storage::blobs::{Blobs, Source, damaged_blob_error};

use crate::files;

/// Maximum number of objects in a segment. It bounds the memory needed to read the segment's records.
pub(super) const MAX_OBJECTS: usize = 20_000;
const RECORD_BYTES: u64 = 48;
const COST_BYTES: u64 = 4;
const COUNT_BYTES: u64 = 8;
const HAS_COSTS: u64 = 1 << 63;

/// A SHA-256 digest truncated to 16 bytes.
pub(super) type Hash = [u8; 16];

pub(super) fn shorten(digest: domain::Digest) -> Hash {
    std::array::from_fn(|at| digest[at])
}

pub(super) fn object_key(name: &str) -> Hash {
    shorten(Sha256::digest(name).into())
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Object {
    /// The content's checksum, to detect duplicate uploads. All zeros if none was computed.
    pub(super) checksum: Hash,
    pub(super) offset: u64,
    pub(super) size: u64,
    /// How long a job took to make it. 0 if that is unknown.
    pub(super) cost_millis: u32,
}

/// A segment that is still in a temporary file and has not been stored as a blob.
pub(super) struct Draft {
    file: Arc<File>,
    size: u64,
    records: Vec<(Hash, Object)>,
}

impl Draft {
    pub(super) fn new(file: Arc<File>) -> Self {
        Self { file, size: 0, records: Vec::new() }
    }

    /// Makes a draft of a file that holds just this object.
    pub(super) fn of_object(file: Arc<File>, key: Hash, object: Object) -> Self {
        Self { file, size: object.size, records: vec![(key, object)] }
    }

    /// Appends an object and returns its location. A failed write leaves the draft unchanged. Blocking.
    pub(super) fn append(
        &mut self,
        key: Hash,
        checksum: Hash,
        cost_millis: u32,
        content: impl IntoIterator<Item = io::Result<Bytes>>,
    ) -> io::Result<Object> {
        let mut object = Object { checksum, offset: self.size, size: 0, cost_millis };
        for piece in content {
            let piece = piece?;
            self.file.write_all_at(&piece, object.offset + object.size)?;
            object.size += piece.len() as u64;
        }
        self.size += object.size;
        self.records.push((key, object));
        Ok(object)
    }

    pub(super) fn is_full(&self, bytes: u64) -> bool {
        self.size + self.records.len() as u64 * (RECORD_BYTES + COST_BYTES) >= bytes
            || self.records.len() >= MAX_OBJECTS
    }

    /// Writes the objects and their records to a new blob. Blocking.
    pub(super) fn store(&self, blobs: &Blobs) -> io::Result<Blob> {
        let mut put = blobs.begin()?;
        let mut tail = Vec::new();
        files::pieces(&self.file, self.size).try_for_each(|piece| put.write_all(&piece?))?;
        let has_costs = self.records.iter().any(|(_, object)| object.cost_millis > 0);
        for (key, object) in &self.records {
            tail.put_slice(key);
            tail.put_slice(&object.checksum);
            tail.put_u64_le(object.offset);
            tail.put_u64_le(object.size);
            if has_costs {
                tail.put_u32_le(object.cost_millis);
            }
        }
        tail.put_u64_le(self.records.len() as u64 | if has_costs { HAS_COSTS } else { 0 });
        put.write_all(&tail)?;
        put.finish()
    }
}

/// Reads a stored segment's object records, newest first.
pub(super) async fn records(source: &impl Source, blob: Blob) -> io::Result<Vec<(Hash, Object)>> {
    let end = blob.size.saturating_sub(COUNT_BYTES);
    let count = source.read_to_vec(blob, end..blob.size).await?.try_into().ok().map(u64::from_le_bytes);
    let has_costs = count.is_some_and(|count| count & HAS_COSTS != 0);
    let record_bytes = RECORD_BYTES + if has_costs { COST_BYTES } else { 0 };
    let start = count
        .map(|count| count & !HAS_COSTS)
        .filter(|count| *count <= MAX_OBJECTS as u64)
        .and_then(|count| end.checked_sub(count * record_bytes));
    let start = start.ok_or_else(|| damaged_blob_error(blob))?;
    let decode = |mut record: &[u8]| {
        let key = record.get_u128().to_be_bytes();
        let checksum = record.get_u128().to_be_bytes();
        let offset = record.get_u64_le();
        let size = record.get_u64_le();
        let object =
            Object { checksum, offset, size, cost_millis: if has_costs { record.get_u32_le() } else { 0 } };
        if object.offset.saturating_add(object.size) <= start {
            Ok((key, object))
        } else {
            Err(damaged_blob_error(blob))
        }
    };
    source
        .read_to_vec(blob, start..end)
        .await?
        .chunks_exact(record_bytes as usize)
        .rev()
        .map(decode)
        .collect()
}

//! The blob that holds the records of a segment: the magic `TRH1`, then for each group of runs the size of its frame in
//! four bytes, little endian, and that frame. A frame is an encoded [`ArchivedGroup`], compressed by zstd with a checksum.

use std::panic::resume_unwind;
use std::thread;

use cluster_state::RunGroup;
use domain::{Blob, OutputKind};
use serde::{Deserialize, Serialize};

use crate::Error;

const MAGIC: &[u8] = b"TRH1";
const ZSTD_LEVEL: i32 = 3;
/// Fewer frames are not worth a second thread.
const MIN_SHARED_FRAMES: usize = 8;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchivedGroup {
    pub group: RunGroup,
    /// The group's small blobs. No other group refers to their bytes.
    pub bundled: Vec<BundledBlob>,
}

/// A blob within the segment's bundle of its kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BundledBlob {
    pub blob: Blob,
    pub kind: OutputKind,
    pub offset: u64,
}

impl ArchivedGroup {
    pub fn to_frame(&self) -> Result<Vec<u8>, Error> {
        let mut compressor = zstd::bulk::Compressor::new(ZSTD_LEVEL)?;
        compressor.include_checksum(true)?;
        Ok(compressor.compress(&codec::encode(self)?)?)
    }

    pub fn from_frame(frame: &[u8]) -> Result<Self, Error> {
        let size = zstd::zstd_safe::get_frame_content_size(frame).ok().flatten();
        let size = size.filter(|size| *size <= codec::MAX_BYTES as u64).ok_or(Error::UnknownSegment)?;
        Ok(codec::decode(&zstd::bulk::decompress(frame, size as usize)?, codec::MAX_BYTES)?)
    }
}

/// Unpacking takes most of the time of a page with many old runs, so a second thread does half of it.
pub(crate) fn unpack(frames: &[Vec<u8>]) -> Result<Vec<ArchivedGroup>, Error> {
    fn in_order(frames: &[Vec<u8>]) -> Result<Vec<ArchivedGroup>, Error> {
        frames.iter().map(|frame| ArchivedGroup::from_frame(frame)).collect()
    }
    if frames.len() < MIN_SHARED_FRAMES {
        return in_order(frames);
    }
    let (first, second) = frames.split_at(frames.len() / 2);
    thread::scope(|scope| {
        let Ok(other) = thread::Builder::new().spawn_scoped(scope, || in_order(second)) else {
            return in_order(frames);
        };
        let mut all = in_order(first)?;
        all.extend(other.join().unwrap_or_else(|panic| resume_unwind(panic))?);
        Ok(all)
    })
}

#[must_use]
pub fn join(frames: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    for frame in frames {
        bytes.extend((frame.as_ref().len() as u32).to_le_bytes());
        bytes.extend(frame.as_ref());
    }
    bytes
}

pub fn split(segment: &[u8]) -> Result<Vec<&[u8]>, Error> {
    let mut rest = segment.strip_prefix(MAGIC).ok_or(Error::UnknownSegment)?;
    let mut frames = Vec::new();
    while !rest.is_empty() {
        let (size, after) = rest.split_first_chunk().ok_or(Error::UnknownSegment)?;
        let (frame, after) =
            after.split_at_checked(u32::from_le_bytes(*size) as usize).ok_or(Error::UnknownSegment)?;
        frames.push(frame);
        rest = after;
    }
    Ok(frames)
}

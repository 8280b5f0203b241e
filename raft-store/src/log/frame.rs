//! The frame format of the log's files, and the detection of torn and damaged frames.
//!
//! A frame is `[magic u32][length u32][synced u64][crc32 of body u32][crc32 of head u32][body][end u8]`,
//! little endian. A position is a byte offset across all of the log's files. The header checksum includes the
//! frame's position, so a frame is invalid anywhere else.
//!
//! `synced` is the position up to which the log was known to be synced when the frame was written. Invalid
//! data below the highest `synced` was once durable, so it is damage and not a torn write.
//!
//! A write is *torn* if a crash let only a part of it reach the disk. Such a write was never acknowledged.

/// The first bytes of each frame. The last byte is the format version.
const MAGIC: [u8; 4] = *b"TRL1";
pub const HEADER_BYTES: usize = 24;
/// The last byte of a frame. It is not zero, so that a partial write is recognised.
const END: u8 = 0x7e;
pub(super) const OVERHEAD_BYTES: usize = HEADER_BYTES + 1;
/// The smallest unit that a disk writes atomically, in bytes.
const SECTOR: u64 = 512;

/// Appends a frame to `out`, to be stored at log position `at`. `encode` writes the body. Returns the frame's
/// size in bytes. On failure, `out` is left unchanged.
pub fn put<E>(
    out: &mut Vec<u8>,
    at: u64,
    synced: u64,
    encode: impl FnOnce(&mut Vec<u8>) -> Result<(), E>,
) -> Result<u32, E> {
    let start = out.len();
    // The header needs the body's length and checksum, so it is filled in afterwards.
    out.extend_from_slice(&[0; HEADER_BYTES]);
    if let Err(error) = encode(out) {
        out.truncate(start);
        return Err(error);
    }

    let body = &out[start + HEADER_BYTES..];
    let header = FrameHeader { length: body.len() as u32, synced, body_crc: crc32fast::hash(body) };
    out[start..start + HEADER_BYTES].copy_from_slice(&header.encode(at));
    out.push(END);
    Ok((out.len() - start) as u32)
}

struct FrameHeader {
    length: u32,
    synced: u64,
    body_crc: u32,
}

impl FrameHeader {
    fn encode(&self, at: u64) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        bytes[..4].copy_from_slice(&MAGIC);
        bytes[4..8].copy_from_slice(&self.length.to_le_bytes());
        bytes[8..16].copy_from_slice(&self.synced.to_le_bytes());
        bytes[16..20].copy_from_slice(&self.body_crc.to_le_bytes());

        let crc = header_crc(&bytes[..20], at);
        bytes[20..].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Returns None unless `bytes` begins with an intact header that was written for log position `at`.
    fn decode(bytes: &[u8], at: u64) -> Option<Self> {
        let bytes: &[u8; HEADER_BYTES] = bytes.first_chunk()?;
        let crc = u32::from_le_bytes(bytes[20..].try_into().ok()?);
        if bytes[..4] != MAGIC || crc != header_crc(&bytes[..20], at) {
            return None;
        }

        Some(Self {
            length: u32::from_le_bytes(bytes[4..8].try_into().ok()?),
            synced: u64::from_le_bytes(bytes[8..16].try_into().ok()?),
            body_crc: u32::from_le_bytes(bytes[16..20].try_into().ok()?),
        })
    }
}

/// Whether a later version of the format has written this header.
fn is_newer_version(header_bytes: &[u8], at: u64) -> bool {
    let Some(mut bytes) = header_bytes.first_chunk::<HEADER_BYTES>().copied() else { return false };
    let has_newer_magic = bytes[..3] == MAGIC[..3] && (MAGIC[3] + 1..=b'9').contains(&bytes[3]);

    // Damage to the version byte can look like a newer version. So put this version's byte back: if the
    // header's checksum then matches, this version wrote the header.
    bytes[3] = MAGIC[3];
    has_newer_magic && FrameHeader::decode(&bytes, at).is_none()
}

pub fn header_crc(bytes: &[u8], at: u64) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    crc.update(&at.to_le_bytes());
    crc.update(bytes);
    crc.finalize()
}

/// The result of examining one position in a log file.
#[derive(Debug, PartialEq, Eq)]
pub enum FrameScan<'a> {
    Frame {
        /// How far the log was known to be synced when this frame was written.
        synced: u64,
        body: &'a [u8],
    },
    /// The header is all zeros or the file ends. Either the log ends here, or a write never reached the disk.
    Nothing,
    /// A partly written frame: at least one of its sectors never reached the disk.
    Torn,
    /// The frame was written completely, but its bytes have changed since.
    Damaged,
    /// A frame written in a newer format version.
    NewerFormat,
}

/// Classifies the frame at `offset` in a log file. `start` is the log position where the file begins. `bytes`
/// must hold the file's content from `offset` to its end.
pub fn scan(bytes: &[u8], start: u64, offset: u64) -> FrameScan<'_> {
    let (header_bytes, rest) = bytes.split_at(HEADER_BYTES.min(bytes.len()));
    if is_zeros(header_bytes) {
        return FrameScan::Nothing;
    }

    let Some(header) = FrameHeader::decode(header_bytes, start + offset) else {
        if is_newer_version(header_bytes, start + offset) {
            return FrameScan::NewerFormat;
        }
        // A complete frame has a non-zero end byte. So if nothing but zeros follows the header, the write was
        // torn.
        let is_torn = is_zeros(rest) || has_zeroed_sector(header_bytes, offset);
        return if is_torn { FrameScan::Torn } else { FrameScan::Damaged };
    };

    let length = header.length as usize;
    let Some(&end_byte) = rest.get(length) else { return FrameScan::Torn };
    let body = &rest[..length];

    if end_byte == END && crc32fast::hash(body) == header.body_crc {
        FrameScan::Frame { synced: header.synced, body }
    } else if end_byte == 0 || has_zeroed_sector(&bytes[..OVERHEAD_BYTES + length], offset) {
        FrameScan::Torn
    } else {
        FrameScan::Damaged
    }
}

/// Whether all bytes are zero. Compares whole blocks for speed, because preallocated files are mostly zeros.
pub(super) fn is_zeros(bytes: &[u8]) -> bool {
    const BLOCK: [u8; 4096] = [0; 4096];
    bytes.chunks(BLOCK.len()).all(|block| block == &BLOCK[..block.len()])
}

/// Whether one sector of the frame is all zeros. New files are filled with zeros, so such a sector never
/// reached the disk.
fn has_zeroed_sector(frame: &[u8], offset: u64) -> bool {
    // A frame can begin in the middle of a sector.
    let bytes_to_boundary = (SECTOR - offset % SECTOR) as usize;
    let (first_sector, rest) = frame.split_at(bytes_to_boundary.min(frame.len()));
    is_zeros(first_sector) || rest.chunks(SECTOR as usize).any(is_zeros)
}

/// Searches `bytes` for intact frames and returns their highest `synced` position. Recovery uses this on the
/// data after an invalid frame. `bytes` begins at `offset` in the file that starts at log position `start`.
pub fn highest_synced(bytes: &[u8], start: u64, offset: u64) -> u64 {
    let mut highest = 0;
    let mut searched = 0;
    while let Some(distance) = bytes.get(searched..).and_then(find_magic) {
        searched += distance;
        match scan(&bytes[searched..], start, offset + searched as u64) {
            FrameScan::Frame { synced, body } => {
                highest = highest.max(synced);
                searched += OVERHEAD_BYTES + body.len();
            }
            _ => searched += 1,
        }
    }
    highest
}

fn find_magic(bytes: &[u8]) -> Option<usize> {
    bytes.windows(MAGIC.len()).position(|window| window == MAGIC)
}

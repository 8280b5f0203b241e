//! The format of a backup file: named parts one after another, and one checksum over the whole file.
//!
//! `[magic 8][format u32]`, then frames `[kind u8][length u32][body]`, little endian. A part is a frame with
//! its name, followed by frames with its bytes. The last frame is the SHA-256 of everything before it. The
//! file can be written and checked as a stream.

use std::io::{self, Read, Write};
use std::sync::Arc;

use common::error::Cause;
use sha2::{Digest, Sha256};

use super::BackupError;
use crate::disk::DiskFile;

const MAGIC: &[u8; 8] = b"TROUPEBK";
/// The format version that this build writes, and the newest that it can read.
const FORMAT: u32 = 1;
/// The size of the magic and the format version.
const FILE_HEADER_BYTES: u64 = 12;
/// The size of a frame's kind and length.
const FRAME_HEADER_BYTES: usize = 5;
/// The maximum size of a frame's body, in bytes.
const MAX_FRAME_BYTES: usize = 1024 * 1024;
/// Parts whose names have this suffix are short texts, which the reader keeps in memory.
const TEXT_SUFFIX: &str = ".json";
/// The maximum size of a text part, in bytes.
const MAX_TEXT_BYTES: usize = 16 * 1024 * 1024;

const PART_FRAME: u8 = 1;
const DATA_FRAME: u8 = 2;
const END_FRAME: u8 = 3;

/// Writes a backup file. Bytes go to the most recently started part.
#[derive(Debug)]
pub struct Writer<W> {
    out: W,
    checksum: Sha256,
}

impl<W: Write> Writer<W> {
    pub fn new(out: W) -> io::Result<Self> {
        let mut writer = Self { out, checksum: Sha256::new() };
        writer.write_hashed(MAGIC)?;
        writer.write_hashed(&FORMAT.to_le_bytes())?;
        Ok(writer)
    }

    /// Starts a new part, which receives all bytes written until the next part starts.
    pub fn part(&mut self, name: &str) -> io::Result<()> {
        self.write_frame(PART_FRAME, name.as_bytes())
    }

    /// Writes the final checksum frame. Readers reject a file without it as damaged.
    pub fn end(mut self) -> io::Result<()> {
        let checksum = self.checksum.clone().finalize();
        self.write_frame(END_FRAME, &checksum)?;
        self.out.flush()
    }

    fn write_frame(&mut self, kind: u8, body: &[u8]) -> io::Result<()> {
        let mut header = [0; FRAME_HEADER_BYTES];
        header[0] = kind;
        header[1..].copy_from_slice(&(body.len() as u32).to_le_bytes());

        self.write_hashed(&header)?;
        self.write_hashed(body)
    }

    fn write_hashed(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.checksum.update(bytes);
        self.out.write_all(bytes)
    }
}

impl<W: Write> Write for Writer<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = &bytes[..bytes.len().min(MAX_FRAME_BYTES)];
        if !taken.is_empty() {
            self.write_frame(DATA_FRAME, taken)?;
        }
        Ok(taken.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// A named part of a backup, as found by reading the file.
#[derive(Debug, Clone, Default)]
pub struct Part {
    pub name: String,
    /// The size of the part's content in bytes, excluding frame headers.
    pub size: u64,
    /// Where the part's bytes are in the file: one piece for each data frame, in order.
    pieces: Vec<Piece>,
    /// The content of a `.json` part. Empty for other parts.
    pub(super) text: Vec<u8>,
}

/// The position of one data frame's first byte.
#[derive(Debug, Clone, Copy)]
struct Piece {
    part_offset: u64,
    file_offset: u64,
}

impl Part {
    /// Adds the body of a data frame that begins at `file_offset`.
    fn add_piece(&mut self, body: &[u8], file_offset: u64) -> Result<(), BackupError> {
        self.pieces.push(Piece { part_offset: self.size, file_offset });
        self.size += body.len() as u64;

        if self.name.ends_with(TEXT_SUFFIX) {
            self.text.extend_from_slice(body);
        }
        if self.text.len() > MAX_TEXT_BYTES {
            return Err(damaged("a text part is too long"));
        }
        Ok(())
    }
}

/// Reads a whole backup and verifies its checksum. Returns the list of parts and the file size. Only text
/// parts are kept in memory.
pub(super) fn read(input: impl Read) -> Result<(Vec<Part>, u64), BackupError> {
    let mut reader = Reader { input, checksum: Sha256::new() };
    reader.check_file_header()?;

    let mut parts = Vec::<Part>::new();
    let mut offset = FILE_HEADER_BYTES;
    let mut body = Vec::new();
    loop {
        // The checksum in the end frame does not cover that frame itself.
        let checksum_before = reader.checksum.clone();
        let kind = reader.read_frame(&mut body)?;
        let body_offset = offset + FRAME_HEADER_BYTES as u64;
        offset = body_offset + body.len() as u64;

        match (kind, parts.last_mut()) {
            (PART_FRAME, _) => {
                let name =
                    std::str::from_utf8(&body).map_err(|_| damaged("the name of a part is not UTF-8"))?;
                parts.push(Part { name: name.to_owned(), ..Part::default() });
            }
            (DATA_FRAME, Some(part)) => part.add_piece(&body, body_offset)?,
            (END_FRAME, _) if *body == *checksum_before.finalize() => break,
            (END_FRAME, _) => return Err(damaged("its checksum does not match")),
            _ => return Err(damaged("a frame has an unknown kind")),
        }
    }

    match reader.input.read(&mut [0]).map_err(BackupError::Read)? {
        0 => Ok((parts, offset)),
        _ => Err(damaged("there is data after its end")),
    }
}

/// Reads a backup file, and keeps the checksum of all that it has read.
struct Reader<R> {
    input: R,
    checksum: Sha256,
}

impl<R: Read> Reader<R> {
    /// Checks the magic and the format version.
    fn check_file_header(&mut self) -> Result<(), BackupError> {
        let mut header = [0; FILE_HEADER_BYTES as usize];
        match self.read_hashed(&mut header) {
            // The file is shorter than a header.
            Err(BackupError::Damaged { .. }) => return Err(BackupError::NotABackup),
            read => read?,
        }

        let [magic @ .., a, b, c, d] = header;
        if magic != *MAGIC {
            return Err(BackupError::NotABackup);
        }

        match u32::from_le_bytes([a, b, c, d]) {
            0 => Err(BackupError::NotABackup),
            found if found > FORMAT => Err(BackupError::NewerFormat { found, known: FORMAT }),
            _ => Ok(()),
        }
    }

    /// Reads the next frame's body into `body`, and returns the frame's kind.
    fn read_frame(&mut self, body: &mut Vec<u8>) -> Result<u8, BackupError> {
        let mut header = [0; FRAME_HEADER_BYTES];
        self.read_hashed(&mut header)?;

        let [kind, length @ ..] = header;
        let length = u32::from_le_bytes(length) as usize;
        if length > MAX_FRAME_BYTES {
            return Err(damaged("a frame is too long"));
        }

        body.resize(length, 0);
        self.read_hashed(body)?;
        Ok(kind)
    }

    fn read_hashed(&mut self, bytes: &mut [u8]) -> Result<(), BackupError> {
        self.input.read_exact(bytes).map_err(read_error)?;
        self.checksum.update(bytes);
        Ok(())
    }
}

pub(super) fn damaged(why: impl Into<Cause>) -> BackupError {
    BackupError::Damaged { why: why.into() }
}

fn read_error(error: io::Error) -> BackupError {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => damaged("unexpected end of file"),
        _ => BackupError::Read(error),
    }
}

/// Exposes one part of a backup as a read-only file.
#[derive(Debug)]
pub(super) struct PartFile {
    pub backup: Arc<std::fs::File>,
    pub part: Part,
}

impl DiskFile for PartFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.part.size)
    }

    fn read_exact_at(&self, mut bytes: &mut [u8], mut offset: u64) -> io::Result<()> {
        let pieces = &self.part.pieces;
        while !bytes.is_empty() {
            // Find the piece that holds `offset`. It ends where the next piece begins.
            let next_index = pieces.partition_point(|piece| piece.part_offset <= offset);
            let piece = pieces[..next_index].last().ok_or(io::ErrorKind::UnexpectedEof)?;
            let piece_end = pieces.get(next_index).map_or(self.part.size, |next| next.part_offset);

            let count = bytes.len().min(piece_end.saturating_sub(offset) as usize);
            if count == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }

            let (from_this_piece, rest) = bytes.split_at_mut(count);
            let file_offset = piece.file_offset + offset - piece.part_offset;
            std::os::unix::fs::FileExt::read_exact_at(&*self.backup, from_this_piece, file_offset)?;

            bytes = rest;
            offset += count as u64;
        }
        Ok(())
    }

    fn write_all_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn reserve(&self, _: std::ops::Range<u64>) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

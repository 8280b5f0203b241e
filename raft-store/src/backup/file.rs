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
const HEAD_BYTES: u64 = 12;
const FRAME_HEAD: usize = 5;
/// The maximum size of a frame's body, in bytes.
const MAX_FRAME: usize = 1024 * 1024;
/// Parts whose names have this suffix are short texts, which the reader keeps in memory.
const TEXT_SUFFIX: &str = ".json";
/// The maximum size of a text part, in bytes.
const MAX_TEXT: usize = 16 * 1024 * 1024;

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
        writer.put(MAGIC)?;
        writer.put(&FORMAT.to_le_bytes())?;
        Ok(writer)
    }

    /// Starts a new part, which receives all bytes written until the next part starts.
    pub fn part(&mut self, name: &str) -> io::Result<()> {
        self.frame(PART_FRAME, name.as_bytes())
    }

    /// Writes the final checksum frame. Readers reject a file without it as damaged.
    pub fn end(mut self) -> io::Result<()> {
        let checksum = self.checksum.clone().finalize();
        self.frame(END_FRAME, &checksum)?;
        self.out.flush()
    }

    fn frame(&mut self, kind: u8, body: &[u8]) -> io::Result<()> {
        let mut head = [kind; FRAME_HEAD];
        head[1..].copy_from_slice(&(body.len() as u32).to_le_bytes());
        self.put(&head)?;
        self.put(body)
    }

    fn put(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.checksum.update(bytes);
        self.out.write_all(bytes)
    }
}

impl<W: Write> Write for Writer<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = &bytes[..bytes.len().min(MAX_FRAME)];
        if !taken.is_empty() {
            self.frame(DATA_FRAME, taken)?;
        }
        Ok(taken.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

#[derive(Debug, Clone, Default)]
pub struct Part {
    pub name: String,
    /// The size of the part's content in bytes, excluding frame headers.
    pub size: u64,
    /// For each data frame: the offset of its first byte within the part, and within the backup file.
    pieces: Vec<(u64, u64)>,
    /// The content of a `.json` part. Empty for other parts.
    pub(super) text: Vec<u8>,
}

/// Reads a whole backup and verifies its checksum. Returns the list of parts and the file size. Only text
/// parts are kept in memory.
pub(super) fn read(mut input: impl Read) -> Result<(Vec<Part>, u64), BackupError> {
    let mut checksum = Sha256::new();
    let mut at = HEAD_BYTES;
    let mut parts = Vec::<Part>::new();
    let mut take = |bytes: &mut [u8], checksum: &mut Sha256| -> Result<(), BackupError> {
        input.read_exact(bytes).map_err(read_error)?;
        checksum.update(bytes);
        Ok(())
    };
    let mut magic = [0; 8];
    let mut format = [0; 4];
    take(&mut magic, &mut checksum).and_then(|()| take(&mut format, &mut checksum)).map_err(|error| {
        match error {
            BackupError::Damaged { .. } => BackupError::NotABackup,
            error => error,
        }
    })?;
    let format = u32::from_le_bytes(format);
    match (magic == *MAGIC, format) {
        (true, 1..=FORMAT) => {}
        (true, FORMAT..) => return Err(BackupError::NewerFormat { found: format, known: FORMAT }),
        _ => return Err(BackupError::NotABackup),
    }
    let mut body = Vec::new();
    loop {
        let before = checksum.clone();
        let mut head = [0; FRAME_HEAD];
        take(&mut head, &mut checksum)?;
        let length = u32::from_le_bytes([head[1], head[2], head[3], head[4]]) as usize;
        if length > MAX_FRAME {
            return Err(damaged("a frame is too long"));
        }
        body.resize(length, 0);
        take(&mut body, &mut checksum)?;
        at += FRAME_HEAD as u64;
        match (head[0], parts.last_mut()) {
            (PART_FRAME, _) => {
                let name =
                    std::str::from_utf8(&body).map_err(|_| damaged("the name of a part is not UTF-8"))?;
                parts.push(Part { name: name.to_owned(), ..Part::default() });
            }
            (DATA_FRAME, Some(part)) => {
                part.pieces.push((part.size, at));
                part.size += length as u64;
                if part.name.ends_with(TEXT_SUFFIX) {
                    part.text.extend_from_slice(&body);
                }
                if part.text.len() > MAX_TEXT {
                    return Err(damaged("a text part is too long"));
                }
            }
            (END_FRAME, _) if *body == *before.finalize() => break,
            (END_FRAME, _) => return Err(damaged("its checksum does not match")),
            _ => return Err(damaged("a frame has an unknown kind")),
        }
        at += length as u64;
    }
    match input.read(&mut [0]).map_err(BackupError::Read)? {
        0 => Ok((parts, at + 32)),
        _ => Err(damaged("there is data after its end")),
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
        while !bytes.is_empty() {
            let next = self.part.pieces.partition_point(|(first, _)| *first <= offset);
            let end = self.part.pieces.get(next).map_or(self.part.size, |(first, _)| *first);
            let (first, file_offset) = self.part.pieces[..next].last().ok_or(io::ErrorKind::UnexpectedEof)?;
            let count = bytes.len().min(end.saturating_sub(offset) as usize);
            if count == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            let (now, rest) = bytes.split_at_mut(count);
            std::os::unix::fs::FileExt::read_exact_at(&*self.backup, now, file_offset + offset - first)?;
            (bytes, offset) = (rest, offset + count as u64);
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

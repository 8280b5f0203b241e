//! The stored format of an artifact. Pure.
//!
//! The data blob holds the contents of all files in path order, split into blocks. Each block is a zstd
//! frame, or is stored uncompressed if compression does not make it smaller.
//!
//! The manifest holds the magic `TRA1`, the index length, the index, and pages of file entries. The index and
//! each page are separate zstd frames, so looking up a file reads only one page. Numbers are little endian. A
//! path is stored as a 2-byte length followed by UTF-8.
//!
//! - Index: the number of blocks (4) and the length of each (4); for each page its length (4) and first path.
//! - Page: for each file its path, size (8), position (8), mode (4), CRC-32 (4) and SHA-256.

use std::io;
use std::ops::Range;

use bytes::{Buf, BufMut};
use domain::Digest;

const MAGIC: &[u8; 4] = b"TRA1";
const HEADER_BYTES: u64 = 8;
/// Size of a block before compression.
pub(super) const BLOCK_BYTES: u64 = 1 << 20;
const PAGE_FILES: usize = 1000;
/// Digests do not compress, so a higher level gains little.
const ZSTD_LEVEL: i32 = 1;

/// The metadata of one file in an artifact.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub path: String,
    pub size: u64,
    /// Permissions, at most 0o777.
    pub mode: u32,
    pub digest: Digest,
    /// The file's CRC-32. Stored because a zip needs it in the header before the file's contents.
    pub(super) crc: u32,
    /// The file's offset in the uncompressed data.
    pub(super) position: u64,
}

#[derive(Debug)]
pub(super) struct Index {
    /// The offset of each block in the data blob, followed by the end of the last block.
    pub(super) blocks: Vec<u64>,
    /// Each page's first path, and the page's byte range in the manifest.
    pub(super) pages: Vec<(String, Range<u64>)>,
}

pub(super) fn malformed() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the artifact does not match its manifest")
}

/// Builds a manifest, compressing each page of file entries as soon as it is full.
#[derive(Default)]
pub(super) struct Encoder {
    pub(super) files: usize,
    page: Vec<u8>,
    /// Each full page's first path and compressed bytes.
    pages: Vec<(String, Box<[u8]>)>,
}

impl Encoder {
    pub(super) fn add(&mut self, file: &Entry) -> io::Result<()> {
        put_path(&mut self.page, &file.path);
        self.page.put_u64_le(file.size);
        self.page.put_u64_le(file.position);
        self.page.put_u32_le(file.mode);
        self.page.put_u32_le(file.crc);
        self.page.put_slice(&file.digest);
        self.files += 1;
        if self.files.is_multiple_of(PAGE_FILES) { self.end_page() } else { Ok(()) }
    }

    fn end_page(&mut self) -> io::Result<()> {
        if !self.page.is_empty() {
            self.pages
                .push((get_path(&mut &self.page[..])?, zstd::bulk::compress(&self.page, ZSTD_LEVEL)?.into()));
            self.page.clear();
        }
        Ok(())
    }

    /// Writes the manifest to `to`. `blocks` holds the stored length of each data block.
    pub(super) fn finish(mut self, blocks: &[u32], to: &mut impl io::Write) -> io::Result<()> {
        self.end_page()?;
        let mut index = Vec::new();
        index.put_u32_le(blocks.len() as u32);
        blocks.iter().for_each(|length| index.put_u32_le(*length));
        for (first, page) in &self.pages {
            index.put_u32_le(page.len() as u32);
            put_path(&mut index, first);
        }
        let index = zstd::bulk::compress(&index, ZSTD_LEVEL)?;
        to.write_all(&[&MAGIC[..], &(index.len() as u32).to_le_bytes(), &index].concat())?;
        self.pages.iter().try_for_each(|(_, page)| to.write_all(page))
    }
}

impl Index {
    /// Parses the header at the start of a manifest and returns the byte range of the index.
    pub(super) fn byte_range(start: &[u8]) -> io::Result<Range<u64>> {
        let unknown = || io::Error::other("the artifact was stored by a later release");
        let length = start.strip_prefix(MAGIC).ok_or_else(unknown)?.try_get_u32_le()?;
        Ok(HEADER_BYTES..HEADER_BYTES + u64::from(length))
    }

    pub(super) fn decode(stored: &[u8]) -> io::Result<Self> {
        let mut bytes = &zstd::decode_all(stored)?[..];
        let mut blocks = vec![0];
        let mut end = 0;
        for _ in 0..bytes.try_get_u32_le()? {
            end += u64::from(bytes.try_get_u32_le()?);
            blocks.push(end);
        }
        let mut pages = Vec::new();
        let mut start = HEADER_BYTES + stored.len() as u64;
        while !bytes.is_empty() {
            let end = start + u64::from(bytes.try_get_u32_le()?);
            pages.push((get_path(&mut bytes)?, start..end));
            start = end;
        }
        Ok(Self { blocks, pages })
    }
}

pub(super) fn decode_page(stored: &[u8]) -> io::Result<Vec<Entry>> {
    let mut bytes = &zstd::decode_all(stored)?[..];
    let mut files = Vec::new();
    while !bytes.is_empty() {
        let mut file = Entry {
            path: get_path(&mut bytes)?,
            size: bytes.try_get_u64_le()?,
            position: bytes.try_get_u64_le()?,
            mode: bytes.try_get_u32_le()? & 0o777,
            crc: bytes.try_get_u32_le()?,
            digest: [0; 32],
        };
        bytes.try_copy_to_slice(&mut file.digest)?;
        files.push(file);
    }
    Ok(files)
}

fn put_path(to: &mut Vec<u8>, path: &str) {
    to.put_u16_le(path.len() as u16);
    to.put_slice(path.as_bytes());
}

fn get_path(from: &mut &[u8]) -> io::Result<String> {
    let length = usize::from(from.try_get_u16_le()?);
    let path = from.split_off(..length).ok_or_else(malformed)?;
    String::from_utf8(path.to_vec()).map_err(|_| malformed())
}

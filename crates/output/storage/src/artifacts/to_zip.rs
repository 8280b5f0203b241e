//! Streams an artifact as a zip.
//!
//! Files are stored uncompressed, so each file's size and checksum must precede its contents. Otherwise a
//! streaming reader would have to search for the file's end. The `zip` crate writes these fields up front
//! only if it can seek, and it keeps the whole central directory in memory.

use std::io;
use std::sync::Arc;

use artifact_formats::StreamSplitter;
use artifact_formats::zip::{FILE, ZIP64_MARKER};
use bytes::{BufMut, BytesMut};
use domain::Pack;
use futures::{StreamExt, TryFutureExt, TryStreamExt};

use super::{Contents, Entry, Reader};
use crate::blobs::{ByteStream, Source};

const DIRECTORY_ENTRY: &[u8; 4] = b"PK\x01\x02";
const END: &[u8; 4] = b"PK\x05\x06";
const END_64: &[u8; 4] = b"PK\x06\x06";
const LOCATOR_64: &[u8; 4] = b"PK\x06\x07";
const VERSION: u16 = 20;
const VERSION_64: u16 = 45;
const MADE_ON_UNIX: u16 = (3 << 8) | VERSION_64;
const UTF8_NAMES: u16 = 1 << 11;
const REGULAR_FILE: u32 = 0o100_000;
/// The date of every file, because artifacts store no timestamps. 1980-02-01 is a valid zip date in every
/// time zone.
const DATE: u16 = (2 << 5) | 1;
/// Headers and small files are sent in pieces of about this size.
const PIECE_BYTES: usize = 64 * 1024;

/// Streams an artifact as a zip. The same files always produce the same bytes.
#[must_use]
pub fn stream_zip(source: Arc<dyn Source>, pack: Pack) -> ByteStream {
    Reader::open(source, Contents::Packed(pack)).and_then(Reader::zip).try_flatten_stream().boxed()
}

impl Reader {
    /// Like [`stream_zip`], but fails before the stream starts if the data cannot be reached.
    pub async fn zip(self) -> io::Result<ByteStream> {
        let reader = self.with_crcs().await?;
        let mut data = StreamSplitter::new(reader.read_all().await?);
        Ok(Box::pin(async_stream::try_stream! {
            let mut out = BytesMut::new();
            let mut files = reader.files("");
            while let Some(file) = files.try_next().await? {
                out.put_slice(&file_header(&file));
                let mut left = file.size;
                while left > 0 {
                    let piece = data.read_up_to(left).await?;
                    left -= piece.len() as u64;
                    if out.len() + piece.len() < PIECE_BYTES {
                        out.put_slice(&piece);
                        continue;
                    }
                    if !out.is_empty() {
                        yield out.split().freeze();
                    }
                    yield piece;
                }
                if out.len() >= PIECE_BYTES {
                    yield out.split().freeze();
                }
            }
            let mut directory = Directory::default();
            let mut files = reader.files("");
            while let Some(file) = files.try_next().await? {
                directory.put_entry(&mut out, &file);
                if out.len() >= PIECE_BYTES {
                    yield out.split().freeze();
                }
            }
            directory.put_end(&mut out);
            yield out.freeze();
        }))
    }
}

fn file_header(file: &Entry) -> Vec<u8> {
    let mut out = FILE.to_vec();
    let extra = zip64_field(&[file.size, file.size]);
    put_common_fields(&mut out, file, &extra);
    out.put_slice(file.path.as_bytes());
    out.put_slice(&extra);
    out
}

/// Encodes `values` as a zip64 extra field. Returns no bytes if they all fit into 32-bit fields.
fn zip64_field(values: &[u64]) -> Vec<u8> {
    let mut field = Vec::new();
    if values.iter().any(|value| *value >= ZIP64_MARKER) {
        field.put_u16_le(1);
        field.put_u16_le(size_of_val(values) as u16);
        values.iter().for_each(|value| field.put_u64_le(*value));
    }
    field
}

/// Writes the fields that a file's local header shares with its central directory entry.
fn put_common_fields(out: &mut impl BufMut, file: &Entry, extra: &[u8]) {
    let (version, size) = if extra.is_empty() { (VERSION, file.size) } else { (VERSION_64, ZIP64_MARKER) };
    out.put_u16_le(version);
    out.put_u16_le(UTF8_NAMES);
    // Compression method 0 (stored) and modification time 00:00.
    out.put_bytes(0, 4);
    out.put_u16_le(DATE);
    out.put_u32_le(file.crc);
    out.put_u32_le(size as u32);
    out.put_u32_le(size as u32);
    out.put_u16_le(file.path.len() as u16);
    out.put_u16_le(extra.len() as u16);
}

#[derive(Default)]
struct Directory {
    entries: u64,
    bytes: u64,
    /// Where the next file starts. After the last file, that is where the directory starts.
    offset: u64,
}

impl Directory {
    fn put_entry(&mut self, out: &mut BytesMut, file: &Entry) {
        let before = out.len();
        let extra = zip64_field(&[file.size, file.size, self.offset]);
        out.put_slice(DIRECTORY_ENTRY);
        out.put_u16_le(MADE_ON_UNIX);
        put_common_fields(out, file, &extra);
        // Comment length, disk number and internal attributes are all zero.
        out.put_bytes(0, 6);
        out.put_u32_le((REGULAR_FILE | file.mode) << 16);
        out.put_u32_le(if extra.is_empty() { self.offset } else { ZIP64_MARKER } as u32);
        out.put_slice(file.path.as_bytes());
        out.put_slice(&extra);
        self.entries += 1;
        self.bytes += (out.len() - before) as u64;
        self.offset += file_header(file).len() as u64 + file.size;
    }

    /// Writes the records that end the central directory. The zero fields are disk numbers and the comment
    /// length.
    fn put_end(self, out: &mut BytesMut) {
        let Self { entries, bytes, offset } = self;
        let few = u16::try_from(entries).unwrap_or(u16::MAX);
        if few == u16::MAX || offset + bytes >= ZIP64_MARKER {
            out.put_slice(END_64);
            // The length of the rest of this record.
            out.put_u64_le(44);
            out.put_u16_le(MADE_ON_UNIX);
            out.put_u16_le(VERSION_64);
            [0, entries, entries, bytes, offset].into_iter().for_each(|value| out.put_u64_le(value));
            out.put_slice(LOCATOR_64);
            out.put_u32_le(0);
            out.put_u64_le(offset + bytes);
            out.put_u32_le(1);
        }
        out.put_slice(END);
        [0, 0, few, few].into_iter().for_each(|value| out.put_u16_le(value));
        out.put_u32_le(bytes.min(ZIP64_MARKER) as u32);
        out.put_u32_le(offset.min(ZIP64_MARKER) as u32);
        out.put_u16_le(0);
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Seek, Write};

    use artifact_formats::zip::read_zip_entry_header;

    use super::*;

    #[tokio::test]
    async fn sizes_and_offsets_over_4_gib_are_readable() -> io::Result<()> {
        let mut zip = tempfile::tempfile()?;
        let mut directory = Directory::default();
        let mut end = BytesMut::new();
        let files = [("a", 5 << 30), ("b", ZIP64_MARKER), ("c", 0)];
        for (path, size) in files {
            let file =
                Entry { path: path.to_owned(), size, mode: 0o644, digest: [0; 32], crc: 0, position: 0 };
            zip.write_all(&file_header(&file))?;
            zip.seek_relative(size as i64)?;
            directory.put_entry(&mut end, &file);
            let mut header =
                StreamSplitter::new(futures::stream::iter([Ok(file_header(&file).into())]).boxed());
            assert_eq!(read_zip_entry_header(&mut header).await?, Some((file.path, size)));
        }
        directory.put_end(&mut end);
        zip.write_all(&end)?;
        let mut zip = zip::ZipArchive::new(zip)?;
        zip.validate_header_consistency()?;
        for (path, size) in files {
            assert_eq!(zip.by_name(path)?.size(), size);
        }
        Ok(())
    }
}

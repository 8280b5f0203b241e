//! Reads the zip of an artifact while it arrives. Nodes store its files uncompressed, each after its size.

use std::io;

use bytes::Buf as _;

use crate::StreamSplitter;

pub const FILE: &[u8; 4] = b"PK\x03\x04";
const FILE_HEADER_BYTES: u64 = 30;
/// Written to a 4-byte size or offset field when the real value is in the zip64 extra field.
pub const ZIP64_MARKER: u64 = u32::MAX as u64;

/// Reads the next file header of a zip from a node, and returns the path and size. The file's
/// contents follow in the stream. Returns None after the last file.
pub async fn read_zip_entry_header(zip: &mut StreamSplitter) -> io::Result<Option<(String, u64)>> {
    let header = zip.read_exact(FILE_HEADER_BYTES).await?;
    if !header.starts_with(FILE) {
        return Ok(None);
    }
    let mut lengths = &header[22..];
    let size = u64::from(lengths.get_u32_le());
    let path = zip.read_exact(lengths.get_u16_le().into()).await?;
    let extra = zip.read_exact(lengths.get_u16_le().into()).await?;
    let size = if size == ZIP64_MARKER { extra.get(4..).unwrap_or_default().try_get_u64_le()? } else { size };
    Ok(Some((String::from_utf8_lossy(&path).into_owned(), size)))
}

//! Lists and reads the files of an artifact. Holds one page of its manifest and a few blocks at a time.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use artifact_formats::StreamSplitter;
use bytes::Bytes;
use domain::{Artifact, Blob, Pack};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};

use super::manifest::{BLOCK_BYTES, Entry, Index, decode_page, malformed};
use crate::blobs::{self, ByteStream, Source};
use traced::blocking;

/// Maximum number of chunks that are decompressed ahead of the reader.
const READ_AHEAD_PIECES: usize = 3;
/// The mode of files that were stored without one.
const DEFAULT_MODE: u32 = 0o644;

/// How the files of an artifact are stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Contents {
    Packed(Pack),
    /// Each file is a separate blob, listed in the attempt's record.
    Loose(Vec<Artifact>),
}

impl Contents {
    /// Returns the number of files and their total uncompressed size.
    #[must_use]
    pub fn totals(&self) -> (u64, u64) {
        match self {
            Self::Packed(pack) => (pack.files, pack.bytes),
            Self::Loose(files) => (files.len() as u64, files.iter().map(|file| file.size).sum()),
        }
    }
}

#[derive(Clone)]
pub struct Reader {
    source: Arc<dyn Source>,
    form: Arc<StoredLayout>,
}

enum StoredLayout {
    Packed(Manifest, Index),
    Loose(Vec<Entry>),
}

struct Manifest {
    pack: Pack,
    /// The start of the manifest, kept in memory. For most artifacts this is the whole manifest.
    start: Bytes,
}

impl Manifest {
    async fn read(&self, source: &dyn Source, range: Range<u64>) -> io::Result<Bytes> {
        if range.end <= self.start.len() as u64 {
            return Ok(self.start.slice(range.start as usize..range.end as usize));
        }
        Ok(source.read_to_vec(self.pack.manifest, range).await?.into())
    }
}

impl Reader {
    pub async fn open(source: Arc<dyn Source>, contents: Contents) -> io::Result<Self> {
        let form = match contents {
            Contents::Packed(pack) => {
                let start = source.read_to_vec(pack.manifest, 0..blobs::BLOCK_BYTES).await?.into();
                let manifest = Manifest { pack, start };
                let index = manifest.read(&*source, Index::byte_range(&manifest.start)?).await?;
                StoredLayout::Packed(manifest, Index::decode(&index)?)
            }
            Contents::Loose(files) => {
                let entry = |Artifact { path, size, digest, .. }| Entry {
                    path,
                    size,
                    mode: DEFAULT_MODE,
                    digest,
                    crc: 0,
                    position: 0,
                };
                StoredLayout::Loose(files.into_iter().map(entry).collect())
            }
        };
        Ok(Self { source, form: Arc::new(form) })
    }

    /// Streams the file entries, starting at the path `from`. An empty `from` lists all files.
    #[must_use]
    pub fn files(&self, from: &str) -> BoxStream<'static, io::Result<Entry>> {
        let Self { source, form } = self.clone();
        let from = from.to_owned();
        Box::pin(async_stream::try_stream! {
            match &*form {
                StoredLayout::Loose(files) => {
                    for file in files.iter().skip_while(|file| !from.is_empty() && file.path != from) {
                        yield file.clone();
                    }
                }
                StoredLayout::Packed(manifest, index) => {
                    let first = index.pages.partition_point(|(path, _)| *path <= from).saturating_sub(1);
                    for (_, place) in &index.pages[first..] {
                        let page = manifest.read(&*source, place.clone()).await?;
                        for file in decode_page(&page)?.into_iter().filter(|file| file.path >= from) {
                            yield file;
                        }
                    }
                }
            }
        })
    }

    pub async fn find(&self, path: &str) -> io::Result<Option<Entry>> {
        Ok(self.files(path).try_next().await?.filter(|file| file.path == path))
    }

    /// Streams a byte range of a file. The range is clamped to the file's size.
    pub async fn read(&self, file: &Entry, range: Range<u64>) -> io::Result<ByteStream> {
        let at = |offset: u64| file.position + offset.min(file.size);
        match &*self.form {
            StoredLayout::Loose(_) => {
                self.source.read(Blob { digest: file.digest, size: file.size }, range).await
            }
            StoredLayout::Packed(manifest, index) => {
                self.data(manifest.pack, index, at(range.start)..at(range.end)).await
            }
        }
    }

    /// Streams the concatenated contents of all files, in the order of [`Self::files`].
    pub(super) async fn read_all(&self) -> io::Result<ByteStream> {
        if let StoredLayout::Packed(Manifest { pack, .. }, index) = &*self.form {
            return self.data(*pack, index, 0..pack.bytes).await;
        }
        let reader = self.clone();
        let each = self.files("").and_then(move |file| {
            let reader = reader.clone();
            async move { reader.read(&file, 0..file.size).await }
        });
        Ok(each.try_flatten().boxed())
    }

    /// Computes the CRC-32 of files that were stored without one.
    pub(super) async fn with_crcs(self) -> io::Result<Self> {
        let StoredLayout::Loose(files) = &*self.form else { return Ok(self) };
        let mut files = files.clone();
        for file in &mut files {
            let mut pieces = self.read(file, 0..file.size).await?;
            let mut crc = crc32fast::Hasher::new();
            while let Some(piece) = pieces.try_next().await? {
                crc.update(&piece);
            }
            file.crc = crc.finalize();
        }
        Ok(Self { form: Arc::new(StoredLayout::Loose(files)), ..self })
    }

    /// Streams a byte range of the artifact's uncompressed data.
    async fn data(&self, pack: Pack, index: &Index, wanted: Range<u64>) -> io::Result<ByteStream> {
        if wanted.is_empty() {
            return Ok(stream::empty().boxed());
        }
        let first = wanted.start / BLOCK_BYTES;
        let end = wanted.end.div_ceil(BLOCK_BYTES);
        let bounds = index.blocks.get(first as usize..=end as usize).ok_or_else(malformed)?.to_vec();
        let mut stored =
            StreamSplitter::new(self.source.read(pack.data, bounds[0]..bounds[bounds.len() - 1]).await?);
        let pieces: BoxStream<'static, io::Result<Piece>> = Box::pin(async_stream::try_stream! {
            for (block, bounds) in (first..).zip(bounds.windows(2)) {
                let mut start = block * BLOCK_BYTES;
                let end = pack.bytes.min((block + 1) * BLOCK_BYTES);
                let length = bounds[1] - bounds[0];
                if start + length < end {
                    yield Piece { stored: stored.read_exact(length).await?, start, size: (end - start) as usize };
                    continue;
                }
                while start < end {
                    let piece = stored.read_up_to(end - start).await?;
                    let size = piece.len();
                    yield Piece { stored: piece, start, size };
                    start += size as u64;
                }
            }
        });
        let parts = pieces
            .map_ok(move |piece| piece.decompress_range(wanted.clone()))
            .try_buffered(READ_AHEAD_PIECES);
        Ok(parts.try_filter(|part| std::future::ready(!part.is_empty())).boxed())
    }
}

/// A whole compressed block, or a part of an uncompressed block.
struct Piece {
    stored: Bytes,
    /// The piece's offset in the uncompressed data. `size` is its uncompressed length.
    start: u64,
    size: usize,
}

impl Piece {
    async fn decompress_range(self, wanted: Range<u64>) -> io::Result<Bytes> {
        let Self { stored, start, size } = self;
        let bytes = match stored.len() == size {
            true => stored,
            false => blocking(move || zstd::bulk::decompress(&stored, size)).await?.into(),
        };
        if bytes.len() != size {
            return Err(malformed());
        }
        Ok(crate::blobs::slice_to_range(&bytes, start, &wanted))
    }
}

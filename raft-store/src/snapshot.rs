//! The format of snapshot files: a stream of records, each with a checksum, and one checksum over the whole
//! file.
//!
//! `[magic 8][header record][records ...][end record]`. A record is `[length u32][crc32 of body u32][body]`,
//! little endian. The end record holds the number of records and the crc32 of everything before it.

use std::io::{self, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cluster_state::ClusterState;
use domain::SinceFormat;
use openraft::alias::SnapshotMetaOf;
use serde::{Deserialize, Serialize};

use crate::disk::atomic_file::Cursor;
use crate::disk::{Disk, DiskFile};
use crate::quarantine::REPAIR_HINT;
use crate::types::TypeConfig;

/// The first bytes of the file. The last byte is the format version.
const MAGIC: &[u8; 8] = b"TROUPES1";
const MAX_RECORD_BYTES: usize = codec::MAX_BYTES;
/// The size of a record's length and checksum.
const RECORD_PREFIX_BYTES: usize = 8;
const BUFFER_BYTES: usize = 1024 * 1024;
/// How much of the file is read to get the metadata. The magic and the header record must fit.
const HEAD_BYTES: u64 = 1024 * 1024;

/// An open snapshot file. It stays readable even after a newer snapshot replaces it on disk.
#[derive(Clone)]
pub struct SnapshotFile {
    /// The path at which the file was opened. It may have been renamed or replaced since.
    pub path: PathBuf,
    pub file: Arc<dyn DiskFile>,
    /// Caches the decoded content after the first full read.
    content: Option<Arc<Content>>,
}

/// A snapshot's decoded metadata and state, with all checksums verified.
pub struct Content {
    pub meta: SnapshotMetaOf<TypeConfig>,
    pub state: ClusterState,
}

// Omits the content, which is large and may hold secrets.
impl std::fmt::Debug for SnapshotFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SnapshotFile")
            .field("path", &self.path)
            .field("checked", &self.content.is_some())
            .finish_non_exhaustive()
    }
}

impl SnapshotFile {
    #[doc(hidden)]
    pub fn open(disk: &dyn Disk, path: &Path) -> Result<Self, SnapshotError> {
        let file = disk.open(path).map_err(|source| SnapshotError::Io {
            action: "open",
            path: path.to_owned(),
            source,
        })?;
        Ok(Self { path: path.to_owned(), file, content: None })
    }

    /// Returns the decoded content. The first call reads and verifies the whole file, which blocks. Later
    /// calls, and clones made afterwards, reuse the result.
    #[doc(hidden)]
    pub fn content(&mut self) -> Result<Arc<Content>, SnapshotError> {
        if let Some(content) = &self.content {
            return Ok(Arc::clone(content));
        }

        let content = Arc::new(read(&self.file, &self.path)?);
        self.content = Some(Arc::clone(&content));
        Ok(content)
    }

    /// Reads the metadata from the file's header, without verifying the rest. Blocking.
    #[doc(hidden)]
    pub fn meta(&self) -> Result<SnapshotMetaOf<TypeConfig>, SnapshotError> {
        let mut head = Vec::new();
        let mut input = Cursor::new(Arc::clone(&self.file)).take(HEAD_BYTES);
        input.read_to_end(&mut head).map_err(|source| SnapshotError::Io {
            action: "read",
            path: self.path.clone(),
            source,
        })?;

        Ok(Reader::new(&head[..], &self.path).read_header()?.meta)
    }
}

#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    #[error("snapshot {}: {action}: {source}", path.display())]
    Io { action: &'static str, path: PathBuf, source: io::Error },
    #[error(
        "snapshot {} is damaged: {why}; it was not used. {REPAIR_HINT}",
        path.display()
    )]
    Damaged { path: PathBuf, why: String },
    #[error("snapshot {} was written by a later release; start that release here again, or a later one", path.display())]
    NewerFormat { path: PathBuf },
}

impl From<SnapshotError> for io::Error {
    fn from(error: SnapshotError) -> Self {
        match &error {
            // Keep the kind of the error, because `SnapshotBuilder` retries only if it sees that the disk is
            // full.
            SnapshotError::Io { source, .. } if crate::disk::is_out_of_space(source) => {
                io::Error::new(source.kind(), error)
            }
            _ => io::Error::other(error),
        }
    }
}

/// Declares the snapshot's record types, with one variant per state table. Each row is a separate record, so
/// the file can be streamed.
///
/// `cluster_state::tables!` calls this macro with its list of tables. Only each table's field, variant, key
/// and value are used here.
macro_rules! records {
    ($($(#[$doc:meta])* $table:ident: $variant:ident($key:ty => $value:ty) of $owner:ident $(naming $named:ident)?,)*) => {
        #[derive(Serialize, Deserialize)]
        enum Record {
            /// The state's fields that are not tables.
            Scalars(Scalars),
            $($variant($key, $value),)*
        }

        /// The borrowed form of [`Record`], for writing.
        #[derive(Serialize)]
        enum RecordRef<'a> {
            Scalars(Scalars),
            $($variant(&'a $key, &'a $value),)*
        }

        impl RecordRef<'_> {
            /// Calls `visit` for every record of the state. Equal states yield the same order.
            fn for_each_record(
                state: &ClusterState,
                mut visit: impl FnMut(&RecordRef<'_>) -> Result<(), SnapshotError>,
            ) -> Result<(), SnapshotError> {
                visit(&RecordRef::Scalars(Scalars::from_state(state)))?;
                $(for (key, value) in state.$table.iter() {
                    visit(&RecordRef::$variant(key, value))?;
                })*
                Ok(())
            }
        }

        impl Record {
            fn store_in(self, state: &mut ClusterState) {
                match self {
                    Record::Scalars(scalars) => scalars.store_in(state),
                    // These tables have their own setters, which deduplicate data shared between rows.
                    Record::Node(key, value) => state.put_node(key, value),
                    Record::Run(key, value) => state.put_run(key, value),
                    Record::Job(key, value) => state.put_job(key, value),
                    Record::KeyAge(key, value) => state.put_key_age(key, value),
                    $(#[allow(unreachable_patterns, reason = "four of the tables are matched above")]
                    Record::$variant(key, value) => drop(state.$table.insert(key, value)),)*
                }
            }
        }
    };
}
cluster_state::tables!(records);

/// The state's fields that are not tables.
#[derive(Serialize, Deserialize)]
struct Scalars {
    cluster: Option<domain::ClusterId>,
    now: domain::Timestamp,
    ad_hoc_number: u64,
    open_jobs: u32,
    release: SinceFormat<2, domain::Release>,
}

impl Scalars {
    fn from_state(state: &ClusterState) -> Self {
        let ClusterState { cluster, now, ad_hoc_number, open_jobs, release, .. } = *state;
        Self { cluster, now, ad_hoc_number, open_jobs, release: release.into() }
    }

    fn store_in(self, state: &mut ClusterState) {
        let Self { cluster, now, ad_hoc_number, open_jobs, release } = self;
        state.cluster = cluster;
        state.now = now;
        state.ad_hoc_number = ad_hoc_number;
        state.open_jobs = open_jobs;
        state.release = *release;
    }
}

/// The first record.
#[derive(Serialize, Deserialize)]
struct Header {
    #[serde(with = "crate::encoding")]
    meta: SnapshotMetaOf<TypeConfig>,
    /// Written only because nodes of release 0.1 verify it. This build relies on the checksums instead,
    /// because Rust's hash values may change between compiler versions.
    state_hash: u64,
}

/// The last record: how many records precede it, and the checksum of all bytes before it.
#[derive(Serialize, Deserialize)]
struct End {
    records: u64,
    crc: u32,
}

/// Writes a snapshot into a new file, without syncing it. `path` is used only in error messages. Blocking.
pub(crate) fn write(
    into: &Arc<dyn DiskFile>,
    path: &Path,
    meta: &SnapshotMetaOf<TypeConfig>,
    state: &ClusterState,
) -> Result<(), SnapshotError> {
    let mut writer = Writer {
        out: Cursor::new(Arc::clone(into)),
        buffer: MAGIC.to_vec(),
        crc: crc32fast::Hasher::new(),
        records: 0,
        path,
    };

    writer.write_record(&Header { meta: meta.clone(), state_hash: state.hash() })?;
    RecordRef::for_each_record(state, |record| writer.write_record(record))?;
    writer.flush()?;

    // The flush above has added every record to the checksum.
    let end = End { records: writer.records, crc: writer.crc.clone().finalize() };
    writer.write_record(&end)?;
    writer.flush()
}

/// Reads a whole snapshot and verifies all checksums. Blocking.
pub(crate) fn read(file: &Arc<dyn DiskFile>, path: &Path) -> Result<Content, SnapshotError> {
    let input = BufReader::with_capacity(BUFFER_BYTES, Cursor::new(Arc::clone(file)));
    let mut reader = Reader::new(input, path);
    let header = reader.read_header()?;

    let mut state = ClusterState::default();
    // The header is the first record.
    let mut records = 1;
    loop {
        let crc_before = reader.crc.clone().finalize();
        reader.read_record()?;

        // A record is the end record only if it decodes as one and both the count and the checksum match.
        if let Ok(end) = codec::decode::<End>(&reader.body, MAX_RECORD_BYTES)
            && end.records == records
            && end.crc == crc_before
        {
            break;
        }

        let record: Record =
            codec::decode(&reader.body, MAX_RECORD_BYTES).map_err(|_| reader.newer_format_error())?;
        record.store_in(&mut state);
        records += 1;
    }

    reader.expect_end()?;
    state.recount();
    Ok(Content { meta: header.meta, state })
}

struct Writer<'a, W> {
    out: W,
    /// Encoded records that are not yet written or added to `crc`. Checksumming large blocks is much faster.
    buffer: Vec<u8>,
    crc: crc32fast::Hasher,
    records: u64,
    path: &'a Path,
}

impl<W: Write> Writer<'_, W> {
    fn flush(&mut self) -> Result<(), SnapshotError> {
        self.crc.update(&self.buffer);
        let failed = |source| SnapshotError::Io { action: "write", path: self.path.to_owned(), source };
        self.out.write_all(&self.buffer).map_err(failed)?;
        self.buffer.clear();
        Ok(())
    }

    fn write_record(&mut self, record: &impl Serialize) -> Result<(), SnapshotError> {
        let failed = |error: codec::Error| SnapshotError::Io {
            action: "encode",
            path: self.path.to_owned(),
            source: error.into(),
        };

        // The prefix needs the body's length and checksum, so it is filled in afterwards.
        let start = self.buffer.len();
        self.buffer.extend_from_slice(&[0; RECORD_PREFIX_BYTES]);
        codec::encode_into(record, &mut self.buffer).map_err(failed)?;
        let (prefix, body) = self.buffer[start..].split_at_mut(RECORD_PREFIX_BYTES);
        prefix[..4].copy_from_slice(&(body.len() as u32).to_le_bytes());
        prefix[4..].copy_from_slice(&crc32fast::hash(body).to_le_bytes());

        self.records += 1;
        if self.buffer.len() >= BUFFER_BYTES { self.flush() } else { Ok(()) }
    }
}

struct Reader<'a, R> {
    input: R,
    /// The checksum of all bytes read so far.
    crc: crc32fast::Hasher,
    path: &'a Path,
    /// The body of the last record. The buffer is reused, because there are millions of records.
    body: Vec<u8>,
}

impl<'a, R: Read> Reader<'a, R> {
    fn new(input: R, path: &'a Path) -> Self {
        Self { input, crc: crc32fast::Hasher::new(), path, body: Vec::new() }
    }

    fn read_hashed(&mut self, bytes: &mut [u8]) -> Result<(), SnapshotError> {
        self.input.read_exact(bytes).map_err(|source| self.read_error(source))?;
        self.crc.update(bytes);
        Ok(())
    }

    /// Checks the magic and decodes the first record.
    fn read_header(&mut self) -> Result<Header, SnapshotError> {
        let mut magic = [0; 8];
        self.read_hashed(&mut magic)?;
        if magic != *MAGIC {
            let has_newer_magic = magic[..7] == MAGIC[..7] && magic[7] > MAGIC[7];
            if has_newer_magic {
                return Err(self.newer_format_error());
            }
            return Err(self.damaged("it does not begin like a snapshot"));
        }

        self.read_record()?;
        codec::decode(&self.body, MAX_RECORD_BYTES).map_err(|_| self.newer_format_error())
    }

    /// Reads the next record into `self.body`, and verifies its checksum.
    fn read_record(&mut self) -> Result<(), SnapshotError> {
        let mut length = [0; 4];
        let mut crc = [0; 4];
        self.read_hashed(&mut length)?;
        self.read_hashed(&mut crc)?;

        let length = u32::from_le_bytes(length) as usize;
        if length > MAX_RECORD_BYTES {
            return Err(self.damaged(format!("a record of {length} bytes, the limit is {MAX_RECORD_BYTES}")));
        }

        self.body.resize(length, 0);
        self.input.read_exact(&mut self.body).map_err(|source| self.read_error(source))?;
        self.crc.update(&self.body);

        if crc32fast::hash(&self.body) != u32::from_le_bytes(crc) {
            return Err(self.damaged("the checksum of a record does not match"));
        }
        Ok(())
    }

    fn expect_end(&mut self) -> Result<(), SnapshotError> {
        match self.input.read(&mut [0]) {
            Ok(0) => Ok(()),
            Ok(_) => Err(self.damaged("there is data after its end")),
            Err(source) => Err(SnapshotError::Io { action: "read", path: self.path.to_owned(), source }),
        }
    }

    fn read_error(&self, source: io::Error) -> SnapshotError {
        match source.kind() {
            io::ErrorKind::UnexpectedEof => self.damaged("unexpected end of file"),
            _ => SnapshotError::Io { action: "read", path: self.path.to_owned(), source },
        }
    }

    /// Builds the error for a record with a valid checksum that cannot be decoded: a later release wrote it.
    fn newer_format_error(&self) -> SnapshotError {
        SnapshotError::NewerFormat { path: self.path.to_owned() }
    }

    fn damaged(&self, why: impl ToString) -> SnapshotError {
        SnapshotError::Damaged { path: self.path.to_owned(), why: why.to_string() }
    }
}

//! An index: a SQLite file that is derived from some blobs, and can be made again from them at any time.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

use domain::{Blob, LogIndex};
use parking_lot::{Mutex, RwLock};
use rusqlite::{Connection, OpenFlags, params};

use crate::{Error, keys, runs};

/// Raise it with each change of the tables, or of the texts and tokens of runs. An index of another version is made again.
const VERSION: i32 = 8;
/// Large pages make a scan take fewer reads. They can be chosen only before the first write.
const SETTINGS: &str = "
    PRAGMA page_size = 16384;
    PRAGMA journal_mode = WAL;
    PRAGMA synchronous = NORMAL;
    PRAGMA journal_size_limit = 0;
    PRAGMA secure_delete = ON;
    PRAGMA foreign_keys = ON;";
const SOURCES: &str = "
    CREATE TABLE sources (
        id INTEGER PRIMARY KEY, key INTEGER NOT NULL UNIQUE, digest BLOB NOT NULL, size INTEGER NOT NULL
    );";
/// Each combination of filters has a statement of its own.
const CACHED_STATEMENTS: usize = 32;

/// A blob whose contents an index lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Source {
    /// Its key in its table of the replicated state.
    pub key: LogIndex,
    pub blob: Blob,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Contents {
    /// The records of old runs, and what they are searched by.
    Runs,
    /// Only keys, each with the sources that have it.
    Keys,
}

/// What one source adds to an index.
#[derive(Debug)]
pub enum Entries {
    /// The bytes of a [`crate::segment`].
    Runs(Vec<u8>),
    Keys(BTreeSet<Vec<u8>>),
}

#[derive(Debug)]
pub struct Index {
    path: PathBuf,
    contents: Contents,
    /// Locked for writing only while the file is replaced.
    connections: RwLock<Option<Connections>>,
    is_damaged: AtomicBool,
    /// Until a checkpoint, removed rows are in the file or in its write-ahead log.
    has_removed_rows: AtomicBool,
}

#[derive(Debug)]
struct Connections {
    writer: Mutex<Connection>,
    idle_readers: Mutex<Vec<Connection>>,
}

impl Index {
    /// Touches no file.
    #[must_use]
    pub fn new(path: PathBuf, contents: Contents) -> Self {
        Self {
            path,
            contents,
            connections: RwLock::default(),
            is_damaged: false.into(),
            has_removed_rows: false.into(),
        }
    }

    #[must_use]
    pub fn exists(&self) -> bool {
        self.path.exists()
    }

    /// Returns whether the open file was found damaged, or somebody has deleted it.
    #[must_use]
    pub fn is_broken(&self) -> bool {
        self.is_damaged.load(Ordering::Relaxed) || self.is_open() && !self.exists()
    }

    fn is_open(&self) -> bool {
        self.connections.read().is_some()
    }

    /// Opens the file unless it is open, and returns the sources that it has. Replaces a broken file by an empty one.
    pub fn open(&self) -> Result<BTreeSet<Source>, Error> {
        if !self.is_open() || self.is_broken() {
            let mut connections = self.connections.write();
            *connections = None;
            let is_usable = !self.is_damaged.swap(false, Ordering::Relaxed) && self.exists();
            let writer = match is_usable.then(|| self.open_existing()) {
                Some(Ok(writer)) => writer,
                Some(Err(error)) if !error.is_damage() => return Err(error),
                _ => self.create()?,
            };
            *connections = Some(Connections { writer: writer.into(), idle_readers: Mutex::default() });
        }
        self.read(|connection| Ok(sources(connection)?.into_iter().map(|(_, source)| source).collect()))
    }

    fn connect(&self, flags: OpenFlags) -> Result<Connection, Error> {
        let flags = flags | OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let connection = Connection::open_with_flags(&self.path, flags)?;
        connection.set_prepared_statement_cache_capacity(CACHED_STATEMENTS);
        runs::hosts::define_function(&connection)?;
        Ok(connection)
    }

    fn open_existing(&self) -> Result<Connection, Error> {
        let writer = self.connect(OpenFlags::empty())?;
        let version: i32 = writer.query_row("PRAGMA user_version", [], |row| row.get(0))?;
        if version != VERSION {
            return Err(Error::Damaged(format!("it has the version {version}").into()));
        }
        writer.execute_batch(SETTINGS)?;
        // The last process may have died before its checkpoint.
        self.has_removed_rows.store(true, Ordering::Relaxed);
        Ok(writer)
    }

    fn create(&self) -> Result<Connection, Error> {
        // The write-ahead log goes first, because it would be applied to the new file.
        for suffix in ["-wal", "-shm", ""] {
            let mut path = self.path.clone().into_os_string();
            path.push(suffix);
            match fs::remove_file(path) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error.into()),
                _ => {}
            }
        }
        if let Some(folder) = self.path.parent() {
            DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
        }
        let tables = match self.contents {
            Contents::Runs => runs::TABLES,
            Contents::Keys => keys::TABLES,
        };
        let writer = self.connect(OpenFlags::SQLITE_OPEN_CREATE)?;
        writer.execute_batch(&format!(
            "{SETTINGS} BEGIN; {SOURCES} {tables} PRAGMA user_version = {VERSION}; COMMIT;"
        ))?;
        Ok(writer)
    }

    /// Adds all of a source or nothing, also if the process dies.
    pub fn add(&self, source: Source, entries: &Entries) -> Result<(), Error> {
        self.write(|connection| {
            let transaction = connection.transaction()?;
            let id = transaction
                .prepare_cached("INSERT INTO sources (key, digest, size) VALUES (?, ?, ?)")?
                .insert(params![source.key as i64, source.blob.digest, source.blob.size as i64])?;
            match entries {
                Entries::Runs(segment) => runs::rows::insert(&transaction, id, segment)?,
                Entries::Keys(all) => keys::insert(&transaction, id, all)?,
            }
            Ok(transaction.commit()?)
        })
    }

    /// Removes what came from these sources. [`Self::erase_removed_rows`] then overwrites it in the file.
    pub fn remove(&self, sources: &[Source]) -> Result<(), Error> {
        self.write(|connection| {
            self.has_removed_rows.store(true, Ordering::Relaxed);
            for source in sources {
                let transaction = connection.transaction()?;
                if self.contents == Contents::Runs {
                    runs::signatures::write::erase(&transaction, source.key)?;
                }
                transaction
                    .prepare_cached("DELETE FROM sources WHERE key = ?")?
                    .execute([source.key as i64])?;
                transaction.commit()?;
            }
            Ok(())
        })
    }

    #[must_use]
    pub fn has_removed_rows(&self) -> bool {
        self.has_removed_rows.load(Ordering::Relaxed)
    }

    /// Does nothing if a reader holds on to an old version for longer than five seconds.
    pub fn erase_removed_rows(&self) -> Result<(), Error> {
        self.write(|connection| {
            let is_busy = connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |row| row.get(0))?;
            self.has_removed_rows.store(is_busy, Ordering::Relaxed);
            Ok(())
        })
    }

    fn write<T>(&self, change: impl FnOnce(&mut Connection) -> Result<T, Error>) -> Result<T, Error> {
        self.with_connections(|open| change(&mut open.writer.lock()))
    }

    /// Runs `query` on one version of the index. Each concurrent caller takes a connection with a cache of 2 MB.
    pub(crate) fn read<T>(&self, query: impl FnOnce(&Connection) -> Result<T, Error>) -> Result<T, Error> {
        self.with_connections(|open| {
            let idle = open.idle_readers.lock().pop();
            let mut reader = idle.map_or_else(|| self.connect(OpenFlags::empty()), Ok)?;
            let answer = query(&*reader.transaction()?);
            open.idle_readers.lock().push(reader);
            answer
        })
    }

    fn with_connections<T>(&self, work: impl FnOnce(&Connections) -> Result<T, Error>) -> Result<T, Error> {
        let connections = self.connections.read();
        let result = work(connections.as_ref().ok_or(Error::Closed)?);
        if result.as_ref().is_err_and(Error::is_damage) {
            self.is_damaged.store(true, Ordering::Relaxed);
        }
        result
    }
}

/// Returns each source with the id by which the other tables name it.
pub(crate) fn sources(connection: &Connection) -> Result<Vec<(i64, Source)>, Error> {
    let mut select = connection.prepare_cached("SELECT id, key, digest, size FROM sources")?;
    let all = select.query_map([], |row| {
        let blob = Blob { digest: row.get(2)?, size: row.get::<_, i64>(3)? as u64 };
        Ok((row.get(0)?, Source { key: row.get::<_, i64>(1)? as u64, blob }))
    })?;
    Ok(all.collect::<Result<_, _>>()?)
}

//! Tracks unfinished uploads. Each upload is a directory with one file per part, so parts can arrive out of
//! order or more than once, and they survive a node restart.
//!
//! Nothing is synced, because a crash of the machine also ends the job.

use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File};
use std::io::{self, BufReader, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use storage::blobs::BLOCK_BYTES;
use tempfile::NamedTempFile;
use tokio::sync::{Semaphore, SemaphorePermit};
use traced::blocking;

use crate::error::{Error, Limit};

const UPLOADS: Limit = Limit { max: 64, description: "unfinished uploads in one job" };
pub(crate) const PARTS: Limit = Limit { max: 50_000, description: "parts in one upload" };
/// The range of upload ids. Built-in actions use lower ids, and JavaScript cannot represent higher ones
/// exactly.
const IDS: Range<u64> = 1 << 32..1 << 53;
/// How many completed upload ids are remembered, so that a client that missed the response can retry.
const MAX_REMEMBERED_IDS: usize = 1000;
const PURPOSE: &str = "purpose.json";

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Purpose {
    Cache { key: String, version: [u8; 32] },
    Artifact { name: String, retention_days: Option<u32>, is_zip: bool },
}

pub(crate) struct Uploads {
    root: PathBuf,
    open: Mutex<BTreeMap<u64, Arc<Upload>>>,
    stored: Mutex<VecDeque<u64>>,
}

pub(crate) struct Upload {
    pub(crate) id: u64,
    pub(crate) purpose: Purpose,
    directory: PathBuf,
    usage: Mutex<Usage>,
    exclusive: Semaphore,
}

#[derive(Default)]
struct Usage {
    parts: u64,
    bytes: u64,
}

impl Uploads {
    /// Finds the uploads that an earlier server left in the job's directory. Blocking.
    pub(crate) fn open(directory: &Path) -> io::Result<Self> {
        let root = directory.join("uploads");
        let mut open = BTreeMap::new();
        if root.exists() {
            for entry in fs::read_dir(&root)? {
                open.extend(Upload::read(entry?.path()).map(|upload| (upload.id, Arc::new(upload))));
            }
        }
        Ok(Self { root, open: Mutex::new(open), stored: Mutex::default() })
    }

    /// Creates an empty upload and returns its id.
    pub(crate) async fn begin(&self, purpose: Purpose) -> Result<u64, Error> {
        let id = rand::random_range(IDS);
        let upload = Arc::new(Upload::new(id, purpose, self.root.join(id.to_string())));
        {
            let mut open = self.open.lock();
            UPLOADS.check(open.len() as u64 + 1)?;
            open.insert(id, Arc::clone(&upload));
        }
        let created = blocking(move || {
            fs::create_dir_all(&upload.directory)?;
            fs::write(upload.path(PURPOSE), serde_json::to_vec(&upload.purpose)?)
        });
        created.await.inspect_err(|_| drop(self.open.lock().remove(&id)))?;
        Ok(id)
    }

    pub(crate) fn get(&self, id: &str) -> Result<Arc<Upload>, Error> {
        let found = id.parse().ok().and_then(|id| self.open.lock().get(&id).cloned());
        found.ok_or_else(|| Error::NotFound(format!("the unfinished upload {id:?}")))
    }

    pub(crate) fn was_stored(&self, id: &str) -> bool {
        id.parse().is_ok_and(|id| self.stored.lock().contains(&id))
    }

    pub(crate) fn find(&self, matches: impl Fn(&Purpose) -> bool) -> Option<Arc<Upload>> {
        self.open.lock().values().find(|upload| matches(&upload.purpose)).cloned()
    }

    pub(crate) async fn remove(&self, upload: &Upload) {
        self.open.lock().remove(&upload.id);
        upload.exclusive.close();
        if let Err(error) = tokio::fs::remove_dir_all(&upload.directory).await {
            tracing::debug!(%error, "cannot remove an upload; it is removed with its attempt");
        }
    }

    /// Runs `store` for an upload, then removes the upload unless the error is temporary. If a concurrent
    /// request finishes the upload first, returns `Ok` without running `store`. The caller must therefore
    /// check that the result exists.
    pub(crate) async fn complete(
        &self,
        upload: &Upload,
        store: impl Future<Output = Result<(), Error>>,
    ) -> Result<(), Error> {
        let Some(_guard) = upload.exclusive().await else { return Ok(()) };
        let stored = store.await;
        if stored.is_ok() {
            let mut ids = self.stored.lock();
            ids.push_front(upload.id);
            ids.truncate(MAX_REMEMBERED_IDS);
        }
        if !stored.as_ref().is_err_and(Error::is_temporary) {
            self.remove(upload).await;
        }
        stored
    }
}

impl Upload {
    fn new(id: u64, purpose: Purpose, directory: PathBuf) -> Self {
        Self { id, purpose, directory, usage: Mutex::default(), exclusive: Semaphore::new(1) }
    }

    /// Loads an upload from its directory. Returns None if the directory is incomplete, because the node
    /// stopped while creating or removing it. Blocking.
    fn read(directory: PathBuf) -> Option<Self> {
        let purpose = serde_json::from_slice(&fs::read(directory.join(PURPOSE)).ok()?).ok()?;
        let upload = Self::new(directory.file_name()?.to_str()?.parse().ok()?, purpose, directory);
        let parts = upload.parts().ok()?;
        *upload.usage.lock() = Usage { parts: parts.len() as u64, bytes: parts.values().sum() };
        Some(upload)
    }

    pub(crate) fn path(&self, part: &str) -> PathBuf {
        self.directory.join(part)
    }

    /// Takes the upload's lock for joining or storing its parts. Returns None if the upload has been removed.
    pub(crate) async fn exclusive(&self) -> Option<SemaphorePermit<'_>> {
        self.exclusive.acquire().await.ok()
    }

    /// Adds or replaces a part. `limit` applies to the total size of all parts.
    pub(crate) async fn add(
        self: Arc<Self>,
        part: String,
        file: NamedTempFile,
        size: u64,
        limit: Limit,
    ) -> Result<(), Error> {
        let add = move || {
            let mut usage = self.usage.lock();
            let path = self.path(&part);
            let replaced = fs::metadata(&path).ok().map(|found| found.len());
            let parts = usage.parts + u64::from(replaced.is_none());
            let bytes = usage.bytes.saturating_sub(replaced.unwrap_or(0)) + size;
            PARTS.check(parts)?;
            limit.check(bytes)?;
            file.persist(path).map_err(io::Error::from)?;
            *usage = Usage { parts, bytes };
            Ok(())
        };
        blocking(|| Ok(add())).await?
    }

    /// Returns the name and size of each part. Blocking.
    pub(crate) fn parts(&self) -> io::Result<BTreeMap<String, u64>> {
        let mut parts = BTreeMap::new();
        for entry in fs::read_dir(&self.directory)? {
            let entry = entry?;
            parts.insert(entry.file_name().to_string_lossy().into_owned(), entry.metadata()?.len());
        }
        parts.remove(PURPOSE);
        Ok(parts)
    }

    /// Copies one part's content to `to`. Blocking.
    pub(crate) fn copy(&self, part: &str, to: &mut impl Write) -> io::Result<()> {
        io::copy(&mut BufReader::with_capacity(BLOCK_BYTES as usize, File::open(self.path(part))?), to)
            .map(drop)
    }
}

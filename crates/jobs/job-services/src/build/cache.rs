//! The build cache as one job sees it: the segments that existed at its first request, and its own uploads.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use domain::{Blob, BuildCacheUse, CacheEntry, Material, MaterialKind};
use futures::{StreamExt, TryStreamExt, future, stream};
use parking_lot::Mutex;
use storage::blobs::{ByteStream, Source};
use tokio::sync::{Notify, OnceCell, Semaphore};
use tokio::time::Instant;
use traced::blocking;

use super::catalog::{Catalog, Content, Hit, SegmentId};
use super::object_kind::ObjectKind;
use super::segment::{self, Draft, Hash};
use super::tally::{self, Tally};
use crate::error::{Error, Limit};
use crate::request::Request;
use crate::{Job, files};

/// A job stops loading segments once its catalog has this many objects.
const MAX_LOADED_OBJECTS: usize = 200_000;
/// This limit keeps the catalog's memory below 35 MiB.
const OBJECTS: Limit = Limit { max: 450_000, description: "build cache objects per job" };
/// Maximum number of segments whose object records are read in parallel.
const MAX_CONCURRENT_LOADS: usize = 8;
/// Time limit for loading all segments; those not loaded by then are skipped. It is shorter than ccache's
/// 10-second request timeout.
const LOAD_TIMEOUT: Duration = Duration::from_secs(8);
/// A full segment takes 1/128 of the cache quota, so a repository reaches its quota before `MAX_SEGMENTS`.
const SEGMENTS_IN_QUOTA: u64 = 128;
const MAX_SEGMENT_BYTES: u64 = 1 << 30;
/// Uploads are refused while this many full segments are waiting to be stored.
const MAX_WAITING_SEGMENTS: usize = 32;
/// A job that had hits in this many small segments merges them when it ends. Their total size fits in one
/// segment.
const SEGMENTS_PER_MERGE: usize = 16;
/// Maximum size of a segment to merge, because merging reads it into memory.
const MAX_MERGEABLE_BYTES: u64 = 8 << 20;

pub(crate) struct BuildCache {
    pub(super) job: Arc<Job>,
    /// See [`crate::Server::set_stamp`].
    pub(crate) stamp: OnceLock<String>,
    /// The result of [`Self::segments_of_other_jobs`] at the job's first request. Set once the catalog is
    /// loaded.
    loaded: OnceCell<Vec<Blob>>,
    catalog: Mutex<Catalog>,
    tally: Mutex<Tally>,
    /// The segment that new objects are appended to. The lock is held during disk writes, so take it only on
    /// a blocking thread.
    open: Mutex<Option<(SegmentId, Draft)>>,
    /// Admits one upload at a time, so that the others wait asynchronously instead of blocking threads on
    /// `open`.
    writer: Arc<Semaphore>,
    waiting: Mutex<VecDeque<(SegmentId, Arc<Draft>)>>,
    closed: Notify,
    /// The first error from storing a segment. It is reported as a warning when the job ends.
    failure: OnceLock<String>,
}

impl BuildCache {
    pub(crate) fn new(job: Arc<Job>) -> Self {
        Self {
            job,
            stamp: OnceLock::new(),
            loaded: OnceCell::new(),
            catalog: Mutex::default(),
            tally: Mutex::default(),
            open: Mutex::default(),
            writer: Arc::new(Semaphore::new(1)),
            waiting: Mutex::default(),
            closed: Notify::new(),
            failure: OnceLock::new(),
        }
    }

    fn segment_bytes(&self) -> u64 {
        (self.job.limits.caches_quota / SEGMENTS_IN_QUOTA).min(MAX_SEGMENT_BYTES)
    }

    fn key_prefix(&self) -> String {
        format!("build-cache/{}/", self.job.attempt)
    }

    /// Returns the segments that other jobs have stored in this job's scope.
    fn segments_of_other_jobs(&self) -> Vec<Blob> {
        let state = self.job.state();
        let scope = self.job.caches.own_scope();
        let own = self.key_prefix();
        let counts = |entry: &&CacheEntry| {
            entry.version == CacheEntry::SEGMENT && entry.scope == scope && !entry.key.starts_with(&own)
        };
        state
            .caches_of(self.job.caches.repo())
            .map(|(_, entry)| entry)
            .filter(counts)
            .map(CacheEntry::blob)
            .collect()
    }

    async fn load(&self) -> Vec<Blob> {
        let others = self.segments_of_other_jobs();
        let deadline = Instant::now() + LOAD_TIMEOUT;
        let segments = self.job.caches(|entry| entry.version == CacheEntry::SEGMENT);
        let read = |entry: CacheEntry| async move {
            let records =
                tokio::time::timeout_at(deadline, segment::records(&self.job.storage, entry.blob())).await;
            (entry, records.unwrap_or_else(|elapsed| Err(elapsed.into())))
        };
        let mut segments = stream::iter(segments).map(read).buffered(MAX_CONCURRENT_LOADS);
        let mut catalog = Catalog::default();
        while catalog.count() < MAX_LOADED_OBJECTS
            && let Some((entry, records)) = segments.next().await
        {
            match records {
                Ok(records) => catalog.add_earlier(entry, records),
                Err(error) => tracing::warn!(%error, entry.key, "cannot load a segment of the build cache"),
            }
        }
        *self.catalog.lock() = catalog;
        others
    }

    pub(super) async fn find(&self, key: Hash) -> Option<Hit> {
        self.loaded.get_or_init(|| self.load()).await;
        let hit = self.catalog.lock().find(key, |_| true);
        if hit.is_none() {
            self.tally.lock().add_miss(key);
        }
        hit
    }

    pub(super) fn count_hit(&self, hit: &Hit) {
        if self.catalog.lock().is_earlier(hit.segment) {
            self.tally.lock().add_hit(hit.object.cost_millis);
        }
    }

    pub(crate) fn usage(&self) -> BuildCacheUse {
        self.tally.lock().total
    }

    /// Reads a byte range of an object. If the read fails, the whole segment is marked unreadable, so that
    /// its objects become misses and clients upload them again.
    pub(super) async fn read(self: &Arc<Self>, hit: &Hit, range: Range<u64>) -> io::Result<ByteStream> {
        let range = hit.object.offset + range.start..hit.object.offset + range.end;
        let blob = match &hit.content {
            Content::Draft(file) => return Ok(files::stream(Arc::clone(file), range)),
            Content::Stored(blob) => *blob,
        };
        self.record_material(blob).await?;
        let cache = Arc::clone(self);
        let segment = hit.segment;
        let give_up = move |error: &io::Error| {
            tracing::warn!(%error, "cannot read a segment of the build cache");
            cache.catalog.lock().set_content(segment, None);
        };
        Ok(self.job.storage.read(blob, range).await.inspect_err(&give_up)?.inspect_err(give_up).boxed())
    }

    pub(super) async fn record_material(&self, segment: Blob) -> io::Result<()> {
        self.job.materials.add(Material::hashed(MaterialKind::Cache, "build cache", &segment.digest)).await
    }

    pub(super) async fn put(
        self: &Arc<Self>,
        key: Hash,
        kind: ObjectKind,
        request: &mut Request,
    ) -> Result<(), Error> {
        let job = &self.job;
        match kind {
            ObjectKind::Compiled | ObjectKind::Downloads => job.check_may_save()?,
            ObjectKind::Requested => job.check_may_save_under_own_key()?,
        }
        self.loaded.get_or_init(|| self.load()).await;
        OBJECTS.check(self.catalog.lock().count() as u64 + 1)?;
        if self.waiting.lock().len() >= MAX_WAITING_SEGMENTS {
            return Err(Error::Busy);
        }
        let max = job.limits.cache_bytes.min(job.limits.caches_quota / 2);
        let limit = Limit {
            max,
            description: "bytes in one object (caches.cache_mib, or half of caches.repository_mib)",
        };
        let cost = self.tally.lock().take_cost(&key);
        let cost = if kind == ObjectKind::Downloads { 0 } else { cost };
        let (file, size) = request.save_body(job, limit).await?;
        let cache = Arc::clone(self);
        let permit = Arc::clone(&self.writer).acquire_owned().await;
        let added = blocking(move || {
            let _permit = permit;
            let checksum = checksum_for_duplicates(kind, file.as_file())?;
            // Skip an object that is already cached with the same content. For example, sccache uploads the
            // same test object at every start.
            if cache.catalog.lock().find(key, |known| Some(known.checksum) == checksum).is_some() {
                return Ok(());
            }
            cache.job.blobs().check_free_space(size)?;
            let mut start = [0; 4];
            file.as_file().read_at(&mut start, 0)?;
            let cost = if tally::is_ccache_manifest(start) { 0 } else { cost };
            let checksum = checksum.unwrap_or_default();
            if size < cache.segment_bytes() {
                cache.append(key, checksum, cost, files::pieces(file.as_file(), size))?;
            } else {
                let object = segment::Object { checksum, offset: 0, size, cost_millis: cost };
                cache.add_as_segment(key, object, Arc::new(file.into_file()));
            }
            cache.tally.lock().total.stored += 1;
            Ok(())
        });
        Ok(added.await?)
    }

    /// Appends an object to the open segment, and queues the segment for storage once it is full. Blocking.
    fn append(
        &self,
        key: Hash,
        checksum: Hash,
        cost_millis: u32,
        content: impl IntoIterator<Item = io::Result<Bytes>>,
    ) -> io::Result<()> {
        let mut open = self.open.lock();
        let (segment, draft) = match &mut *open {
            Some(open) => open,
            None => {
                let file = Arc::new(tempfile::tempfile_in(&self.job.directory)?);
                let segment = self.catalog.lock().add_segment(Content::Draft(Arc::clone(&file)));
                open.insert((segment, Draft::new(file)))
            }
        };
        let object = draft.append(key, checksum, cost_millis, content)?;
        self.catalog.lock().insert(key, *segment, object);
        if draft.is_full(self.segment_bytes()) {
            self.close(&mut open);
        }
        Ok(())
    }

    /// Makes the upload of a large object a segment of its own, which saves copying it. Blocking.
    fn add_as_segment(&self, key: Hash, object: segment::Object, file: Arc<File>) {
        // The open segment is stored first, because it may hold an earlier upload with this key.
        let mut open = self.open.lock();
        self.close(&mut open);

        let segment = self.catalog.lock().add_segment(Content::Draft(Arc::clone(&file)));
        self.catalog.lock().insert(key, segment, object);
        self.enqueue(segment, Draft::of_object(file, key, object));
    }

    fn close(&self, open: &mut Option<(SegmentId, Draft)>) {
        if let Some((segment, draft)) = open.take() {
            self.enqueue(segment, draft);
        }
    }

    fn enqueue(&self, segment: SegmentId, draft: Draft) {
        self.waiting.lock().push_back((segment, Arc::new(draft)));
        self.closed.notify_one();
    }

    /// Stores segments as they become full. Never returns, and is safe to cancel at any time.
    pub(crate) async fn store_full_segments(self: Arc<Self>) {
        loop {
            self.closed.notified().await;
            while self.store_next().await.is_some() {}
        }
    }

    /// Stores the oldest waiting segment and returns whether that succeeded. Returns None if no segment is
    /// waiting.
    async fn store_next(&self) -> Option<bool> {
        // Leave the segment in the queue until it is stored, in case this future is cancelled.
        let (segment, draft) = self.waiting.lock().front().cloned()?;
        let stored = self.store(draft).await.inspect_err(|error| self.record_failure(error)).ok();
        self.catalog.lock().set_content(segment, stored.map(Content::Stored));
        self.waiting.lock().pop_front();
        Some(stored.is_some())
    }

    /// Stores a draft as a blob and registers it as a cache entry. The key derives from the content, so a
    /// retry creates no duplicate.
    async fn store(&self, draft: Arc<Draft>) -> Result<Blob, Error> {
        let blobs = self.job.blobs();
        let blob = blocking(move || draft.store(&blobs)).await?;
        let key = format!("{}{}", self.key_prefix(), hex::encode(&blob.digest[..8]));
        self.job.add_cache(key, CacheEntry::SEGMENT, blob).await?;
        Ok(blob)
    }

    /// Takes a failure that only the job's init has seen. [`Self::finish`] returns the first one.
    pub(super) async fn receive_warning(&self, request: &mut Request) -> Result<(), Error> {
        let limit = Limit { max: 1024, description: "bytes in a warning" };
        let (file, _) = request.save_body(&self.job, limit).await?;
        let text = blocking(move || std::fs::read_to_string(file.path())).await?;
        // The init cannot tell an intended refusal from a failure.
        if self.job.check_may_save().is_ok() {
            self.failure.get_or_init(|| text.replace(char::is_control, " "));
        }
        Ok(())
    }

    fn record_failure(&self, error: &Error) {
        self.failure.get_or_init(|| format!("cannot save all objects of the build cache: {error}"));
    }

    /// Marks the segments that had hits as used, and stores the job's remaining objects. Returns a warning if
    /// any objects could not be stored.
    pub(crate) async fn finish(self: &Arc<Self>) -> Option<String> {
        let Some(before) = self.loaded.get() else { return self.failure.get().cloned() };
        let mut used = self.catalog.lock().used();
        for (segment, blob) in self.merge_candidates(&used, before) {
            match self.merge(segment, blob).await {
                Ok(()) => used.retain(|(other, _)| *other != segment),
                Err(error) => tracing::debug!(%error, "cannot merge a segment of the build cache"),
            }
        }
        // Mark the used segments first, because storing more segments may evict those that look unused.
        future::join_all(used.iter().map(|(_, entry)| self.job.mark_used(entry))).await;
        let cache = Arc::clone(self);
        if let Err(join) = tokio::task::spawn_blocking(move || cache.close(&mut cache.open.lock())).await {
            self.record_failure(&io::Error::other(join).into());
        }
        // Stop at the first failure, so that further failures do not delay the end of the job.
        while self.store_next().await == Some(true) {}
        self.failure.get().cloned()
    }

    /// Selects the small segments to merge, if there are enough. Each incremental build adds a small segment,
    /// so without merging a repository would soon reach its segment limit. The originals get no more hits
    /// after a merge and are eventually evicted.
    fn merge_candidates(&self, used: &[(SegmentId, CacheEntry)], before: &[Blob]) -> Vec<(SegmentId, Blob)> {
        // The merged segment would take precedence over all others. So merge nothing if another job has
        // stored a segment since loading, and skip segments that have been removed.
        let now = self.segments_of_other_jobs();
        if now.iter().any(|blob| !before.contains(blob)) {
            return Vec::new();
        }
        let scope = self.job.caches.own_scope();
        let max = (self.segment_bytes() / SEGMENTS_PER_MERGE as u64).min(MAX_MERGEABLE_BYTES);
        let small = used
            .iter()
            .filter(|(_, entry)| entry.scope == scope && entry.size <= max && now.contains(&entry.blob()));
        let small: Vec<_> =
            small.take(SEGMENTS_PER_MERGE).map(|(segment, entry)| (*segment, entry.blob())).collect();
        if small.len() == SEGMENTS_PER_MERGE && self.job.caches.mode().saves() { small } else { Vec::new() }
    }

    /// Copies a segment's objects into the open segment. Includes objects that had no hit, because Bazel
    /// expects outputs that it has not downloaded to remain available.
    async fn merge(self: &Arc<Self>, segment: SegmentId, blob: Blob) -> io::Result<()> {
        let bytes = Bytes::from(self.job.storage.read_to_vec(blob, 0..blob.size).await?);
        let cache = Arc::clone(self);
        blocking(move || {
            cache.job.blobs().check_free_space(blob.size)?;
            let objects = cache.catalog.lock().segment_objects(segment);
            objects.into_iter().try_for_each(|(key, object)| {
                let content = bytes.slice(object.offset as usize..(object.offset + object.size) as usize);
                cache.append(key, object.checksum, object.cost_millis, [Ok(content)])
            })
        })
        .await
    }
}

/// A directory gets none. The init uploads it only if it has changed, and hashing it would delay the job's end by seconds.
fn checksum_for_duplicates(kind: ObjectKind, content: &File) -> io::Result<Option<Hash>> {
    match kind {
        ObjectKind::Downloads => Ok(None),
        ObjectKind::Compiled | ObjectKind::Requested => {
            Ok(Some(segment::shorten(files::file_digest(content)?)))
        }
    }
}

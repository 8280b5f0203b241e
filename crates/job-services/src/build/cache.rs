//! The build cache as one job sees it: the segments that existed at its first request, and its own uploads.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use domain::{Blob, CacheEntry};
use futures::{StreamExt, TryStreamExt, future, stream};
use storage::blobs::{ByteStream, Source};
use storage::traced::blocking;
use tokio::sync::{Notify, OnceCell, Semaphore};
use tokio::time::Instant;

use super::catalog::{Catalog, Content, Hit, SegmentId};
use super::segment::{self, Draft, Hash};
use crate::error::{Error, Limit};
use crate::request::Request;
use crate::{Job, files, lock};

/// No more segments are loaded once a job knows this many objects.
const MAX_LOADED: usize = 200_000;
/// Keeps the catalog below 30 MiB.
const OBJECTS: Limit = Limit { max: 450_000, description: "build cache objects per job" };
/// Segments whose records are read at the same time.
const MAX_CONCURRENT_LOADS: usize = 8;
/// Segments that take longer to load are skipped. ccache waits 10 seconds.
const LOAD_TIMEOUT: Duration = Duration::from_secs(8);
/// A segment is full at this fraction of the quota, so the quota is reached before `MAX_SEGMENTS`.
const SEGMENTS_IN_QUOTA: u64 = 128;
const MAX_SEGMENT_BYTES: u64 = 1 << 30;
/// Full segments that may wait to be stored.
const MAX_WAITING: usize = 32;
/// A job that has used this many small segments merges them. Together they fit into a full one.
const SEGMENTS_PER_MERGE: usize = 16;
/// A segment is read into memory to be merged.
const MAX_SMALL_BYTES: u64 = 8 << 20;

pub(crate) struct BuildCache {
    job: Arc<Job>,
    /// What [`Self::segments_of_other_jobs`] was at the job's first request.
    loaded: OnceCell<Vec<Blob>>,
    catalog: Mutex<Catalog>,
    /// Takes new objects. Locked during writes, so only by threads that may block.
    open: Mutex<Option<(SegmentId, Draft)>>,
    /// Requests wait here, so that they do not occupy threads while they wait for `open`.
    writer: Arc<Semaphore>,
    waiting: Mutex<VecDeque<(SegmentId, Arc<Draft>)>>,
    closed: Notify,
    /// Why the first segment that was lost could not be stored.
    failure: OnceLock<String>,
}

impl BuildCache {
    pub(crate) fn new(job: Arc<Job>) -> Self {
        Self {
            job,
            loaded: OnceCell::new(),
            catalog: Mutex::default(),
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

    /// The segments that other jobs have stored in this job's scope.
    fn segments_of_other_jobs(&self) -> Vec<Blob> {
        let (state, scope, own) = (self.job.state(), self.job.caches.own_scope(), self.key_prefix());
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
        let (others, deadline) = (self.segments_of_other_jobs(), Instant::now() + LOAD_TIMEOUT);
        let segments = self.job.caches(|entry| entry.version == CacheEntry::SEGMENT);
        let read = |entry: CacheEntry| async move {
            let records =
                tokio::time::timeout_at(deadline, segment::records(&self.job.storage, entry.blob())).await;
            (entry, records.unwrap_or_else(|elapsed| Err(elapsed.into())))
        };
        let (mut segments, mut catalog) =
            (stream::iter(segments).map(read).buffered(MAX_CONCURRENT_LOADS), Catalog::default());
        while catalog.count() < MAX_LOADED
            && let Some((entry, records)) = segments.next().await
        {
            match records {
                Ok(records) => catalog.add_earlier(entry, records),
                Err(error) => tracing::warn!(%error, entry.key, "cannot load a segment of the build cache"),
            }
        }
        *lock(&self.catalog) = catalog;
        others
    }

    pub(super) async fn find(&self, key: Hash) -> Option<Hit> {
        self.loaded.get_or_init(|| self.load()).await;
        lock(&self.catalog).find(key, |_| true)
    }

    /// Reads a range of an object. A segment that fails is given up, so that its objects can be uploaded again.
    pub(super) async fn read(self: &Arc<Self>, hit: &Hit, range: Range<u64>) -> io::Result<ByteStream> {
        let range = hit.object.offset + range.start..hit.object.offset + range.end;
        let blob = match &hit.content {
            Content::Draft(file) => return Ok(files::stream(Arc::clone(file), range)),
            Content::Stored(blob) => *blob,
        };
        let (cache, segment) = (Arc::clone(self), hit.segment);
        let give_up = move |error: &io::Error| {
            tracing::warn!(%error, "cannot read a segment of the build cache");
            lock(&cache.catalog).set_content(segment, None);
        };
        Ok(self.job.storage.read(blob, range).await.inspect_err(&give_up)?.inspect_err(give_up).boxed())
    }

    pub(super) async fn put(self: &Arc<Self>, key: Hash, request: &mut Request) -> Result<(), Error> {
        let job = &self.job;
        job.check_may_save()?;
        job.check_upgraded()?;
        self.loaded.get_or_init(|| self.load()).await;
        OBJECTS.check(lock(&self.catalog).count() as u64 + 1)?;
        if lock(&self.waiting).len() >= MAX_WAITING {
            return Err(Error::Busy);
        }
        let max = job.limits.cache_bytes.min(job.limits.caches_quota / 2);
        let limit = Limit {
            max,
            description: "bytes in one object (caches.cache_mib, or half of caches.repository_mib)",
        };
        let ((file, size), cache) = (request.file(job, limit).await?, Arc::clone(self));
        let permit = Arc::clone(&self.writer).acquire_owned().await;
        let added = blocking(move || {
            let _permit = permit;
            let checksum = segment::shorten(files::file_digest(file.as_file())?);
            // Clients upload objects that the cache has, such as sccache's probe at each start.
            if lock(&cache.catalog).find(key, |known| known.checksum == checksum).is_some() {
                return Ok(());
            }
            cache.job.blobs().check_free_space(size)?;
            cache.append(key, checksum, files::pieces(file.as_file(), size))
        });
        Ok(added.await?)
    }

    /// Blocking.
    fn append(
        &self,
        key: Hash,
        checksum: Hash,
        content: impl IntoIterator<Item = io::Result<Bytes>>,
    ) -> io::Result<()> {
        let mut open = lock(&self.open);
        let (segment, draft) = match &mut *open {
            Some(open) => open,
            None => {
                let file = Arc::new(tempfile::tempfile_in(&self.job.directory)?);
                let segment = lock(&self.catalog).add_segment(Content::Draft(Arc::clone(&file)));
                open.insert((segment, Draft::new(file)))
            }
        };
        let object = draft.append(key, checksum, content)?;
        lock(&self.catalog).insert(key, *segment, object);
        if draft.is_full(self.segment_bytes()) {
            self.close(&mut open);
        }
        Ok(())
    }

    fn close(&self, open: &mut Option<(SegmentId, Draft)>) {
        lock(&self.waiting).extend(open.take().map(|(segment, draft)| (segment, Arc::new(draft))));
        self.closed.notify_one();
    }

    /// Stores segments as they become full. May be dropped at any time.
    pub(crate) async fn store_full_segments(self: Arc<Self>) {
        loop {
            self.closed.notified().await;
            while self.store_next().await.is_some() {}
        }
    }

    /// Returns whether the oldest waiting segment was stored. None if none waits.
    async fn store_next(&self) -> Option<bool> {
        // It stays in the queue meanwhile, in case this future is dropped.
        let (segment, draft) = lock(&self.waiting).front().cloned()?;
        let stored = self.store(draft).await.inspect_err(|error| self.record_failure(error)).ok();
        lock(&self.catalog).set_content(segment, stored.map(Content::Stored));
        lock(&self.waiting).pop_front();
        Some(stored.is_some())
    }

    /// Storing a draft again gives the same key.
    async fn store(&self, draft: Arc<Draft>) -> Result<Blob, Error> {
        let blobs = self.job.blobs();
        let blob = blocking(move || draft.store(&blobs)).await?;
        let key = format!("{}{}", self.key_prefix(), hex::encode(&blob.digest[..8]));
        self.job.add_cache(key, CacheEntry::SEGMENT, blob).await?;
        Ok(blob)
    }

    fn record_failure(&self, error: &Error) {
        self.failure.get_or_init(|| format!("cannot save all objects of the build cache: {error}"));
    }

    /// Marks the used segments and stores the job's last objects. Returns a warning if any were lost.
    pub(crate) async fn finish(self: &Arc<Self>) -> Option<String> {
        let before = self.loaded.get()?;
        let mut used = lock(&self.catalog).used();
        for (segment, blob) in self.merge_candidates(&used, before) {
            match self.merge(segment, blob).await {
                Ok(()) => used.retain(|(other, _)| *other != segment),
                Err(error) => tracing::debug!(%error, "cannot merge a segment of the build cache"),
            }
        }
        // Before the last segments are stored, which may evict others.
        future::join_all(used.iter().map(|(_, entry)| self.job.mark_used(entry))).await;
        let cache = Arc::clone(self);
        if let Err(join) = tokio::task::spawn_blocking(move || cache.close(&mut lock(&cache.open))).await {
            self.record_failure(&io::Error::other(join).into());
        }
        // After one failure the job's end does not wait for more.
        while self.store_next().await == Some(true) {}
        self.failure.get().cloned()
    }

    /// Incremental builds leave one small segment each. Without merging, those in use would soon be more than a
    /// repository may have. A merged segment gets no more hits, and is evicted in time.
    fn merge_candidates(&self, used: &[(SegmentId, CacheEntry)], before: &[Blob]) -> Vec<(SegmentId, Blob)> {
        // The merged segment is the newest. It must not hide newer objects, nor bring back removed ones.
        let now = self.segments_of_other_jobs();
        if now.iter().any(|blob| !before.contains(blob)) {
            return Vec::new();
        }
        let (scope, max) = (
            self.job.caches.own_scope(),
            (self.segment_bytes() / SEGMENTS_PER_MERGE as u64).min(MAX_SMALL_BYTES),
        );
        let small = used
            .iter()
            .filter(|(_, entry)| entry.scope == scope && entry.size <= max && now.contains(&entry.blob()));
        let small: Vec<_> =
            small.take(SEGMENTS_PER_MERGE).map(|(segment, entry)| (*segment, entry.blob())).collect();
        if small.len() == SEGMENTS_PER_MERGE && self.job.caches.mode().saves() { small } else { Vec::new() }
    }

    /// Also takes objects without a hit: Bazel expects the outputs that it has not downloaded to stay.
    async fn merge(self: &Arc<Self>, segment: SegmentId, blob: Blob) -> io::Result<()> {
        let (bytes, cache) =
            (Bytes::from(self.job.storage.read_to_vec(blob, 0..blob.size).await?), Arc::clone(self));
        blocking(move || {
            cache.job.blobs().check_free_space(blob.size)?;
            let objects = lock(&cache.catalog).segment_objects(segment);
            objects.into_iter().try_for_each(|(key, object)| {
                let content = bytes.slice(object.offset as usize..(object.offset + object.size) as usize);
                cache.append(key, object.checksum, [Ok(content)])
            })
        })
        .await
    }
}

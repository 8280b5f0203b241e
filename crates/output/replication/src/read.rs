//! Reads a blob from any node or bucket that has it. If one copy fails, the next continues at the same byte.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::ops::Range;

use bytes::Bytes;
use common::tasks::Task;
use domain::{Blob, CopyLocation, NodeId};
use futures::future::BoxFuture;
use futures::{FutureExt, Stream, StreamExt, TryStreamExt, stream};
use sha2::{Digest as _, Sha256};
use storage::blobs::{ByteStream, Source, damaged_blob_error};
use traced::blocking;

use crate::bulk::{BulkRequest, FetchError};
use crate::{ClusterStorage, FAILOVER_TIMEOUT};

impl Source for ClusterStorage {
    /// Returns once the first bytes have arrived. A whole blob is also checked against its digest.
    fn read(&self, blob: Blob, range: Range<u64>) -> BoxFuture<'_, io::Result<ByteStream>> {
        let (blob, range) = match self.old_output.as_ref().and_then(|old| old.find_in_bundle(blob)) {
            Some((bundle, offset)) => {
                (bundle, offset + range.start.min(blob.size)..offset + range.end.min(blob.size))
            }
            None => (blob, range),
        };
        BlobReader::of_all_places(self, blob, range).start().boxed()
    }
}

/// Reads for a running job, which outlives the absence of the other nodes. If no copy answers and the cluster has no
/// leader, a read waits for one and then goes on.
pub struct JobSource(pub ClusterStorage);

impl Source for JobSource {
    fn read(&self, blob: Blob, range: Range<u64>) -> BoxFuture<'_, io::Result<ByteStream>> {
        BlobReader { waits_for_leader: true, ..BlobReader::of_all_places(&self.0, blob, range) }
            .start()
            .boxed()
    }
}

impl ClusterStorage {
    /// Opens a blob's local file, first fetching the blob if it is missing or damaged on this node.
    pub async fn fetch_and_open(&self, blob: Blob) -> io::Result<File> {
        self.fetch(blob, None).await?;
        let path = self.parts.blobs.path(&blob.digest);
        blocking(move || File::open(path)).await
    }

    /// Copies a blob to this node unless a good copy is already here. Tries the node `first` before other
    /// locations.
    pub(crate) async fn fetch(&self, blob: Blob, first: Option<NodeId>) -> io::Result<()> {
        let _guard = self.activity.fetching.acquire(blob.digest).await;
        if self.has(blob).await {
            return Ok(());
        }
        let mut places = self.remote_places(blob);
        if let Some(first) = first.map(CopyLocation::Node) {
            places.retain(|place| *place != first);
            places.push_front(first);
        }
        let bytes = BlobReader::new(self, blob, 0..blob.size, places).start().await?;
        self.parts.blobs.receive(blob, bytes).await
    }

    /// Returns whether this node has a readable, undamaged copy of the blob.
    pub(crate) async fn has(&self, blob: Blob) -> bool {
        let blobs = self.parts.blobs.clone();
        blocking(move || blobs.has(blob)).await.unwrap_or(false)
    }

    /// Returns the other nodes and the bucket to ask for a blob, best first.
    fn remote_places(&self, blob: Blob) -> VecDeque<CopyLocation> {
        let state = self.parts.replica.state();
        let mut places = state.copy_locations(&blob.digest).to_vec();
        if !state.replicates_blobs() {
            let created =
                state.legacy_blobs().filter(|(created, node)| *created == blob && state.nodes.contains(node));
            places.extend(created.map(|(_, node)| CopyLocation::Node(node)));
        }
        if self.is_worker() {
            // Any peer reads for a worker, also from the bucket. Those with a copy are faster.
            let mut peers = Vec::from_iter(state.peers().map(|(id, _)| CopyLocation::Node(*id)));
            let own = state.peer_of(self.parts.node).map(CopyLocation::Node);
            peers.sort_by_cached_key(|peer| {
                (!state.is_live(*peer), self.is_suspect(*peer), !places.contains(peer), Some(*peer) != own)
            });
            return peers.into();
        }
        if places.is_empty() {
            // Ask every node: after a reseed or restore, any of them may have inherited a removed node's
            // disk.
            places.extend(state.peers().map(|(id, _)| CopyLocation::Node(*id)));
            // Somebody may have put a lost object back.
            places.extend(self.parts.bucket.get().map(|_| CopyLocation::Bucket));
        }
        places.retain(|place| *place != self.local_place());
        places.sort_by_cached_key(|place| (!state.is_live(*place), self.is_suspect(*place), *place));
        places.dedup();
        places.into()
    }

    /// Reads this node's copy of a blob, and schedules a repair if the copy is damaged or missing.
    pub(crate) async fn read_local(&self, blob: Blob, range: Range<u64>) -> io::Result<ByteStream> {
        self.track_failures(blob, self.local_place(), self.parts.blobs.read(blob, range).await)
    }

    fn track_failures(
        &self,
        blob: Blob,
        place: CopyLocation,
        read: io::Result<ByteStream>,
    ) -> io::Result<ByteStream> {
        let storage = self.clone();
        let failed = move |error: &io::Error| {
            if place == CopyLocation::Bucket
                && !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidData)
            {
                storage.suspect(place);
            } else if storage.parts.replica.state().copy_locations(&blob.digest).contains(&place) {
                storage.activity.bad.add((blob, place));
            }
        };
        Ok(yield_after_each(read.inspect_err(&failed)?.inspect_err(failed)))
    }

    async fn read_at(&self, place: CopyLocation, blob: Blob, range: Range<u64>) -> io::Result<ByteStream> {
        let node = match place {
            CopyLocation::Bucket => {
                return self.track_failures(blob, place, self.read_bucket(blob, range).await);
            }
            CopyLocation::Node(node) if node == self.parts.node => return self.read_local(blob, range).await,
            CopyLocation::Node(node) => node,
        };
        Ok(self.ask(node, BulkRequest::Range { blob, start: range.start, end: range.end }).await?)
    }

    /// Waits until the cluster has a leader. Returns false if it has one already.
    async fn wait_out_absence(&self) -> bool {
        let mut was_absent = false;
        while self.parts.replica.current().await.is_err() {
            if !std::mem::replace(&mut was_absent, true) {
                tracing::warn!("a job waits for a leader, because no copy of its artifact answers");
            }
            tokio::time::sleep(FAILOVER_TIMEOUT).await;
        }
        was_absent
    }

    /// Sends a request to another node. If the node fails, it is tried last for a while.
    pub(crate) async fn ask(&self, node: NodeId, wanted: BulkRequest) -> Result<ByteStream, FetchError> {
        let answer = self.parts.peers.fetch(node, wanted).await;
        if answer.as_ref().is_err_and(|error| !matches!(error, FetchError::NotFound | FetchError::DiskFull)) {
            self.suspect(CopyLocation::Node(node));
        }
        answer
    }
}

/// Wraps a stream so that it yields to other tasks after each chunk. Streams that are always ready would
/// otherwise occupy the runtime's threads, and delay Raft heartbeats long enough to cause an election.
pub(crate) fn yield_after_each(pieces: impl Stream<Item = io::Result<Bytes>> + Send + 'static) -> ByteStream {
    pieces.then(|piece| tokio::task::yield_now().map(|()| piece)).boxed()
}

struct BlobReader {
    storage: ClusterStorage,
    blob: Blob,
    /// The byte range that has not been read yet.
    rest: Range<u64>,
    /// The location being read, followed by the locations still to try.
    places: VecDeque<CopyLocation>,
    open: Option<ByteStream>,
    digest: Option<Sha256>,
    /// Error messages from locations that may have the blob.
    failures: Vec<String>,
    waits_for_leader: bool,
}

impl BlobReader {
    fn new(storage: &ClusterStorage, blob: Blob, rest: Range<u64>, places: VecDeque<CopyLocation>) -> Self {
        Self {
            storage: storage.clone(),
            blob,
            rest,
            places,
            open: None,
            digest: None,
            failures: Vec::new(),
            waits_for_leader: false,
        }
    }

    fn of_all_places(storage: &ClusterStorage, blob: Blob, range: Range<u64>) -> Self {
        let range = range.start..range.end.min(blob.size);
        let digest = (range == (0..blob.size)).then(Sha256::new);
        let mut places = storage.remote_places(blob);
        places.push_front(storage.local_place());
        Self { digest, ..Self::new(storage, blob, range, places) }
    }

    async fn start(mut self) -> io::Result<ByteStream> {
        let first = self.next().await;
        // The survey reports what has no copy.
        if !first.as_ref().is_err_and(|error| error.kind() == ErrorKind::NotFound) {
            self.storage.parts.tasks.record_for(Task::BlobReads, hex::encode(self.blob.digest), &first);
        }
        let first = first?;
        let rest = stream::try_unfold(self, |mut reader| async move {
            Ok(reader.next().await?.map(|piece| (piece, reader)))
        });
        Ok(yield_after_each(stream::iter(first.map(Ok)).chain(rest)))
    }

    async fn next(&mut self) -> io::Result<Option<Bytes>> {
        while !self.rest.is_empty() {
            if self.places.is_empty() && self.waits_for_leader && self.storage.wait_out_absence().await {
                self.places = self.storage.remote_places(self.blob);
                self.failures.clear();
            }
            let Some(place) = self.places.front().copied() else { return Err(self.not_found_error()) };
            match self.next_at(place).await {
                Ok(piece) if piece.is_empty() => {}
                Ok(piece) => return self.accept(piece).await.map(Some),
                Err(error) => {
                    self.places.pop_front();
                    if error.kind() != ErrorKind::NotFound {
                        self.failures.push(format!("{}: {error}", self.storage.name(place)));
                    }
                }
            }
        }
        Ok(None)
    }

    async fn next_at(&mut self, place: CopyLocation) -> io::Result<Bytes> {
        let mut open = match self.open.take() {
            Some(open) => open,
            None => self.open_at(place).await?,
        };
        let fits = |piece: &Bytes| piece.len() as u64 <= self.rest.end - self.rest.start;
        let piece = open.try_next().await?.filter(fits).ok_or_else(|| damaged_blob_error(self.blob))?;
        self.open = Some(open);
        Ok(piece)
    }

    /// Starts reading from one location. If it is slow to answer and there are alternatives, it moves to the
    /// end of the list, and gets the full timeout on its second try.
    async fn open_at(&mut self, place: CopyLocation) -> io::Result<ByteStream> {
        let can_fail_over =
            self.places.len() > 1 && place != self.storage.local_place() && !self.storage.is_suspect(place);
        tokio::select! {
            open = self.storage.read_at(place, self.blob, self.rest.clone()) => open,
            () = tokio::time::sleep(FAILOVER_TIMEOUT), if can_fail_over => {
                self.storage.suspect(place);
                self.places.push_back(place);
                Err(FetchError::TimedOut(FAILOVER_TIMEOUT).into())
            }
        }
    }

    /// Advances past a chunk and adds it to the digest. Fails on the last chunk if the digest does not match.
    async fn accept(&mut self, piece: Bytes) -> io::Result<Bytes> {
        self.rest.start += piece.len() as u64;
        if let Some(digest) = self.digest.take() {
            let bytes = piece.clone();
            let digest = self.digest.insert(blocking(move || Ok(digest.chain_update(bytes))).await?);
            if self.rest.is_empty() && digest.finalize_reset()[..] != self.blob.digest {
                return Err(damaged_blob_error(self.blob));
            }
        }
        Ok(piece)
    }

    fn not_found_error(&self) -> io::Error {
        match self.failures.is_empty() {
            true if self.storage.parts.bucket.get().is_some() => {
                io::Error::new(ErrorKind::NotFound, "neither the bucket nor a node has a copy any more")
            }
            true => io::Error::new(ErrorKind::NotFound, "no node has a copy any more"),
            false => io::Error::other(format!("cannot read any copy ({})", self.failures.join("; "))),
        }
    }
}

//! Finds statements in the segments, by the digest of a file or by their artifact.

use std::cmp::Reverse;
use std::convert::Infallible;
use std::io;

use domain::{AttemptId, Blob, Digest};
use futures::{StreamExt, TryStreamExt, stream};
use history::{Entries, KeyMatch};
use replication::{ClusterStorage, IndexKind};
use storage::blobs::Source;
use traced::blocking;

use crate::envelope::Envelope;
use crate::segment::{self, HEADER_BYTES, IndexEntry, Summary};

const MAX_CONCURRENT_READS: usize = 16;
/// The peer's index has only this much of each key. A chance match costs two reads.
const INDEXED_KEY_BYTES: usize = 8;

/// Keeps this peer's index of which segment has which key, until the future is dropped.
pub async fn maintain(storage: &ClusterStorage) -> Infallible {
    let entries = |segment: Vec<u8>| {
        Ok(Entries::Keys(
            segment::keys(&segment)?.iter().map(|key| key[..INDEXED_KEY_BYTES].to_vec()).collect(),
        ))
    };
    storage.keep_index(IndexKind::Statements, entries).await
}

pub struct Index<'a> {
    pub source: &'a dyn Source,
    pub segments: Vec<Blob>,
}

impl IndexEntry {
    /// Sorts the newest attempt first.
    #[must_use]
    pub fn position(&self) -> (Reverse<AttemptId>, &str) {
        (Reverse(self.attempt), &self.artifact)
    }
}

impl<'a> Index<'a> {
    /// Leaves out the segments that are known to lack `key`: a file's digest, or an [`crate::artifact_key`].
    pub async fn for_key(storage: &'a ClusterStorage, mut segments: Vec<Blob>, key: Digest) -> Self {
        let wanted = KeyMatch::Exactly(key[..INDEXED_KEY_BYTES].to_vec());
        let others = storage.blobs_without(IndexKind::Statements, wanted).await;
        segments.retain(|blob| !others.contains(blob));
        Self { source: storage, segments }
    }

    /// Returns the first `limit` wanted artifacts that have a file with this digest, in the order of
    /// [`IndexEntry::position`].
    pub async fn find_file(
        &self,
        digest: Digest,
        limit: usize,
        is_wanted: impl Fn(&IndexEntry) -> bool,
    ) -> io::Result<Vec<(IndexEntry, Summary)>> {
        let (found, read) =
            self.search(digest, limit, |entry| !entry.path.is_empty() && is_wanted(entry)).await;
        read?;
        let with_summary =
            |(blob, entry)| async move { self.summary(blob, &entry).await.map(|summary| (entry, summary)) };
        stream::iter(found).map(with_summary).buffered(MAX_CONCURRENT_READS).try_collect().await
    }

    pub async fn find_statement(
        &self,
        attempt: AttemptId,
        artifact: &str,
        is_wanted: impl Fn(&IndexEntry) -> bool,
    ) -> io::Result<Option<Envelope>> {
        let found = self.search(segment::artifact_key(attempt, artifact), 1, |entry| {
            entry.path.is_empty() && is_wanted(entry)
        });
        let (mut found, read) = found.await;
        let Some((blob, entry)) = found.pop() else { return read.map(|()| None) };
        let [_, range] = entry.ranges();
        let summary = self.summary(blob, &entry).await?;
        let stored = self.source.read_to_vec(blob, range).await?;
        blocking(move || Ok(Some(Envelope::new(&zstd::decode_all(&stored[..])?, &summary.signature)))).await
    }

    /// Also returns whether all segments were read.
    async fn search(
        &self,
        key: Digest,
        limit: usize,
        is_wanted: impl Fn(&IndexEntry) -> bool,
    ) -> (Vec<(Blob, IndexEntry)>, io::Result<()>) {
        let each = stream::iter(self.segments.clone()).map(|blob| self.entries(blob, key));
        let mut each = each.buffered(MAX_CONCURRENT_READS);
        let mut found = Vec::new();
        let mut read = Ok(());
        while let Some(next) = each.next().await {
            let Ok((blob, entries)) = next.map_err(|error| read = Err(error)) else { continue };
            found.extend(entries.into_iter().filter(&is_wanted).map(|entry| (blob, entry)));
            found.sort_by(|(_, a), (_, b)| {
                (a.position(), !a.is_reproduced).cmp(&(b.position(), !b.is_reproduced))
            });
            found.dedup_by(|(_, a), (_, b)| a.position() == b.position());
            found.truncate(limit);
        }
        (found, read)
    }

    async fn entries(&self, blob: Blob, key: Digest) -> io::Result<(Blob, Vec<IndexEntry>)> {
        let range =
            segment::bucket_range(&self.source.read_to_vec(blob, 0..HEADER_BYTES as u64).await?, key[0])?;
        let stored = self.source.read_to_vec(blob, range.start as u64..range.end as u64).await?;
        blocking(move || {
            Ok((blob, segment::decode_bucket(&stored)?.into_iter().filter(|one| one.key == key).collect()))
        })
        .await
    }

    async fn summary(&self, blob: Blob, entry: &IndexEntry) -> io::Result<Summary> {
        let [range, _] = entry.ranges();
        Ok(codec::decode(&self.source.read_to_vec(blob, range).await?, codec::MAX_BYTES)?)
    }
}

#[cfg(test)]
mod tests {
    use domain::{JobId, RunId};
    use sha2::{Digest as _, Sha256};
    use storage::blobs::Blobs;

    use super::*;
    use crate::segment::SegmentWriter;

    fn attempt(run: u64) -> AttemptId {
        AttemptId { job: JobId { run: RunId(run.into()), index: 0 }, number: 1 }
    }

    fn digest(text: &str) -> Digest {
        Sha256::digest(text).into()
    }

    /// Each artifact has a file of its own, two that all have, and one whose digest is the key of run 99.
    fn segment(runs: std::ops::Range<u64>, is_reproduced: bool) -> Vec<u8> {
        let mut writer = SegmentWriter::default();
        for run in runs {
            let digests = [
                digest(&run.to_string()),
                digest("all"),
                digest("all"),
                segment::artifact_key(attempt(99), "dist"),
            ];
            let files = digests.into_iter().zip(["a", "b", "c", "d"].map(str::to_owned)).collect();
            let entry = IndexEntry::of_artifact(attempt(run), "dist", None, is_reproduced);
            let summary = Summary { run_number: run, ..Summary::default() };
            writer.add(entry, files, &summary, format!("{run} {is_reproduced}").as_bytes()).unwrap();
        }
        writer.finish().unwrap()
    }

    #[tokio::test]
    async fn erased_statement_leaves_no_trace_and_the_others_stay() -> io::Result<()> {
        let whole = segment(0..3, false);
        assert!(segment::without(&whole, |one| one.attempt == attempt(7))?.is_none());
        let (rest, left) = segment::without(&whole, |one| one.attempt == attempt(1))?.unwrap();
        // A text this short is not compressed.
        let has_text = |bytes: &[u8]| bytes.windows(7).any(|text| text == b"1 false");
        assert!(has_text(&whole) && !has_text(&rest) && left == 2);
        let dir = tempfile::tempdir()?;
        let blobs = Blobs::new(dir.path().to_owned());
        let index = Index { source: &blobs, segments: vec![blobs.put(&rest[..])?] };
        for run in 0..3 {
            assert_eq!(index.find_statement(attempt(run), "dist", |_| true).await?.is_some(), run != 1);
        }
        assert_eq!(index.find_file(digest("all"), 9, |_| true).await?.len(), 2);
        Ok(())
    }

    #[tokio::test]
    async fn merged_segments_answer_like_their_parts() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        let blobs = Blobs::new(dir.path().to_owned());
        let parts = vec![segment(0..30, false), segment(38..39, true), segment(30..40, false)];
        for segments in [vec![segment::merge(&parts)?], parts] {
            let mut index = Index {
                source: &blobs,
                segments: segments.iter().map(|one| blobs.put(&one[..]).unwrap()).collect(),
            };
            for run in 0..40 {
                let found = index.find_file(digest(&run.to_string()), 5, |_| true).await?;
                assert!(
                    matches!(&found[..], [(entry, summary)] if summary.run_number == run && entry.is_reproduced == (run == 38))
                );
                let expected = Some(Envelope::new(format!("{run} {}", run == 38).as_bytes(), &[]));
                assert_eq!(
                    format!("{:?}", index.find_statement(attempt(run), "dist", |_| true).await?),
                    format!("{expected:?}")
                );
            }
            let found = index.find_file(digest("all"), 3, |entry| entry.attempt != attempt(37)).await?;
            let found =
                Vec::from_iter(found.iter().map(|(entry, summary)| (summary.run_number, &*entry.path)));
            assert_eq!(found, [(39, "b"), (38, "b"), (36, "b")]);
            assert!(index.find_file(digest("none"), 3, |_| true).await?.is_empty());
            assert!(index.find_statement(attempt(99), "dist", |_| true).await?.is_none());

            index.segments.insert(0, Blob { digest: digest("lost"), size: 9000 });
            assert!(index.find_statement(attempt(1), "dist", |_| true).await?.is_some());
            assert!(index.find_statement(attempt(99), "dist", |_| true).await.is_err());
            assert!(index.find_file(digest("all"), 3, |_| true).await.is_err());
        }
        Ok(())
    }
}

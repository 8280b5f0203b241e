//! Writes finished runs into a segment, copies it, and then has them removed from the state. Runs on the leader.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;

use cluster_state::{ReplicaPolicy, RunGroup};
use domain::limits::MAX_HISTORY_COMMAND_BYTES;
use domain::{ArchivedOutput, Blob, CopyLocation, Digest, HistorySegment, OutputKind, RunId, Timestamp};
use history::segment::{self, ArchivedGroup, BundledBlob};
use metrics::counter;
use state_machine::ArchiveRuns;
use storage::blobs::{Blobs, Source as _};
use traced::blocking;

use crate::ClusterStorage;
use crate::metrics::ARCHIVED_RUNS;

/// A larger blob stays on its own. There are few of them for the size of a disk.
const MAX_BUNDLED_BYTES: u64 = 1 << 20;
/// A segment takes no further group once it has this much. Taking one group out writes all of it again.
const FULL_BYTES: usize = 32 << 20;
const FULL_JOBS: usize = 2048;
const FULL_BLOBS: usize = 8192;
/// What a blob adds to the command that restores its group, with the places of its copies.
const COMMAND_BYTES_PER_BLOB: usize = 256;

/// Collects the groups of one segment in memory.
#[derive(Default)]
pub struct SegmentBuilder {
    groups: Vec<(Vec<RunId>, u64)>,
    frames: Vec<Vec<u8>>,
    bundles: BTreeMap<OutputKind, Vec<u8>>,
    outputs: BTreeMap<OutputKind, ArchivedOutput>,
    finished_at: Timestamp,
    jobs: usize,
    blobs: usize,
    bytes: usize,
}

/// A segment whose blobs are on this node's disk.
pub struct SegmentFiles {
    /// Lists no copies yet.
    pub command: ArchiveRuns,
    pub blobs: Vec<Blob>,
}

impl SegmentBuilder {
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.bytes >= FULL_BYTES || self.jobs >= FULL_JOBS || self.blobs >= FULL_BLOBS
    }

    /// Returns whether one command could bring the group back. A larger one stays in the state.
    fn can_restore(group: &RunGroup) -> bool {
        let size =
            codec::size_of(group).saturating_add((group.blobs().len() * COMMAND_BYTES_PER_BLOB) as u64);
        size <= (MAX_HISTORY_COMMAND_BYTES - 4096) as u64
    }

    /// Adds a group. `contents` has the bytes of those of its blobs that go into bundles. Blocking.
    pub fn add(&mut self, group: RunGroup, contents: &BTreeMap<Blob, Vec<u8>>) -> io::Result<()> {
        let mut bundled = Vec::new();
        for (kind, blob) in group.blobs() {
            let output = self.outputs.entry(kind).or_default();
            self.blobs += 1;
            let Some(bytes) = contents.get(&blob) else {
                output.single.push(blob);
                continue;
            };
            let bundle = self.bundles.entry(kind).or_default();
            bundled.push(BundledBlob { blob, kind, offset: bundle.len() as u64 });
            bundle.extend(bytes);
            output.bundled += 1;
            self.bytes += bytes.len();
        }
        for (kind, bytes) in group.quota_bytes() {
            *self.outputs.entry(kind).or_default().quota_bytes.entry(group.repo()).or_default() += bytes;
        }
        for (_, run) in group.runs() {
            self.finished_at = self.finished_at.max(run.finished_at);
            self.jobs += usize::from(run.jobs).max(1);
        }
        self.groups.push((group.runs().map(|(id, _)| id).collect(), group.fingerprint()));
        let frame = ArchivedGroup { group, bundled }.to_frame()?;
        self.bytes += frame.len();
        self.frames.push(frame);
        Ok(())
    }

    /// Returns None if there is no group. Blocking.
    pub fn store(mut self, store: &Blobs) -> io::Result<Option<SegmentFiles>> {
        let runs = || self.groups.iter().flat_map(|(runs, _)| runs.iter().copied());
        let (Some(newest_run), runs) = (runs().max(), runs().count() as u32) else { return Ok(None) };
        let records = store.put(segment::join(&self.frames).as_slice())?;
        let mut blobs = vec![records];
        for (kind, bytes) in self.bundles {
            let bundle = store.put(bytes.as_slice())?;
            self.outputs.entry(kind).or_default().bundle = Some(bundle);
            blobs.push(bundle);
        }
        let segment = HistorySegment {
            records,
            runs,
            newest_run,
            finished_at: self.finished_at,
            outputs: self.outputs,
        };
        let command = ArchiveRuns { groups: self.groups, segment: Arc::new(segment), copies: Vec::new() };
        Ok(Some(SegmentFiles { command, blobs }))
    }
}

impl ClusterStorage {
    /// Moves groups of runs that finished on one day into as many segments as they need.
    pub async fn archive_runs(&self, groups: Vec<Vec<RunId>>) -> io::Result<()> {
        let mut groups = VecDeque::from(groups);
        while !groups.is_empty() {
            let builder = self.build_segment(&mut groups).await?;
            let store = self.parts.blobs.clone();
            let Some(SegmentFiles { mut command, blobs }) = blocking(move || builder.store(&store)).await?
            else {
                break;
            };
            command.copies = self.copy_new_blobs(&blobs).await?;
            let runs = command.segment.runs;
            self.propose_and_apply(command.into()).await.map_err(io::Error::other)?;
            counter!(ARCHIVED_RUNS).increment(runs.into());
            tracing::info!(runs, "moved finished runs out of memory");
        }
        Ok(())
    }

    async fn build_segment(&self, groups: &mut VecDeque<Vec<RunId>>) -> io::Result<SegmentBuilder> {
        let mut builder = SegmentBuilder::default();
        while !builder.is_full()
            && let Some(runs) = groups.pop_front()
        {
            let group = self.parts.replica.state().run_group(&runs);
            if group.runs().count() < runs.len() || !SegmentBuilder::can_restore(&group) {
                continue;
            }
            let contents = self.read_small_blobs(&group).await;
            builder = blocking(move || builder.add(group, &contents).map(|()| builder)).await?;
        }
        Ok(builder)
    }

    /// Leaves out what cannot be read now. The state goes on listing such a blob, so it is repaired or reported as lost.
    async fn read_small_blobs(&self, group: &RunGroup) -> BTreeMap<Blob, Vec<u8>> {
        let mut contents = BTreeMap::new();
        let mut bytes = 0;
        for (_, blob) in group.blobs() {
            if blob.size <= MAX_BUNDLED_BYTES
                && bytes < FULL_BYTES
                && self.has_live_copy(blob)
                && let Ok(read) = self.read_to_vec(blob, 0..blob.size).await
            {
                bytes += read.len();
                contents.insert(blob, read);
            }
        }
        contents
    }

    /// Copies local blobs that are about to replace others. Fails unless each is as safe as those.
    pub(super) async fn copy_new_blobs(&self, blobs: &[Blob]) -> io::Result<Vec<(Digest, CopyLocation)>> {
        let mut copies = Vec::new();
        for blob in blobs {
            let mut result = self.spread(*blob).await;
            let state = self.parts.replica.state();
            if !ReplicaPolicy::new(&state, self.replicas(&state)).survives_node_loss(&result.places) {
                return Err(io::Error::other(format!(
                    "cannot make enough copies ({})",
                    result.failures.join("; ")
                )));
            }
            result.places.push(self.local_place());
            copies.extend(result.places.into_iter().map(|place| (blob.digest, place)));
        }
        copies.sort_unstable();
        copies.dedup();
        Ok(copies)
    }
}

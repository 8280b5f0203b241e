//! What the state remembers of runs that have left it (docs/adr/0068).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::limits::DAY_MILLIS;
use crate::{ArtifactEntry, Blob, RepoId, RunId, Timestamp};

/// Old runs that finished on one day.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct HistorySegment {
    /// Holds the records of the runs.
    pub records: Blob,
    pub runs: u32,
    /// No run of the segment has a higher id.
    pub newest_run: RunId,
    /// No run of the segment finished later.
    pub finished_at: Timestamp,
    /// Lacks the kinds that have expired.
    pub outputs: BTreeMap<OutputKind, ArchivedOutput>,
}

/// Output that expires together. The variant order is part of the stored format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum OutputKind {
    Logs,
    /// The artifacts that expire on the day which ends at this time. None for those that stay with their run.
    Artifacts(Option<Timestamp>),
    /// Summaries, test results, and the artifacts of release 0.1.
    Files,
}

/// The blobs of one kind that the runs of a segment refer to.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ArchivedOutput {
    /// Holds the small blobs, one after the other. The state does not list them.
    pub bundle: Option<Blob>,
    /// How many blobs the bundle holds.
    pub bundled: u32,
    /// The blobs that stay on their own, once for each group of runs that refers to them.
    pub single: Vec<Blob>,
    /// What counts towards each repository's quota of artifacts.
    pub quota_bytes: BTreeMap<Option<RepoId>, u64>,
}

/// Why an attempt has no log any more. The variant order is part of the stored format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum LogRemoval {
    /// A maintainer has asked for it.
    Deleted,
    Expired,
}

/// Counts what some blobs of old runs hold.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct HistoryCounts {
    pub runs: u64,
    pub logs: u64,
    pub artifacts: u64,
}

impl OutputKind {
    #[must_use]
    pub fn of_artifact(entry: &ArtifactEntry) -> Self {
        Self::Artifacts(
            entry.expires_at.map(|at| Timestamp(at.0.div_ceil(DAY_MILLIS).saturating_mul(DAY_MILLIS))),
        )
    }
}

impl ArchivedOutput {
    pub fn blobs(&self) -> impl Iterator<Item = Blob> {
        self.bundle.into_iter().chain(self.single.iter().copied())
    }
}

impl HistorySegment {
    pub fn blobs(&self) -> impl Iterator<Item = Blob> {
        [self.records].into_iter().chain(self.outputs.values().flat_map(ArchivedOutput::blobs))
    }

    /// Adds what the blobs hold for which `is_counted` is true.
    pub fn count_into(&self, counts: &mut HistoryCounts, is_counted: impl Fn(Blob) -> bool) {
        counts.runs += if is_counted(self.records) { self.runs.into() } else { 0 };
        for (kind, output) in &self.outputs {
            let bundled = if output.bundle.is_some_and(&is_counted) { output.bundled.into() } else { 0 };
            let blobs = bundled + output.single.iter().filter(|blob| is_counted(**blob)).count() as u64;
            match kind {
                OutputKind::Logs => counts.logs += blobs,
                // An artifact is two blobs.
                OutputKind::Artifacts(_) => counts.artifacts += blobs.div_ceil(2),
                OutputKind::Files => counts.artifacts += blobs,
            }
        }
    }
}

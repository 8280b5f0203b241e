//! Decides which spares get the disk budget. Pure.

use std::collections::HashMap;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use domain::{Blob, Digest, JobId, RepoId};
use sha2::{Digest as _, Sha256};
use storage::caches::Paths;

use crate::store::Spare;

/// A request counts half as much after this time.
const HALF_LIFE: Duration = Duration::from_secs(4 * 3600);
/// A single request falls below this score after a day, and is forgotten.
const MIN_SCORE: f64 = 1.0 / 64.0;
const MAX_DEMANDS: usize = 256;

/// How to make a spare.
#[derive(Debug, Clone)]
pub enum Recipe {
    Checkout {
        repo: RepoId,
        commit: String,
    },
    /// Has a directory for each [`storage::caches::Root`].
    Cache {
        repo: RepoId,
        blob: Blob,
        paths: Arc<Paths>,
        owner: Option<(u32, u32)>,
    },
    Snapshot {
        repo: RepoId,
        /// The job that has asked for the snapshot.
        origin: Option<JobId>,
        blob: Blob,
        layer_offset: u64,
        base_image: String,
    },
    /// A directory of a compiler or a package manager, which is an object in a segment of the build cache.
    Directory {
        repo: RepoId,
        segment: Blob,
        range: Range<u64>,
    },
    /// A version of a tool. The node reaches its volume only through a job's container.
    Tool {
        repo: RepoId,
        /// Of the version's folder in the volume.
        identity: Digest,
    },
    /// A large layer of a rootless engine. Only an engine may unpack its archive.
    Layer {
        repo: RepoId,
        blob: Blob,
    },
}

/// Spares with the same key can stand in for each other.
pub type Key = (&'static str, RepoId, Digest, Option<(u32, u32)>);

impl Recipe {
    pub fn min_bytes(&self) -> u64 {
        match self {
            Self::Checkout { .. } | Self::Tool { .. } => 0,
            Self::Cache { blob, .. } | Self::Layer { blob, .. } => blob.size,
            Self::Directory { range, .. } => range.end - range.start,
            Self::Snapshot { layer_offset, .. } => *layer_offset,
        }
    }

    /// Returns whether the spare can be made or mended only while a job runs.
    pub fn needs_job(&self) -> bool {
        matches!(self, Self::Tool { .. } | Self::Layer { .. })
    }

    pub fn key(&self) -> Key {
        match *self {
            Self::Checkout { repo, .. } => ("checkout", repo, Digest::default(), None),
            Self::Cache { repo, blob, owner, .. } => ("cache", repo, blob.digest, owner),
            Self::Snapshot { repo, blob, .. } => ("snapshot", repo, blob.digest, None),
            Self::Directory { repo, segment, ref range } => {
                let object = Sha256::new_with_prefix(segment.digest).chain_update(range.start.to_le_bytes());
                ("directory", repo, object.finalize().into(), None)
            }
            Self::Tool { repo, identity } => ("tool", repo, identity, None),
            Self::Layer { repo, blob } => ("layer", repo, blob.digest, None),
        }
    }
}

pub struct Demand {
    pub recipe: Recipe,
    /// The number of requests, each weighted by its age at `asked_at`.
    pub score: f64,
    pub asked_at: Instant,
    /// The size of the last spare. A lower bound before the first.
    pub bytes: u64,
    /// The latest comes last. There are several if jobs have needed them at once.
    pub ready: Vec<Spare>,
}

impl Demand {
    pub fn score(&self) -> f64 {
        self.score * 0.5f64.powf(self.asked_at.elapsed().as_secs_f64() / HALF_LIFE.as_secs_f64())
    }
}

/// Gives the budget to the demands with the highest scores: first for one spare each, and then for their others.
/// Returns the first of them that has no spare, and the directories of the spares that do not fit.
pub fn plan(demands: &mut HashMap<Key, Demand>, mut bytes_left: u64) -> (Option<Recipe>, Vec<PathBuf>) {
    let mut ranked = Vec::from_iter(demands.drain().map(|(key, demand)| (demand.score(), key, demand)));
    ranked.sort_by(|one, other| other.0.total_cmp(&one.0));
    let is_remembered = |rank: usize, score: f64| rank < MAX_DEMANDS && score >= MIN_SCORE;
    let mut fits = |bytes: u64| bytes_left.checked_sub(bytes + 1).map(|left| bytes_left = left).is_some();

    let has_first = |(rank, (score, _, demand)): (usize, &(f64, Key, Demand))| {
        let is_possible = !demand.ready.is_empty() || !demand.recipe.needs_job();
        is_possible && is_remembered(rank, *score) && fits(demand.bytes)
    };
    let firsts = Vec::from_iter(ranked.iter().enumerate().map(has_first));

    let mut next = None;
    let mut unwanted = Vec::new();
    for (rank, (score, key, mut demand)) in ranked.into_iter().enumerate() {
        let count = demand.ready.len();
        let kept = if firsts[rank] { 1 + (1..count).filter(|_| fits(demand.bytes)).count() } else { 0 };
        unwanted.extend(demand.ready.drain(..count.saturating_sub(kept)).map(|spare| spare.directory));

        next = next.or_else(|| (firsts[rank] && demand.ready.is_empty()).then(|| demand.recipe.clone()));
        demands.extend(is_remembered(rank, score).then_some((key, demand)));
    }
    (next, unwanted)
}

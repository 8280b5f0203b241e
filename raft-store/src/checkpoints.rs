//! Keeps state hashes at recent log indexes, so that nodes can compare their states while the log grows.
//!
//! Nodes apply entries in different batches, so hashes are taken at fixed multiples that all nodes share.

use std::collections::{BTreeMap, VecDeque};

use cluster_state::ClusterState;
use domain::LogIndex;

/// A *stride* is a distance in log entries. For each stride, hashes are kept at the latest indexes that are
/// multiples of it. A small stride detects divergence quickly; a large one allows comparing with nodes that
/// lag behind.
pub const STRIDES: [u64; 3] = [16, 256, 4096];
pub const KEPT_PER_STRIDE: usize = 3;

/// Hashes of the state by log index.
pub type StateHashes = BTreeMap<LogIndex, u64>;

/// For each stride, the latest log indexes with their state hashes, oldest first.
#[derive(Debug, Default)]
pub struct Checkpoints([VecDeque<(LogIndex, u64)>; STRIDES.len()]);

impl Checkpoints {
    /// Whether a hash is kept at this index. The smallest stride divides the others.
    pub fn is_due(index: LogIndex) -> bool {
        index.is_multiple_of(STRIDES[0])
    }

    pub fn record(&mut self, index: LogIndex, state: &ClusterState) {
        let hash = state.hash();

        for (kept, stride) in self.0.iter_mut().zip(STRIDES) {
            if !index.is_multiple_of(stride) {
                continue;
            }
            if kept.len() == KEPT_PER_STRIDE {
                kept.pop_front();
            }
            kept.push_back((index, hash));
        }
    }

    pub fn all(&self) -> StateHashes {
        self.0.iter().flatten().copied().collect()
    }
}

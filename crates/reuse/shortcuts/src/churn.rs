//! Stops building snapshots of a set-up whose files differ in every commit, as with `pip install .` (docs/adr/0091).

use std::collections::VecDeque;

use domain::Digest;

const MAX_MISSES: usize = 8;

/// The jobs since the last hit that have missed because of their files. The newest comes first.
#[derive(Debug, Default)]
pub struct Churn(VecDeque<ChangedFiles>);

#[derive(Debug, Clone)]
pub struct ChangedFiles {
    pub commit: String,
    /// Of the commit's versions of the files that the set-up reads.
    pub digest: Digest,
}

impl Churn {
    pub fn record_hit(&mut self) {
        self.0.clear();
    }

    /// Returns whether a later commit would probably use a snapshot of these files.
    pub fn record_miss(&mut self, miss: ChangedFiles) -> bool {
        let others = Vec::from_iter(self.0.iter().filter(|other| other.commit != miss.commit));
        let is_promising = others.is_empty() || others.iter().any(|other| other.digest == miss.digest);
        self.0.push_front(miss);
        self.0.truncate(MAX_MISSES);
        is_promising
    }
}

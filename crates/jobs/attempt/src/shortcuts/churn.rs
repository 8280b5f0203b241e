//! Stops building snapshots of a set-up whose files differ in every commit, as with `pip install .` (docs/adr/0091).

use std::collections::VecDeque;

use domain::Digest;

const MAX_MISSES: usize = 8;

/// The jobs since the last hit that have missed because of their files. The newest comes first.
#[derive(Debug, Default)]
pub(crate) struct Churn(VecDeque<ChangedFiles>);

#[derive(Debug, Clone)]
pub(crate) struct ChangedFiles {
    pub(crate) commit: String,
    /// Of the commit's versions of the files that the set-up reads.
    pub(crate) digest: Digest,
}

impl Churn {
    pub(crate) fn record_hit(&mut self) {
        self.0.clear();
    }

    /// Returns whether a later commit would probably use a snapshot of these files.
    pub(crate) fn record_miss(&mut self, miss: ChangedFiles) -> bool {
        let others = Vec::from_iter(self.0.iter().filter(|other| other.commit != miss.commit));
        let is_promising = others.is_empty() || others.iter().any(|other| other.digest == miss.digest);
        self.0.push_front(miss);
        self.0.truncate(MAX_MISSES);
        is_promising
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn miss(churn: &mut Churn, commit: &str, files: u8) -> bool {
        churn.record_miss(ChangedFiles { commit: commit.to_owned(), digest: [files; 32] })
    }

    #[test]
    fn second_change_in_a_row_is_built_only_once_another_commit_has_it() {
        let mut churn = Churn::default();
        let pushes = [("a", 1), ("a", 1), ("b", 2), ("b", 2), ("c", 3), ("d", 2)];
        let built = pushes.map(|(commit, files)| miss(&mut churn, commit, files));
        assert_eq!(built, [true, true, false, false, false, true]);
        churn.record_hit();
        assert!(miss(&mut churn, "e", 4));
    }
}

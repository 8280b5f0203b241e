//! What the state keeps of failed and flaky tests. It keeps hashes, because names and messages are long (docs/adr/0087).

use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// Identifies a test and the way in which it failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TestFingerprint {
    pub name: u64,
    /// None if the message was not stored.
    pub message: Option<u64>,
}

impl TestFingerprint {
    /// Returns whether the same test failed with the same message. A missing message matches any other.
    #[must_use]
    pub fn matches(self, other: Self) -> bool {
        self.name == other.name && self.message.zip(other.message).is_none_or(|(own, other)| own == other)
    }
}

/// An attempt's failed and flaky tests for `apply`, which cannot read blobs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TestFingerprints {
    /// Empty if more than [`Self::MAX_TESTS`] have failed.
    pub failed: Vec<TestFingerprint>,
    /// The first tests that passed when their runner tried them again.
    pub flaky: Vec<TestFingerprint>,
    /// Whether the node has found all failed tests, and no other reason for the attempt's failure.
    pub are_only_cause: bool,
    /// The names of the failed tests that point to a file which the change has touched. None if those files are unknown.
    pub near_change: Option<Vec<u64>>,
}

impl TestFingerprints {
    /// Limits each list.
    pub const MAX_TESTS: usize = 20;

    /// Returns None if the changed files are unknown, or if the test is not listed as failed.
    #[must_use]
    pub fn points_to_change(&self, test: TestFingerprint) -> Option<bool> {
        let names = self.near_change.as_ref()?;
        self.failed.iter().any(|failed| failed.name == test.name).then(|| names.contains(&test.name))
    }
}

/// A failure of a test that has also passed on the same code.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Flake {
    pub test: TestFingerprint,
    /// Hash of the workflow's path and the job's key.
    pub job: u64,
    /// Hash of the commit's id.
    pub commit: u64,
    /// Hash of the branch's name. None for the default branch and other protected refs.
    pub branch: Option<u64>,
    pub at: Timestamp,
}

impl Flake {
    /// For how long a flake counts.
    pub const DAYS: u64 = 30;
    pub const MAX_PER_TEST: usize = 16;
    pub const MAX_TESTS_PER_REPO: usize = 500;

    #[must_use]
    pub fn counts_at(&self, now: Timestamp) -> bool {
        now.millis_since(self.at) <= Self::DAYS * 24 * 3_600_000
    }

    /// Returns whether this flake is recent, and the test has failed in the same job with the same message.
    #[must_use]
    pub fn explains(&self, failure: &Self) -> bool {
        self.job == failure.job && self.test.matches(failure.test) && self.counts_at(failure.at)
    }

    /// Returns whether both are on one unprotected branch. That branch may have brought a race with it.
    #[must_use]
    pub fn is_of_same_change(&self, failure: &Self) -> bool {
        self.branch.is_some() && self.branch == failure.branch
    }
}

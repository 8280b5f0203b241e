//! Reads what the state knows of flaky tests.

use domain::{AttemptId, Flake, RepoId, TestFingerprint};

use super::RunQueries;

impl RunQueries {
    pub(crate) fn is_test_evidence(&self, id: AttemptId) -> bool {
        self.state.is_test_evidence(id)
    }

    pub(crate) fn flake_record(&self, id: AttemptId, test: TestFingerprint) -> Option<Flake> {
        self.state.flake_record(id, test)
    }

    pub(crate) fn flakes_of(&self, repo: RepoId, test: TestFingerprint) -> &[Flake] {
        self.state.flakes_of(repo, test)
    }
}

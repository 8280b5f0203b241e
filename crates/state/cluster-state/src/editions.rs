//! Finds the defaults that the cluster and its repositories have (docs/adr/0051).

use domain::{Capability, Edition, NewDefault, Release, Repo, RepoId};

use crate::JobView;

impl JobView {
    /// Returns false for a repository that is not there.
    #[must_use]
    pub fn repo_has(&self, repo: RepoId, default: NewDefault) -> bool {
        self.repos().get(&repo).is_some_and(|repo| self.has_default(repo, default))
    }

    #[must_use]
    pub fn has_default(&self, repo: &Repo, default: NewDefault) -> bool {
        repo.has(default) || default.is_imposed_by(self.release())
    }

    /// Like `has_default`, for a default of the whole cluster.
    #[must_use]
    pub fn cluster_has(&self, default: NewDefault) -> bool {
        self.edition().has(default) || default.is_imposed_by(self.kept_release().unwrap_or(self.release()))
    }

    /// Returns the release whose imposed defaults the repository has, if that is newer than its edition.
    #[must_use]
    pub fn kept_release_of(&self, repo: &Repo) -> Option<Release> {
        let release = repo.kept_release.unwrap_or(self.release());
        (repo.edition().release() < release && !release.has(Capability::StrictEditions)).then_some(release)
    }

    /// Returns the release whose imposed defaults the cluster and its new repositories keep.
    #[must_use]
    pub fn kept_release(&self) -> Option<Release> {
        self.recorded_kept_release().get(&()).copied()
    }

    /// Returns the edition that new repositories get.
    #[must_use]
    pub fn edition(&self) -> Edition {
        let unrecorded = Edition::newest_in(self.release()).min(Edition::V0_3);
        self.recorded_edition().get(&()).copied().unwrap_or(unrecorded)
    }
}

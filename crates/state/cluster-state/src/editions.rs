//! Finds the defaults that the cluster and its repositories have (docs/adr/0051).

use domain::{Capability, Edition, NewDefault, Preset, Release, Repo, RepoId};

use crate::JobView;

impl JobView {
    /// Returns false for a repository that is not there.
    #[must_use]
    pub fn repo_has(&self, repo: RepoId, default: NewDefault) -> bool {
        self.repos().get(&repo).is_some_and(|repo| self.has_default(repo, default))
    }

    #[must_use]
    pub fn has_default(&self, repo: &Repo, default: NewDefault) -> bool {
        self.preset(repo.edition(), *repo.kept_release).has(default)
    }

    /// Like `has_default`, for a default of the whole cluster.
    #[must_use]
    pub fn cluster_has(&self, default: NewDefault) -> bool {
        self.preset(self.edition(), self.kept_release()).has(default)
    }

    /// The kept release is recorded only when the cluster agrees on 0.5. Until then, the agreed release decides.
    fn preset(&self, edition: Edition, kept_release: Option<Release>) -> Preset {
        Preset::from_stored(edition, kept_release.or(Some(self.release())))
    }

    /// Returns the release that has changed the preset of the repository, if that is newer than its edition.
    #[must_use]
    pub fn kept_release_of(&self, repo: &Repo) -> Option<Release> {
        let release = repo.kept_release.unwrap_or(self.release());
        (repo.edition().release() < release && !release.has(Capability::StrictEditions)).then_some(release)
    }

    /// Returns the release that has changed the preset of the cluster and of its new repositories.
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

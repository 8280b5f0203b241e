//! Finds the old rules that an entry of an old log must follow (docs/adr/0051).
//!
//! Once a cluster has agreed on release 0.7, nothing follows an old rule. Only `apply`, and what it calls, may ask here.

mod migration;
mod options;
mod repetition;
mod warm_ups;
mod workers;

pub use migration::{DefaultsChange, NO_BRANCH, find_preset, kept_options, replaced_options};
pub(crate) use options::default_in;
pub use options::{in_preset, write_defaults};

use domain::replay::{OldRule, Preset};
use domain::{Capability, Release, Repo, RepoId, RunId};

use crate::{ClusterState, JobView};

impl JobView {
    /// Returns the edition that new repositories get.
    #[must_use]
    pub fn preset(&self) -> Preset {
        let unrecorded = Preset::newest_in(self.release()).min(Preset::V0_3);
        self.recorded_defaults().get(&()).copied().unwrap_or(unrecorded)
    }

    /// Until release 0.7, a repository that is gone follows every old rule.
    #[must_use]
    pub fn repo_follows(&self, repo: RepoId, rule: OldRule) -> bool {
        if self.release().has(Capability::OneBehaviour) {
            return false;
        }
        self.repos().get(&repo).is_none_or(|repo| self.preset_of(repo).follows(rule))
    }

    pub(crate) fn has_fixed_job_size(&self, repo: &Repo) -> bool {
        self.release().has(Capability::StrictPresets) && self.preset_of(repo).follows(OldRule::FixedJobSize)
    }

    fn preset_of(&self, repo: &Repo) -> Preset {
        // Releases 0.3 and 0.4 gave the defaults of 0.3 to every edition. That is recorded only from release 0.5 on.
        let kept_release = repo.kept_release.unwrap_or(self.release());
        let least = if matches!(kept_release, Release::THIRD | Release::FOURTH) {
            Preset::V0_3
        } else {
            Preset::V0_2
        };
        repo.preset().max(least)
    }
}

impl ClusterState {
    /// Ad hoc runs have the cluster's edition.
    #[must_use]
    pub fn run_follows(&self, run: RunId, rule: OldRule) -> bool {
        match self.repo_of(run) {
            Some(repo) => self.repo_follows(repo, rule),
            None => self.preset().follows(rule),
        }
    }

    /// Returns why a warm-up was refused. The delivery stores these words.
    #[must_use]
    pub fn warm_up_refusal(&self) -> &'static str {
        if self.release.has(Capability::OneBehaviour) {
            "its mode has changed"
        } else {
            "its edition or mode has changed"
        }
    }
}

//! Switches the cluster and its repositories to another edition.

use cluster_state::{ClusterState, replay};
use domain::replay::Preset;
use domain::{Capability, Reply, Repo, RepoId, Right, Subject, invalid, not_found};
use serde::{Deserialize, Serialize};

use crate::Authority;
use crate::apply::{ApplyCommand, ApplyContext, ApplyResult};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwitchPreset {
    pub to: Preset,
    /// If true, new repositories get the edition too.
    pub includes_cluster: bool,
    pub repos: Vec<RepoId>,
}

impl SwitchPreset {
    /// Returns the action and the target for the audit log.
    pub(crate) fn describe(&self, state: &ClusterState) -> (&'static str, String) {
        let repos = self.repos.iter().filter_map(|id| state.repos.get(id));
        let names = Vec::from_iter(repos.map(|repo| repo.name.as_str())).join(",");
        ("edition.switch", format!("{} cluster={} {names}", self.to, self.includes_cluster))
    }
}

impl ApplyCommand for SwitchPreset {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Cluster)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        // A node of 0.6 may have proposed it just before the agreement.
        if context.has(Capability::OneBehaviour) {
            return Err(invalid("edition", "release 0.7 has no editions"));
        }
        if self.to < Preset::V0_3 {
            return Err(invalid("edition", "nothing goes back to 0.2, because that would lift protections"));
        }
        if let Some(unknown) = self.repos.iter().find(|id| !context.state.repos.contains(id)) {
            return Err(not_found("repository", unknown));
        }
        if self.includes_cluster {
            context.state.recorded_defaults.insert((), self.to);
            context.state.recorded_kept_release.remove(&());
        }
        let version = context.fence;
        for id in &self.repos {
            context
                .state
                .repos
                .update(id, |repo| *repo = Repo { version, ..replay::in_preset(repo, self.to) });
        }
        context.state.refresh_needed_releases();
        Ok(Reply::Done)
    }
}

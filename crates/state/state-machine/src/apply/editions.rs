//! Switches the cluster and its repositories to another edition.

use cluster_state::options;
use domain::{Edition, Release, Reply, Repo, RepoId, Right, Subject, invalid, not_found};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwitchEdition {
    pub to: Edition,
    /// If true, new repositories get the edition too.
    pub includes_cluster: bool,
    pub repos: Vec<RepoId>,
}

impl ApplyCommand for SwitchEdition {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Admin, Subject::Cluster)
    }

    fn since(&self) -> Release {
        self.to.release()
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        if self.to < Edition::V0_3 {
            return Err(invalid("edition", "nothing goes back to 0.2, because that would lift protections"));
        }
        if let Some(unknown) = self.repos.iter().find(|id| !context.state.repos.contains(id)) {
            return Err(not_found("repository", unknown));
        }
        if self.includes_cluster {
            context.state.recorded_edition.insert((), self.to);
            context.state.recorded_kept_release.remove(&());
        }
        let version = context.fence;
        for id in &self.repos {
            context
                .state
                .repos
                .update(id, |repo| *repo = Repo { version, ..options::in_edition(repo, self.to) });
        }
        context.state.refresh_needed_releases();
        Ok(Reply::Done)
    }
}

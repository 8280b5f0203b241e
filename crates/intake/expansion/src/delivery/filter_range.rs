//! Decides which changes the path filters of a push see: all since they were last asked (docs/adr/0064).

use std::collections::{BTreeMap, BTreeSet};

use cluster_state::ClusterState;
use domain::{Delivery, Event, EventKind, RepoId};
use git::{Error, Mirrors};

/// The ranges of all workflows of one event.
#[derive(Default)]
pub(super) struct FilterRanges {
    pub(super) of_branch: FilterRange,
    /// By path, for the workflows that were invalid.
    own: BTreeMap<String, FilterRange>,
}

impl FilterRanges {
    /// `event` is the delivery's, with its verified facts.
    pub(super) async fn find(
        state: &ClusterState,
        mirrors: &Mirrors,
        delivery: &Delivery,
        event: &Event,
    ) -> Self {
        let mut own = BTreeMap::new();
        if state.is_check_of_commit(delivery) {
            for (path, base) in state.own_filter_bases(delivery.repo, event) {
                let range = if base.is_empty() && event.is_of_default_branch() {
                    FilterRange::All
                } else if is_lost(mirrors, delivery.repo, base).await {
                    FilterRange::Lost(base.to_owned())
                } else {
                    FilterRange::Since(base.to_owned())
                };
                own.insert(path.to_owned(), range);
            }
        }
        Self { of_branch: FilterRange::find(state, mirrors, delivery, event).await, own }
    }

    pub(super) fn workflows_with_own_range(&self) -> BTreeSet<String> {
        self.own.keys().cloned().collect()
    }

    pub(super) fn for_workflow(&self, path: &str) -> &FilterRange {
        self.own.get(path).unwrap_or(&self.of_branch)
    }

    /// Returns None if the workflow's filters see what they would on GitHub.
    pub(super) fn warning(&self, path: &str) -> Option<String> {
        let cause = if self.own.contains_key(path) {
            "this workflow was invalid"
        } else {
            "an earlier push was lost or skipped"
        };
        Some(match self.for_workflow(path) {
            FilterRange::Event => return None,
            FilterRange::Since(base) => {
                let start = if base.is_empty() { "the start of the branch" } else { base.as_str() };
                format!("path filters saw all changes since {start}, because {cause}")
            }
            FilterRange::Lost(base) => {
                format!("path filters were ignored, because git no longer has {base} to compare with")
            }
            FilterRange::All => format!("path filters were ignored, because {cause} from the first push on"),
        })
    }
}

#[derive(Default)]
pub(super) enum FilterRange {
    /// The event's own changes.
    #[default]
    Event,
    /// Also the changes since this commit. If it is empty, since the branch has left the default branch.
    Since(String),
    /// Git no longer has this commit, for which the filters were last asked.
    Lost(String),
    /// The filters were never asked on the default branch, so every file is new to them.
    All,
}

impl FilterRange {
    async fn find(state: &ClusterState, mirrors: &Mirrors, delivery: &Delivery, event: &Event) -> Self {
        let repo = delivery.repo;
        let base = state.filter_base(delivery);
        // Without its `before`, another branch is compared with the default branch. That one has nothing to fall back on.
        let needs_before = event.kind == EventKind::Push
            && event.is_of_default_branch()
            && delivery.moves_ref()
            && state.commits_of_ref(repo, &event.git_ref).any(|commit| commit == event.before);
        let needed = base.or(needs_before.then_some(event.before.as_str())).unwrap_or_default();
        if is_lost(mirrors, repo, needed).await {
            return Self::Lost(needed.to_owned());
        }
        base.map_or(Self::Event, |base| Self::Since(base.to_owned()))
    }

    /// Returns None if nobody can tell what has changed.
    pub(super) async fn changed_paths(
        &self,
        mirrors: &Mirrors,
        repo: RepoId,
        event: &Event,
    ) -> Result<Option<Vec<String>>, Error> {
        let mut paths = match self {
            Self::Event => Vec::new(),
            Self::Since(base) => mirrors.changed_paths(repo, base, &event.commit).await?,
            Self::Lost(_) | Self::All => return Ok(None),
        };
        paths.extend(mirrors.changed_paths(repo, &event.before, &event.commit).await?);
        paths.sort_unstable();
        paths.dedup();
        Ok(Some(paths))
    }
}

async fn is_lost(mirrors: &Mirrors, repo: RepoId, commit: &str) -> bool {
    !commit.is_empty() && !mirrors.history_contains(repo, commit, commit).await
}

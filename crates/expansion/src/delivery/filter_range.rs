//! Decides which changes the path filters of a push see: all since they were last asked (docs/adr/0064).

use cluster_state::ClusterState;
use domain::{Delivery, Event, EventKind, NewDefault, RepoId};
use git::{Error, MAX_CHANGED_PATHS, Mirrors};

use super::commit_files::contains_word;

const AFTER_INVALID_RUN: &str =
    "path filters were ignored, because the last run of this workflow could not start";

pub(super) enum FilterRange {
    /// The event's own changes.
    Event,
    /// Also the changes since this commit. If it is empty, since the branch has left the default branch.
    Since(String),
    /// Git no longer has this commit, for which the filters were last asked.
    Lost(String),
}

impl FilterRange {
    pub(super) async fn find(
        state: &ClusterState,
        mirrors: &Mirrors,
        delivery: &Delivery,
        default_ref: &str,
    ) -> Self {
        let Delivery { repo, ref event, .. } = *delivery;
        let base = state.filter_base(delivery);
        // Without its `before`, another branch is compared with the default branch. That one has nothing to fall back on.
        let needs_before = event.kind == EventKind::Push
            && event.git_ref == default_ref
            && delivery.moves_ref()
            && state.commits_of_ref(repo, default_ref).any(|commit| commit == event.before);
        let needed = base.or(needs_before.then_some(event.before.as_str())).unwrap_or_default();
        if !needed.is_empty() && !mirrors.history_contains(repo, needed, needed).await {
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
            Self::Lost(_) => return Ok(None),
        };
        // The list of several pushes may be cut off where that of each would have been complete.
        if paths.len() >= MAX_CHANGED_PATHS {
            return Ok(None);
        }
        paths.extend(mirrors.changed_paths(repo, &event.before, &event.commit).await?);
        paths.sort_unstable();
        paths.dedup();
        Ok(Some(paths))
    }

    /// Returns a path and a warning for each workflow that may have path filters, if they see more than on GitHub.
    pub(super) fn warnings(
        &self,
        files: &[(String, Vec<u8>)],
        unfiltered: &[String],
    ) -> Vec<(Option<String>, String)> {
        let of_range = self.warning();
        let warnings = files.iter().filter_map(|(path, bytes)| {
            let warning = if unfiltered.contains(path) { AFTER_INVALID_RUN } else { of_range.as_deref()? };
            contains_word(bytes, "paths").then(|| (Some(path.clone()), warning.to_owned()))
        });
        warnings.collect()
    }

    fn warning(&self) -> Option<String> {
        Some(match self {
            Self::Event => return None,
            Self::Since(base) => {
                let start = if base.is_empty() { "the start of the branch" } else { base.as_str() };
                format!(
                    "path filters saw all changes since {start}, because an earlier push was lost or skipped"
                )
            }
            Self::Lost(base) => {
                format!("path filters were ignored, because git no longer has {base} to compare with")
            }
        })
    }
}

/// Returns the workflows that run whatever has changed. Their last run could not start, so changes may be unbuilt.
pub(super) fn unfiltered_workflows(
    state: &ClusterState,
    delivery: &Delivery,
    event: &Event,
    files: &[(String, Vec<u8>)],
) -> Vec<String> {
    if event.kind != EventKind::Push
        || !state.is_check_of_commit(delivery)
        || !state.repo_has(delivery.repo, NewDefault::FiltersSeeSkippedPushes)
    {
        return Vec::new();
    }
    let invalid = files.iter().filter(|(path, bytes)| {
        contains_word(bytes, "paths") && state.follows_invalid_run(delivery.repo, event, path)
    });
    invalid.map(|(path, _)| path.clone()).collect()
}

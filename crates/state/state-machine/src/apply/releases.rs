//! Raises the release that all nodes of the cluster have agreed on.

use std::sync::Arc;

use cluster_state::ClusterState;
use domain::{Allowance, Capability, Edition, Policy, Release, Reply, RepoGroup, TrustLevel, wrong_state};
use serde::{Deserialize, Serialize};

use super::copies::index_existing_blobs;
use super::latest_results::start_ref_verdicts;
use super::policy::refresh_scopes;
use super::ref_histories::start_ref_histories;
use super::run_numbers::start_workflow_run_numbers;
use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Raises the agreed release, because every node now has this release or a later one. All nodes may then use
/// its features, and none can go back to an earlier release.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaiseRelease {
    /// Must be later than the current release.
    pub to: Release,
}

impl ApplyCommand for RaiseRelease {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let state = &mut context.state;
        match state.next_release() {
            Some(next) if state.release < self.to && self.to <= next => {
                let from = std::mem::replace(&mut state.release, self.to);
                if !from.has(Capability::BlobCopies) {
                    // Every cluster begins at release 0.1. Without repositories, it has no defaults to keep.
                    let is_undecided = state.repos.is_empty() && state.recorded_edition.is_empty();
                    if self.to.has(Capability::Editions) && is_undecided {
                        state.recorded_edition.insert((), Edition::newest_in(self.to));
                    }
                    start_workflow_run_numbers(state);
                    index_existing_blobs(state);
                }
                if !from.has(Capability::RefHistory) && self.to.has(Capability::RefHistory) {
                    start_ref_histories(state);
                }
                if !from.has(Capability::RefVerdicts) && self.to.has(Capability::RefVerdicts) {
                    start_ref_verdicts(state);
                }
                if !from.has(Capability::StrictEditions) && self.to.has(Capability::StrictEditions) {
                    keep_behaviour_of(state, from);
                }
                if !from.has(Capability::StrictShadows) && self.to.has(Capability::StrictShadows) {
                    state.refresh_needed_releases();
                }
                if !from.has(Capability::MachineTrust) && self.to.has(Capability::MachineTrust) {
                    // Earlier releases have trusted every pool.
                    for pool in Vec::from_iter(context.state.pools.iter().map(|(name, _)| name.clone())) {
                        context.follow_pool_trust(&pool, TrustLevel::ProtectedRef);
                    }
                }
                Ok(Reply::Done)
            }
            _ => {
                let what = format!("release {}", self.to);
                let present = format!("at release {}", state.release);
                Err(wrong_state(what, present, "raising the cluster's release"))
            }
        }
    }
}

/// Records what the editions do not say about a release before 0.5 (docs/adr/0079).
fn keep_behaviour_of(state: &mut ClusterState, release: Release) {
    let of_cluster = state.edition();
    if of_cluster.release() < release {
        state.recorded_kept_release.insert((), release);
    }
    state.repos.update_all(|repo| {
        if repo.edition().min(of_cluster).release() < release {
            repo.kept_release = Some(release).into();
        }
    });
    // Release 0.1 had one queue, in the order of priority. A new cluster also begins there, but has no repository.
    if !release.has(Capability::QueuePolicy) && !state.repos.is_empty() && state.stored_policy.is_empty() {
        let all = RepoGroup { repos: vec!["*".to_owned()], allowance: Allowance::default() };
        let policy =
            Policy { aging_seconds: 24 * 3600, groups: [("all".into(), all)].into(), ..Policy::default() };
        state.stored_policy.insert((), Arc::new(policy));
        refresh_scopes(state);
    }
}

//! Finds the cache that the inputs of a step name, and records its use.

use std::time::Duration;

use cluster_state::JobView;
use common::system::System;
use domain::{CacheEntry, RepoId};
use storage::caches::{self, CacheAccess, Paths, key};

use crate::machine::step::RawInputs;
use crate::machine::workspace::Workspace;
use crate::node::services::NodeServices;

/// Timeout for the Raft proposal that records a cache hit.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(60);

pub fn input<'a>(with: &'a RawInputs, name: &str) -> &'a str {
    with.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map_or("", |(_, value)| value)
}

pub(crate) fn parse_paths(
    workspace: &Workspace,
    text: &str,
    with: &RawInputs,
) -> Result<Paths, caches::Error> {
    let paths = Paths::parse_on(workspace.system, text, &workspace.path)?;
    let is_for_all = input(with, "enableCrossOsArchive").trim().eq_ignore_ascii_case("true");
    Ok(if workspace.system == System::Windows && !is_for_all { paths.only_for_windows() } else { paths })
}

/// Returns the cache that a step with these inputs would restore.
pub fn best_match<'a>(
    state: &'a JobView,
    access: &CacheAccess,
    workspace: &Workspace,
    with: &RawInputs,
) -> Option<&'a CacheEntry> {
    let keys = key::parse_keys(input(with, "key").trim(), input(with, "restore-keys").trim()).ok()?;
    let paths = parse_paths(workspace, workspace.translate_paths(input(with, "path")).trim(), with).ok()?;
    access.find(state, paths.version(), &keys).map(|(entry, _)| entry)
}

/// Records a cache hit in the cluster. Errors are ignored, because the record only affects which caches are
/// removed first.
pub async fn record_use(node: &NodeServices, repo: RepoId, entry: &CacheEntry) {
    let CacheEntry { scope, key, version, .. } = entry.clone();
    let proposal = node.replica.propose(state_machine::UseCache { repo, scope, key, version }.into());
    if let Ok(Err(error)) = tokio::time::timeout(PROPOSE_TIMEOUT, proposal).await {
        tracing::debug!(%error, "cannot record the use of a cache");
    }
}

//! Packs this node's mirrors, and evicts them when they exceed the disk budget or their disk is low (docs/adr/0033).

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use cluster_state::Retention;
use common::tasks::Task;
use containers::eviction::{Budget, DiskSpace, Usage, shared_usage};
use domain::RepoId;
use domain::settings::RETENTION_HOURS;
use git::{Mirrors, UpkeepError};
use metrics::counter;
use tokio::time::sleep;

use super::services::NodeServices;
use crate::disk::budget::BudgetShares;
use crate::metrics::{EVICTIONS, MIRROR_KIND};

const EVICTION_INTERVAL: Duration = Duration::from_secs(30);
const PACKING_INTERVAL: Duration = Duration::from_secs(60);
/// Packing can take minutes before it fails.
const PACKING_RETRY_DELAY: Duration = Duration::from_secs(15 * 60);

pub async fn keep_packed(node: &NodeServices) -> Infallible {
    loop {
        sleep(PACKING_INTERVAL).await;
        let agreed_hours = node.replica.view().agreed_setting(&RETENTION_HOURS);
        let is_alone = node.replica.view().has_one_member() && agreed_hours.is_none();
        let retention = commit_retention(node.options.retention, agreed_hours, is_alone);
        let packing = pack_mirrors(&node.mirrors, node.blobs.reserve(), retention);
        let packed = node.tasks().watch(Task::MirrorPacking, packing).await;
        node.tasks().record(Task::MirrorPacking, &packed);
        if packed.is_err() {
            sleep(PACKING_RETRY_DELAY).await;
        }
    }
}

pub async fn keep_within_budget(node: &NodeServices) -> Infallible {
    let with_open_runs = || {
        let state = node.replica.view();
        state.runs().iter().filter(|(_, run)| run.outcome.is_none()).filter_map(|(_, run)| run.repo).collect()
    };
    loop {
        // The wait comes first, because a node that has just started may not know its open runs yet.
        sleep(EVICTION_INTERVAL).await;
        let evicted = evict_mirrors(&node.mirrors, node.options.budget, &node.budget_shares, with_open_runs);
        node.tasks().record_for(
            Task::DiskBudget,
            "mirrors",
            &node.tasks().watch(Task::DiskBudget, evicted).await,
        );
    }
}

/// Returns how long saved commits stay. A single node and a worker have no `agreed_hours`.
pub fn commit_retention(own: Retention, agreed_hours: Option<u64>, is_alone: bool) -> Duration {
    // Several peers delete no runs until they agree.
    let fallback_hours = if is_alone { 0 } else { Retention::default().with_defaults().run_hours };
    let run_hours = own.run_hours.max(agreed_hours.unwrap_or(fallback_hours));
    Duration::from_secs(Retention { run_hours, ..own }.with_defaults().run_hours * 3600)
}

/// Leaves `min_free` bytes of the disk alone. Keeps the commits that evictions have saved for the `retention` of runs.
/// Goes on after an error, and returns the first.
async fn pack_mirrors(mirrors: &Mirrors, min_free: u64, retention: Duration) -> Result<(), UpkeepError> {
    let mut result = Ok(());
    for mirror in mirrors.list().await? {
        let room = measure_disk(mirrors).map_or(u64::MAX, |disk| disk.free.saturating_sub(min_free));
        result = result.and(mirrors.expire_saved_commits(&mirror, retention).await);
        result = result.and(mirrors.pack(&mirror, room).await);
    }
    result
}

/// Evicts the least recently used mirrors while there is pressure, except those of the `needed` repositories. Goes on after
/// an error, and returns the first.
pub async fn evict_mirrors(
    mirrors: &Mirrors,
    budget: Budget,
    shares: &BudgetShares,
    needed: impl Fn() -> BTreeSet<RepoId>,
) -> Result<(), UpkeepError> {
    let all = mirrors.list().await?;
    let engine =
        shares.engine().unwrap_or_else(|| Usage { bytes: 0, budget: budget.limit(measure_disk(mirrors)) });
    let budget = Budget { bytes: Some(engine.budget), ..budget };
    let mut bytes: u64 = all.iter().map(|mirror| mirror.bytes).sum();
    // Finding them reads all runs, so it waits for pressure.
    let mut needed_repos = None;
    let mut result = Ok(());
    for mirror in all {
        let used = shared_usage(bytes, engine.bytes, engine.budget);
        let Some(reason) = budget.pressure(used, measure_disk(mirrors)) else { break };
        let is_recent =
            mirror.used_at.and_then(|time| time.elapsed().ok()).is_some_and(|idle| idle < budget.grace);
        if is_recent
            || mirror.owner.is_some_and(|repo| needed_repos.get_or_insert_with(&needed).contains(&repo))
        {
            continue;
        }
        match mirrors.evict(&mirror).await {
            Ok(Some(freed)) => {
                bytes -= freed;
                let reason = reason.as_str();
                tracing::info!(mirror = %mirror.path.display(), bytes = freed, reason, "removed the least recently used mirror");
                counter!(EVICTIONS, "kind" => MIRROR_KIND, "reason" => reason).increment(1);
            }
            Ok(None) => {}
            Err(error) => result = result.and(Err(error)),
        }
    }
    shares.set_mirrors(Usage { bytes, budget: engine.budget });
    result
}

/// Some file systems of virtual machines report no size.
fn measure_disk(mirrors: &Mirrors) -> Option<DiskSpace> {
    DiskSpace::measure(mirrors.root()).ok().filter(|disk| disk.total > 0)
}

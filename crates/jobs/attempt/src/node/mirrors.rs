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

pub(crate) async fn keep_packed(node: &NodeServices) -> Infallible {
    loop {
        sleep(PACKING_INTERVAL).await;
        let agreed_hours = node.replica.view().agreed_setting(&RETENTION_HOURS);
        let is_alone = node.replica.view().has_one_member();
        let retention = commit_retention(node.options.retention, agreed_hours, is_alone);
        let packing = pack_mirrors(&node.mirrors, node.blobs.reserve(), retention);
        let packed = node.tasks().watch(Task::MirrorPacking, packing).await;
        node.tasks().record(Task::MirrorPacking, &packed);
        if packed.is_err() {
            sleep(PACKING_RETRY_DELAY).await;
        }
    }
}

pub(crate) async fn keep_within_budget(node: &NodeServices) -> Infallible {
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
fn commit_retention(own: Retention, agreed_hours: Option<u64>, is_alone: bool) -> Duration {
    // Several peers delete no runs until they agree.
    let fallback_hours = if is_alone { 0 } else { Retention::default().longest_run_hours() };
    let run_hours = own.run_hours.max(agreed_hours.unwrap_or(fallback_hours));
    Duration::from_secs(Retention { run_hours, ..own }.longest_run_hours() * 3600)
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
async fn evict_mirrors(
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

#[cfg(test)]
mod tests {
    use fixtures::{GitServer, Result};
    use git::{CloneUrl, Source};

    use super::*;

    #[tokio::test]
    async fn pressure_evicts_the_oldest_mirrors_that_no_run_needs() -> Result {
        let server = GitServer::start("on: push\n")?;
        let directory = tempfile::tempdir()?;
        let mirrors = Mirrors::new(directory.path().to_owned(), Duration::from_secs(60));
        let repos = [1, 2, 3].map(RepoId);
        for repo in repos {
            let url = CloneUrl::parse(&server.url())?;
            mirrors
                .ensure_commit(&Source { repo, url, git_ref: String::new(), commit: String::new() })
                .await?;
        }
        let shares = BudgetShares::default();
        let left_after = async |budget| {
            evict_mirrors(&mirrors, budget, &shares, || [RepoId(1)].into()).await.unwrap();
            repos.map(|repo| mirrors.has_mirror(repo))
        };
        let ample = Budget { low: Some(0), grace: Duration::ZERO, ..Budget::default() };
        let low = Budget { low: Some(u64::MAX), ..ample };
        assert_eq!(left_after(ample).await, [true; 3]);
        assert_eq!(left_after(Budget { grace: Duration::MAX, ..low }).await, [true; 3]);
        shares.set_engine(Usage { bytes: 1, budget: shares.mirror_bytes() });
        assert_eq!(left_after(ample).await, [true, false, true]);
        assert_eq!(left_after(low).await, [true, false, false]);
        Ok(())
    }

    #[test]
    fn saved_commits_stay_for_the_longer_of_the_own_and_the_agreed_retention() {
        for (run_hours, agreed, is_alone, hours) in [
            (0, None, true, 9600),
            (5, None, true, 5),
            (5, None, false, 9600),
            (20_000, None, false, 20_000),
            (0, Some(720), false, 720),
            (900, Some(720), false, 900),
        ] {
            let own = Retention { run_hours, ..Retention::default() };
            assert_eq!(commit_retention(own, agreed, is_alone).as_secs(), hours * 3600);
        }
    }
}

//! Gets the images that attempts need, and keeps this node's images and volumes within their disk budget.

use std::time::Duration;

use common::tasks::Task;
use containers::eviction::{Eviction, EvictionPass, Usage};
use containers::{ContainerEngine, Error, Freshness, ReadyImage};
use domain::{AttemptId, RepoId, VolumeSet};
use metrics::counter;

use super::ContainerExecutor;
use super::pinned_images::PinnedImages;
use attempt::metrics::EVICTIONS;
use attempt::node::services::NodeServices;

/// How often to check the disk budget and free space. Must be shorter than the budget's grace period, so that
/// items in use are marked as used again before they can be evicted.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// An image that a container needs.
#[derive(Clone, Copy)]
pub(crate) struct ImageSource<'a> {
    pub(crate) executor: &'a ContainerExecutor,
    pub(crate) name: &'a str,
    pub(crate) credentials: Option<&'a (String, String)>,
}

impl ContainerExecutor {
    /// Decides which images an attempt may use while their registry does not confirm them.
    pub(crate) fn freshness(&self, attempt: AttemptId) -> Freshness {
        // Its user may be offline, and has pulled private images with a login that Troupe does not have.
        if self.node.options.is_for_local_run {
            return Freshness::Any;
        }

        let state = self.node.replica.view();
        let Some((run, job)) = state.runs().get(&attempt.job.run).zip(state.jobs().get(&attempt.job)) else {
            return Freshness::Confirmed;
        };
        let may_ship = job.environment.is_some() || cluster_state::may_ship_with(&run.event, *job.effects);
        if may_ship { Freshness::Confirmed } else { Freshness::Recent }
    }
}

impl ImageSource<'_> {
    pub(crate) async fn pull(self, freshness: Freshness) -> Result<ReadyImage, Error> {
        let engine = &self.executor.engine;
        match engine.sidecars() {
            Some(sidecars) => sidecars.ensure_image_as(self.name, self.credentials, freshness).await,
            None => engine.ensure_image(self.name).await.map(|()| ReadyImage::new(self.name)),
        }
    }

    /// Sends a request that needs the image. If the image has disappeared, pulls it again and retries once.
    /// Another node on the same engine may evict an image that no container uses yet.
    pub(crate) async fn with_repull<T, F>(self, request: impl Fn() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        match request().await {
            Err(Error::ImageGone(_)) => {
                tracing::info!(image = self.name, "pulling an image again that was removed")
            }
            answer => return answer,
        }
        self.pull(Freshness::Confirmed).await?;
        request().await
    }
}

/// Periodically evicts images and volumes to stay within the disk budget. Never returns.
pub(crate) async fn keep_within_budget(
    engine: &dyn ContainerEngine,
    pinned: &PinnedImages,
    node: &NodeServices,
) {
    let Some(sidecars) = engine.sidecars() else { return std::future::pending().await };
    let shares = &node.budget_shares;
    let tasks = node.tasks();
    let keeps_volumes = |repo: RepoId, set: VolumeSet| {
        let state = node.replica.view();
        // No new job gets an earlier generation.
        if set.generation < state.volume_generation(repo, node.options.node, set.scope) {
            return false;
        }
        // A peer may still be reading its log. A worker knows only the repositories of its jobs.
        !state.repos().contains(&repo) && !state.workers().contains(&node.options.node)
    };
    let mut was_over = false;
    loop {
        let pass = EvictionPass {
            needed_images: &pinned.names(),
            keeps_volumes: &keeps_volumes,
            mirror_bytes: shares.mirror_bytes(),
            removed: &record_eviction,
            tasks,
        };
        let evicted = tasks.watch(Task::DiskBudget, sidecars.evict(pass)).await;
        tasks.record_for(Task::DiskBudget, "images and volumes", &evicted);
        if let Ok(Usage { bytes, budget }) = evicted {
            shares.set_engine(Usage { bytes, budget });
            if bytes > budget && !was_over {
                tracing::warn!(
                    bytes,
                    budget,
                    "images and volumes that are in use exceed runner.disk_budget_mib"
                );
            }
            was_over = bytes > budget;
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

fn record_eviction(Eviction { kind, name, bytes, reason }: Eviction) {
    let kind = kind.as_str();
    let reason = reason.as_str();
    tracing::info!(kind, name, bytes, reason, "removed the least recently used image or volume");
    counter!(EVICTIONS, "kind" => kind, "reason" => reason).increment(1);
}

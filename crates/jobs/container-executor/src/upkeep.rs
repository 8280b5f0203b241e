//! What the executor does between jobs: it frees disk space, and prepares for the jobs that it expects.

use std::sync::Arc;

use common::tasks::Task;
use containers::Error;
use domain::{AttemptId, Fence, RepoId};
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;

use super::{ContainerExecutor, images, spare_recipes};

impl ContainerExecutor {
    /// Removes the volumes of the repositories for which `is_used` returns false.
    pub fn forget_repositories<'a>(
        &'a self,
        is_used: &'a (dyn Fn(RepoId) -> bool + Sync),
    ) -> BoxFuture<'a, Result<(), Error>> {
        match self.engine.sidecars() {
            Some(sidecars) => sidecars.forget_volumes(is_used),
            None => std::future::ready(Ok(())).boxed(),
        }
    }

    /// Keeps the trees of an attempt as spares. Call before its container is removed.
    pub async fn take_back_trees(&self, attempt: AttemptId, fence: Fence) {
        self.spares.take_back(attempt, fence).await;
    }

    /// Deletes what exceeds the disk budget. Never returns.
    pub fn keep_within_budget(&self) -> BoxFuture<'_, ()> {
        images::keep_within_budget(&*self.engine, &self.pinned_images, &self.node).boxed()
    }

    /// Prepares for the jobs that are likely to come, until `stop` fires.
    pub fn keep_prepared(self: Arc<Self>, stop: CancellationToken) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let activity = &self.node.activity;
            let spares = self.spares.keep_prepared(activity, |recipe, to| {
                let tasks = self.node.tasks();
                let is_possible = !recipe.needs_job();
                spare_recipes::fill(&self, recipe, to).inspect(move |prepared| {
                    if is_possible {
                        tasks.record_for(Task::Preparation, "spares", prepared);
                    }
                })
            });
            tokio::join!(stop.run_until_cancelled(spares), self.warm.keep_started(&stop));
        })
    }
}

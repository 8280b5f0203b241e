//! Offers container steps, spares and snapshots to the layers that do not know this executor.

use std::io;
use std::sync::Arc;

use containers::{ContainerRole, Error};
use domain::RepoId;
use futures::FutureExt;
use futures::future::BoxFuture;
use git::{Checkout, Remains};
use job_services::{Tree, TreePlace};
use safe_fs::Folder;
use storage::caches::{Paths, Root};

use super::machine::ContainerMachine;
use super::{container_files, container_step, requested_trees, reuse, spare_files};
use attempt::machine::container_features::{
    ContainerFeatures, ContainerStep, ContainerStepError, ContainerStepOutput, NameLookup, PlacedCache,
};
use attempt::machine::files::{CheckoutPlan, FilesError};
use attempt::machine::step::StepContext;

impl ContainerFeatures for ContainerMachine {
    fn engine(&self) -> Arc<dyn containers::ContainerEngine> {
        Arc::clone(&self.executor.engine)
    }

    fn choose_temp_path(&self, github_folder: Option<&str>) {
        // The workspace of a repository with this name would be inside of the temporary folder.
        let has_room = github_folder.is_some_and(|name| name != "_temp");
        let wants_githubs = self.is_isolated() && has_room;
        self.folders.choose_temp_path(&self.directories, wants_githubs);
    }

    fn names(&self, slot: u16) -> Option<NameLookup<'_>> {
        let sidecars = self.executor.engine.sidecars()?;
        Some(Box::new(move |role| sidecars.names(self.attempt, role, slot)))
    }

    fn expected_owner(&self) -> Option<(u32, u32)> {
        self.expected_owner.get().copied()
    }

    fn reclaimed_memory_mib(&self) -> Option<u32> {
        self.memory_guard.reclaimed_mib()
    }

    fn home<'a>(&'a self, step: &'a StepContext) -> BoxFuture<'a, Result<Option<String>, FilesError>> {
        container_files::home(self, step).boxed()
    }

    fn run_step<'a>(
        &'a self,
        context: &'a StepContext,
        step: ContainerStep,
    ) -> BoxFuture<'a, Result<ContainerStepOutput, ContainerStepError>> {
        container_step::run(self, context, step).boxed()
    }

    fn remove_step(&self, order: u32) -> BoxFuture<'_, Result<(), Error>> {
        let is_its = move |role: &ContainerRole| matches!(role, ContainerRole::Step(step) if u32::from(*step) == order);
        self.executor.try_remove_containers(self.attempt, self.fence, is_its).boxed()
    }

    fn speed_up_checkout<'a>(
        &'a self,
        step: &'a StepContext,
        own_repo: Option<RepoId>,
        checkout: &'a mut Checkout,
    ) -> BoxFuture<'a, ()> {
        spare_files::speed_up_checkout(self, step, own_repo, checkout).boxed()
    }

    fn keep_checkout<'a>(
        &'a self,
        step: &'a StepContext,
        plan: &'a CheckoutPlan,
        remains: Remains,
    ) -> BoxFuture<'a, ()> {
        spare_files::keep_checkout(self, step, plan, remains).boxed()
    }

    fn folder_for_cache(&self, root: Root, home: &str, paths: &Paths) -> Option<Folder> {
        self.folders.folder_for_cache(root, home, paths)
    }

    fn restore_spare_cache<'a>(
        &'a self,
        step: &'a StepContext,
        cache: &'a PlacedCache,
        is_exact: bool,
    ) -> BoxFuture<'a, io::Result<bool>> {
        spare_files::restore_cache(self, step, cache, is_exact).boxed()
    }

    fn expect_cache(&self, step: &StepContext, cache: &PlacedCache) {
        spare_files::expect_cache(self, step, cache);
    }

    fn lend_tree(&self, tree: Tree, place: TreePlace) -> BoxFuture<'_, io::Result<()>> {
        requested_trees::lend(self, tree, place).boxed()
    }

    fn restore_setup<'a>(&'a self, step: &'a StepContext) -> BoxFuture<'a, io::Result<()>> {
        reuse::setup::files::restore_setup(self, step).boxed()
    }
}

//! Speeds up checkouts and caches with files that the node has prepared, and can rename into the workspace.

use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;

use domain::{Blob, DockerAccess, RepoId};
use git::Checkout;
use storage::caches::Paths;
use storage::traced::blocking;

use super::machine::ContainerMachine;
use super::mounts;
use super::prepared::spares::{Again, Recipe, Spare};
use crate::job_files::cache::is_in_workspace;
use crate::machine::step::StepContext;

/// Lets a checkout of the run's own repository start from a spare, and share the mirror's objects.
pub(super) async fn speed_up_checkout(
    machine: &ContainerMachine,
    step: &StepContext,
    repo: RepoId,
    checkout: &mut Checkout,
) {
    if checkout.sparse.is_none() {
        checkout.spare = take_spare(machine, step, repo, &checkout.commit).await;
    }
    // An image built by the job's Docker engine may contain the workspace, but never the mirror's objects.
    let has_engine = step.docker == Some(DockerAccess::Rootful) || machine.directories.has_rootless_engine();
    let shared = step.visible_mirror.filter(|_| !has_engine);
    let objects = shared.map(|repo| mounts::git_objects(&step.node, repo));
    checkout.objects_seen_at = objects.map(|mount| machine.executor.path_in_job(&mount.from, &mount.to));
}

/// Moves an unpacked cache into the workspace. Returns false if there is no such spare.
pub(super) async fn restore_spare_cache(
    machine: &ContainerMachine,
    step: &StepContext,
    blob: Blob,
    paths: &Arc<Paths>,
    is_exact: bool,
) -> io::Result<bool> {
    let owner = machine.directories.owner().await?;
    let Some(recipe) = spare_recipe(step, blob, paths, owner) else { return Ok(false) };
    let again = if is_exact { Again::Likely } else { Again::Unlikely };
    let staging = machine.directories.staging.join(step.order.to_string());
    let workspace = machine.folders.workspace.clone();
    let write_guard = step.write_guard.clone();
    let Some(spare) = machine.executor.spares.take(recipe, staging, again).await else { return Ok(false) };
    let merge = move || {
        let _write_guard = write_guard;
        safe_fs::merge_tree(&spare.directory, workspace.open()?.as_fd())
    };
    blocking(merge).await.map(|()| true)
}

/// Notes that later jobs are likely to restore this cache.
pub(super) async fn expect_cache(
    machine: &ContainerMachine,
    step: &StepContext,
    blob: Blob,
    paths: Arc<Paths>,
) {
    if let Ok(owner) = machine.directories.owner().await
        && let Some(recipe) = spare_recipe(step, blob, &paths, owner)
    {
        machine.executor.spares.expect(recipe);
    }
}

async fn take_spare(
    machine: &ContainerMachine,
    step: &StepContext,
    repo: RepoId,
    commit: &str,
) -> Option<git::Spare> {
    let to = machine.directories.staging.join(format!("spare-{}", step.order));
    let recipe = Recipe::Checkout { repo, commit: commit.to_owned() };
    match machine.executor.spares.take(recipe, to, Again::Likely).await? {
        Spare { directory, recipe: Recipe::Checkout { commit, .. } } => {
            Some(git::Spare { directory, commit })
        }
        Spare { .. } => None,
    }
}

/// Returns None for a cache with files in the container, where nothing can be renamed to.
fn spare_recipe(
    step: &StepContext,
    blob: Blob,
    paths: &Arc<Paths>,
    owner: Option<(u32, u32)>,
) -> Option<Recipe> {
    let (repo, _) = step.repo.as_ref().filter(|_| is_in_workspace(paths))?;
    Some(Recipe::Cache { repo: *repo, blob, paths: Arc::clone(paths), owner })
}

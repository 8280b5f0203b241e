//! Gives a job its checkouts and caches as trees that the node has prepared, and lends them where it can get them back.

use std::io;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use domain::{RepoId, TrustLevel};
use git::{Checkout, Remains};
use safe_fs::{Merged, Passage};
use storage::caches::Root;
use traced::blocking;

use super::machine::ContainerMachine;
use super::spare_recipes;
use attempt::machine::container_features::PlacedCache;
use attempt::machine::files::CheckoutPlan;
use attempt::machine::step::StepContext;
use spares::Loan;
use spares::Recipe;
use spares::{Again, Spare};

/// Lets a checkout be renamed into the container. One of the run's own repository also starts from a spare.
pub(super) async fn speed_up_checkout(
    machine: &ContainerMachine,
    step: &StepContext,
    own_repo: Option<RepoId>,
    checkout: &mut Checkout,
) {
    checkout.passage = machine.passage().await;
    let Some(repo) = own_repo else { return };

    if checkout.sparse.is_none() {
        checkout.spare = take_checkout(machine, step, repo, &checkout.commit).await;
    }
}

async fn take_checkout(
    machine: &ContainerMachine,
    step: &StepContext,
    repo: RepoId,
    commit: &str,
) -> Option<git::Spare> {
    let spares = &machine.executor.spares;
    let to = machine.directories.staging.join(format!("spare-{}", step.order));
    let spare = spares.take(Recipe::Checkout { repo, commit: commit.to_owned() }, to, Again::Likely).await?;

    if spare.is_used {
        spares
            .prune(&spare)
            .await
            .inspect_err(|error| tracing::warn!(%error, "cannot clean a spare"))
            .ok()?;
    }
    let Recipe::Checkout { commit, .. } = spare.recipe else { return None };
    Some(git::Spare { directory: spare.directory, commit })
}

pub(super) async fn keep_checkout(
    machine: &ContainerMachine,
    step: &StepContext,
    plan: &CheckoutPlan,
    Remains { directory, inventory, merged }: Remains,
) {
    let Some(repo) = plan.own_repo else { return };
    let recipe = Recipe::Checkout { repo, commit: plan.commit.clone() };

    let inside = machine.folders.workspace_in_container().join(&plan.path);
    let entries = lent_entries(&merged, &inside, &directory).collect();
    let spare = Spare { directory, recipe, inventory: Arc::new(inventory), is_used: false };
    keep(machine, step.event.trust(), spare, entries).await;
}

/// Moves an unpacked cache to its folders. Returns false if it is quicker to unpack it there.
pub(super) async fn restore_cache(
    machine: &ContainerMachine,
    step: &StepContext,
    cache: &PlacedCache,
    is_exact: bool,
) -> io::Result<bool> {
    let executor = &machine.executor;
    let Some(recipe) = cache_recipe(step, cache).filter(|_| executor.spares.are_on()) else {
        return Ok(false);
    };
    let again = if is_exact { Again::Likely } else { Again::Unlikely };
    let directory = machine.directories.staging.join(format!("cache-{:016x}", rand::random::<u64>()));
    let passage = machine.passage().await;

    let spare = match executor.spares.take(recipe.clone(), directory.clone(), again).await {
        Some(spare) if !spare.is_used => spare,
        None if passage.is_none() => return Ok(false),
        used => {
            let fill = |recipe, directory| spare_recipes::fill(executor, recipe, directory);
            Box::pin(executor.spares.prepare(recipe, directory.clone(), used, fill)).await?
        }
    };

    let workspace = machine.folders.workspace_in_container();
    let cache = cache.clone();
    let write_guard = step.write_guard.clone();
    let merged = blocking(move || {
        let _write_guard = write_guard;
        merge_cache(&directory, &cache, &workspace, passage.as_deref())
    });
    keep(machine, step.event.trust(), spare, merged.await?).await;
    Ok(true)
}

/// Returns the entries that have left the spare. Blocking.
fn merge_cache(
    spare: &Path,
    cache: &PlacedCache,
    workspace: &Path,
    passage: Option<&Passage>,
) -> io::Result<Vec<(PathBuf, PathBuf)>> {
    let mut entries = Vec::new();
    for (root, folder) in &cache.folders.by_root {
        let tree = spare.join(root.name());
        let inside = match root {
            Root::Workspace => workspace,
            Root::Home => Path::new(cache.home.trim_start_matches('/')),
            Root::Container => Path::new(""),
        };

        let merged = safe_fs::merge_tree(&tree, folder.open()?.as_fd(), passage)?;
        cache.folders.update_shared_directories(*root, &cache.paths, &merged.shared)?;
        entries.extend(lent_entries(&merged, inside, &tree));
    }
    Ok(entries)
}

/// Notes that later jobs are likely to restore this cache.
pub(super) fn expect_cache(machine: &ContainerMachine, step: &StepContext, cache: &PlacedCache) {
    if let Some(recipe) = cache_recipe(step, cache) {
        machine.executor.spares.expect(recipe);
    }
}

fn cache_recipe(step: &StepContext, cache: &PlacedCache) -> Option<Recipe> {
    let (repo, _) = step.repo.as_ref()?;
    Some(Recipe::Cache {
        repo: *repo,
        blob: cache.blob,
        paths: Arc::clone(&cache.paths),
        owner: cache.folders.owner,
    })
}

pub(super) fn lent_entries(
    merged: &Merged,
    inside: &Path,
    tree: &Path,
) -> impl Iterator<Item = (PathBuf, PathBuf)> {
    merged.renamed.iter().map(|path| (inside.join(path), tree.join(path)))
}

/// Keeps a spare whose `entries` the job has got. Without any, the job has a copy.
pub(super) async fn keep(
    machine: &ContainerMachine,
    trust: TrustLevel,
    spare: Spare,
    entries: Vec<(PathBuf, PathBuf)>,
) {
    let spares = &machine.executor.spares;
    if !spares.are_on() {
        return;
    }
    if entries.is_empty() {
        return spares.put_back(spare).await;
    }

    // Nothing that a stranger's code has had goes to another job, however well the inventory would check it.
    let may_return = spare.inventory.is_exact && trust != TrustLevel::Fork;
    if let Some(passage) = machine.passage().await.filter(|_| may_return) {
        spares.loans.add(machine.attempt, machine.fence, Loan { spare, passage, entries });
    }
}

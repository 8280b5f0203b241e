//! Lends a job the tools and kept directories that its init asks for (docs/adr/0104).
//!
//! Any process of the job can ask. So the node reads only the job's volume of tools, and writes only into a folder of the
//! job's user.

use std::fs::{self, Permissions};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use domain::RepoId;
use futures::FutureExt;
use job_protocol::wire::LENT_TREE;
use job_services::{Tree, TreePlace};
use rustix::fs::{Stat, Timespec, fstat};
use safe_fs::{Changes, Folder, Inventory};
use sha2::{Digest, Sha256};
use traced::blocking;

use super::machine::ContainerMachine;
use super::reuse::tools::kept_tools_path;
use super::{spare_files, spare_recipes};
use spares::Recipe;
use spares::Spare;

pub(super) async fn lend(machine: &ContainerMachine, tree: Tree, place: TreePlace) -> io::Result<()> {
    let executor = &machine.executor;
    let state = executor.node.replica.view();
    let run = state.runs().get(&machine.attempt.job.run).ok_or(io::ErrorKind::NotFound)?;
    let repo = run.repo.filter(|_| executor.spares.are_on()).ok_or(io::ErrorKind::Unsupported)?;

    let root = machine.folders.root.clone();
    let destination = below_root(&place.destination)?;
    let user = machine.directories.owner().await?.map_or(0, |(user, _)| user);
    let opened = blocking(move || Ok((open_draft(&root, &place.draft, user)?, recipe(&root, repo, tree)?)));
    let ((draft, owner), (recipe, tool)) = opened.await?;

    let spare = prepare(machine, recipe, tool).await?;
    let directory = spare.directory.clone();
    let passage = machine.passage().await;
    let modified = place.modified.map(|tv_sec| Timespec { tv_sec, tv_nsec: place.modified_nanos.into() });
    let moved = blocking(move || {
        let inventory = Inventory::take(&directory, Changes { owner: Some(owner), modified }, None)?;
        Ok((inventory, safe_fs::merge_tree(&directory, draft.as_fd(), passage.as_deref())?))
    });
    let (inventory, merged) = moved.await?;

    // The tree is renamed whole, unless the job has put something in its way.
    let entries = match &merged.renamed[..] {
        [] => Vec::new(),
        _ => vec![(destination, spare.directory.join(LENT_TREE))],
    };
    let spare = Spare { inventory: Arc::new(inventory), ..spare };
    spare_files::keep(machine, run.event.trust(), spare, entries).await;
    Ok(())
}

fn below_root(path: &Path) -> io::Result<PathBuf> {
    let relative = path.strip_prefix("/").map_err(|_| io::ErrorKind::InvalidInput)?;
    let is_plain = relative.components().all(|part| matches!(part, Component::Normal(_)));
    is_plain.then(|| relative.to_owned()).ok_or_else(|| io::ErrorKind::InvalidInput.into())
}

/// Returns the folder and its owner. Blocking.
fn open_draft(root: &Folder, path: &Path, user: u32) -> io::Result<(OwnedFd, (u32, u32))> {
    let top = fstat(root.open()?)?;
    let draft = root.below(&below_root(path)?).open()?;
    let found = fstat(&draft)?;

    // A container whose root is not the node's numbers its users differently.
    if top.st_uid != 0 || found.st_dev != top.st_dev || found.st_uid != user {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    Ok((draft, (found.st_uid, found.st_gid)))
}

/// Also returns the folder of a tool. Only a job that can open that folder finds its spare. Blocking.
fn recipe(root: &Folder, repo: RepoId, tree: Tree) -> io::Result<(Recipe, Option<OwnedFd>)> {
    match tree {
        Tree::Directory { segment, range } => Ok((Recipe::Directory { repo, segment, range }, None)),
        Tree::Tool(tool) if tool.is_relative() && tool.iter().count() == 2 => {
            let folder = root.below(&below_root(&Path::new(&kept_tools_path()).join(tool))?).open()?;
            let Stat { st_dev, st_ino, st_ctime, st_ctime_nsec, .. } = fstat(&folder)?;
            let identity = Sha256::digest(format!("{st_dev} {st_ino} {st_ctime} {st_ctime_nsec}")).into();
            Ok((Recipe::Tool { repo, identity }, Some(folder)))
        }
        Tree::Tool(_) => Err(io::ErrorKind::InvalidInput.into()),
    }
}

async fn prepare(machine: &ContainerMachine, recipe: Recipe, tool: Option<OwnedFd>) -> io::Result<Spare> {
    let executor = &machine.executor;
    let directory = machine.directories.staging.join(format!("tree-{:016x}", rand::random::<u64>()));
    let max_bytes = executor.node.options.cache.bytes;

    let fill = move |recipe, directory: PathBuf| match tool {
        Some(tool) => blocking(move || copy_tool(&tool, &directory.join(LENT_TREE), max_bytes)).boxed(),
        None => spare_recipes::fill(executor, recipe, directory).boxed(),
    };
    Box::pin(executor.spares.obtain(recipe, directory, fill)).await
}

/// Blocking.
fn copy_tool(tool: &OwnedFd, to: &Path, max_bytes: u64) -> io::Result<()> {
    safe_fs::remove_tree(to)?;
    fs::create_dir(to)?;
    fs::set_permissions(to, Permissions::from_mode(0o755))?;
    safe_fs::copy_tree(tool.as_fd(), safe_fs::open_root(to)?.as_fd(), max_bytes)
}

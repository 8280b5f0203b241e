//! Gets a snapshot's files ready on this node: its image, and its trees.

use std::io::{self, Read};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use containers::prepared::snapshot_image;
use domain::Blob;
use futures::{StreamExt, TryStreamExt, stream};
use safe_fs::{Changes, Folder, Inventory, Passage};
use storage::caches::CHUNK_BYTES;
use storage::snapshots::{self, NewTimes, Tree};
use tokio::sync::mpsc;
use traced::{blocking, spawn_blocking};

use super::error::SnapshotError;
use crate::ContainerExecutor;
use crate::machine::ContainerMachine;
use crate::spare_files;
use attempt::machine::step::StepContext;
use attempt::node::services::NodeServices;
use spares::Spare;

/// Returns the name of the snapshot's image. Reads the blob only if the image does not exist yet.
pub(crate) async fn ensure_image(
    executor: &ContainerExecutor,
    blob: Blob,
    offset: u64,
    base: &str,
) -> Result<String, SnapshotError> {
    let name = snapshot_image(&blob.digest, base);
    let storage = executor.node.storage.clone();
    let layer = stream::once(async move {
        let mut layer = snapshots::open_layer(storage.fetch_and_open(blob).await?, offset)?;
        let (to, mut from) = mpsc::channel(2);
        // The thread ends when the stream is dropped.
        spawn_blocking(move || {
            loop {
                let mut chunk = Vec::with_capacity(CHUNK_BYTES);
                let read = (&mut layer).take(CHUNK_BYTES as u64).read_to_end(&mut chunk);
                if matches!(read, Ok(0)) || to.blocking_send(read.map(|_| chunk.into())).is_err() {
                    return;
                }
            }
        });
        Ok::<_, io::Error>(stream::poll_fn(move |context| from.poll_recv(context)))
    });
    let engine = executor.engine.preparing().ok_or(SnapshotError::PlainProcesses)?;
    engine.add_layer(&name, base, layer.try_flatten().boxed()).await?;
    Ok(name)
}

pub(crate) async fn unpack_trees(node: &NodeServices, blob: Blob, to: PathBuf) -> io::Result<()> {
    let archive = node.storage.fetch_and_open(blob).await;
    let unpack = move || std::fs::create_dir_all(&to).and_then(|()| snapshots::unpack_trees(archive?, &to));
    blocking(unpack).await
}

/// Puts the files in place that the steps of a reused set-up would have made.
pub(crate) async fn restore_setup(machine: &ContainerMachine, step: &StepContext) -> io::Result<()> {
    let unpacked = machine.directories.snapshot_trees();
    let write_guard = step.write_guard.clone();
    let passage = machine.passage().await;
    // A second call may find only a part of the trees.
    let recipe = machine.snapshot.lock().take();

    // The stores come first, so that a file that is also in the workspace gets its time from there.
    let mut targets = vec![(Tree::Stores, machine.folders.root.clone(), PathBuf::new())];
    for (tree, folder) in machine.folders.trees() {
        let inside = machine.folders.path_in_container(&folder);
        targets.push((tree, folder, inside));
    }

    let directory = unpacked.clone();
    let moved = blocking(move || {
        let _write_guard = write_guard;
        move_trees(&unpacked, &targets, passage.as_deref())
    });
    let (inventory, entries) = moved.await?;

    if let Some((recipe, inventory)) = recipe.zip(inventory) {
        let spare = Spare { directory, recipe, inventory: Arc::new(inventory), is_used: false };
        spare_files::keep(machine, step.event.trust(), spare, entries).await;
    }
    Ok(())
}

/// Each entry that has left a spare: its path below the container's root, and its place in the spare.
type Entries = Vec<(PathBuf, PathBuf)>;

/// Moves the unpacked trees to their folders, which have these paths below the container's root. Returns what the trees
/// had, unless they are gone for good. May be repeated after an interruption. Blocking.
fn move_trees(
    unpacked: &Path,
    targets: &[(Tree, Folder, PathBuf)],
    passage: Option<&Passage>,
) -> io::Result<(Option<Inventory>, Entries)> {
    let source = |tree: &Tree| Some(unpacked.join(tree.name())).filter(|path| path.is_dir());
    let times = NewTimes::choose(unpacked)?;
    // Setting a time counts as a change, so it comes before the inventory.
    for (tree, ..) in targets {
        source(tree).map_or(Ok(()), |source| times.apply(*tree, &Folder::new(source), &[]))?;
    }
    let is_in_container = targets.iter().all(|(_, folder, _)| folder.is_reachable());
    let inventory =
        is_in_container.then(|| Inventory::take(unpacked, Changes::default(), None).ok()).flatten();

    let mut entries = Vec::new();
    for (tree, target, inside) in targets {
        let mut renamed = Vec::new();
        if let Some(source) = source(tree) {
            let merged = safe_fs::merge_tree(&source, target.open()?.as_fd(), passage)?;
            entries.extend(spare_files::lent_entries(&merged, inside, &source));
            renamed = merged.renamed;
        }
        if *tree == Tree::Workspace {
            snapshots::repeat_edits(unpacked, target)?;
        }
        times.apply(*tree, target, &renamed)?;
    }
    Ok((inventory, entries))
}

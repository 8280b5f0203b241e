//! Fills the directories of spares.

use std::io::{self, Read, Seek, SeekFrom};
use std::path::PathBuf;

use job_protocol::wire::LENT_TREE;
use safe_fs::Folder;
use storage::caches::{self, Destinations, LocalFolders, Root};
use traced::blocking;

use super::ContainerExecutor;
use super::reuse::setup::files as snapshot_files;
use spares::Recipe;

/// The directory is empty, or has a part of the spare.
pub(super) async fn fill(executor: &ContainerExecutor, recipe: Recipe, directory: PathBuf) -> io::Result<()> {
    let node = &executor.node;
    match recipe {
        Recipe::Checkout { repo, commit } => node
            .mirrors
            .prepare_spare(repo, &git::Spare { directory, commit })
            .await
            .map_err(io::Error::other),
        Recipe::Cache { blob, paths, owner, .. } => {
            let archive = node.storage.fetch_and_open(blob).await?;
            let limits = node.options.cache;
            let unpacked = blocking(move || {
                let folders = Root::ALL.map(|root| (root, directory.join(root.name())));
                folders.iter().try_for_each(|(_, path)| std::fs::create_dir_all(path))?;

                let folders = LocalFolders::new(folders.map(|(root, path)| (root, Folder::new(path))), owner);
                let to = LocalFolders { keeps_existing: true, ..folders };
                caches::unpack(archive, blob.size, &paths, limits, Destinations::only(&to))
                    .map_err(io::Error::other)
            });
            unpacked.await.map(drop)
        }
        Recipe::Snapshot { blob, layer_offset, base_image, origin, .. } => {
            let image = snapshot_files::ensure_image(executor, blob, layer_offset, &base_image).await;
            executor.warm.snapshot_is_ready(origin, image.map_err(io::Error::other)?).await;
            snapshot_files::unpack_trees(node, blob, directory).await
        }
        Recipe::Directory { segment, range, .. } => {
            let mut segment = node.storage.fetch_and_open(segment).await?;
            let limits = node.options.cache;
            let unpacked = blocking(move || {
                segment.seek(SeekFrom::Start(range.start))?;
                let archive = segment.take(range.end - range.start);
                storage::kept_directories::unpack(archive, &directory.join(LENT_TREE), limits.entries)
            });
            unpacked.await
        }
        Recipe::Tool { .. } | Recipe::Layer { .. } => Err(io::Error::other("only a job can fill it")),
    }
}

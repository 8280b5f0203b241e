//! Fills the directories of spares.

use std::io;
use std::path::PathBuf;

use storage::caches::{self, Destinations};
use storage::traced::blocking;

use super::prepared::spares::Recipe;
use super::{ContainerExecutor, snapshot_files};

pub(super) async fn prepare(
    executor: &ContainerExecutor,
    recipe: Recipe,
    directory: PathBuf,
) -> io::Result<()> {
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
                let workspace =
                    caches::WorkspacePlace::Local { directory: &safe_fs::Folder::new(&directory), owner };
                let to = Destinations { workspace, home: "", container: io::sink() };
                caches::unpack(archive, blob.size, &paths, limits, to).map_err(io::Error::other)
            });
            unpacked.await.map(drop)
        }
        Recipe::Snapshot { blob, layer_offset, base_image, origin, .. } => {
            let image = snapshot_files::ensure_image(executor, blob, layer_offset, &base_image).await;
            executor.warm.snapshot_is_ready(origin, image.map_err(io::Error::other)?).await;
            snapshot_files::unpack_trees(node, blob, directory).await
        }
    }
}

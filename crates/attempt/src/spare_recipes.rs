//! Fills the directories of spares.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use storage::caches::{self, Destinations};
use storage::traced::blocking;

use crate::node::services::NodeServices;
use crate::prepared::spares::Recipe;
use crate::setup::files;

pub(crate) async fn prepare(
    node: &Arc<NodeServices>,
    recipe: Recipe,
    directory: PathBuf,
) -> Result<(), String> {
    match recipe {
        Recipe::Checkout { repo, commit } => node
            .mirrors
            .prepare_spare(repo, &git::Spare { directory, commit })
            .await
            .map_err(|e| e.to_string()),
        Recipe::Cache { blob, paths, owner, .. } => {
            let (archive, limits) = (node.storage.fetch_and_open(blob).await, node.options.cache);
            let unpacked = blocking(move || {
                let to = Destinations { workspace: &directory, owner, home: "", container: io::sink() };
                caches::unpack(archive?, blob.size, &paths, limits, to).map_err(io::Error::other)
            });
            unpacked.await.map(drop).map_err(|e| e.to_string())
        }
        Recipe::Snapshot { blob, layer_offset, base_image, origin, .. } => {
            let image = files::ensure_image(node, blob, layer_offset, &base_image).await?;
            node.warm.snapshot_is_ready(origin, image).await;
            files::unpack_trees(node, blob, directory).await
        }
    }
}

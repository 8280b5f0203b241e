//! Packs and restores the files of caches: in a shared workspace directly, and elsewhere as tar archives.

use std::io::{self, Seek};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use domain::{Blob, CacheEntry};
use storage::caches::archive::Archive;
use storage::caches::{self, ArchiveSummary, Destinations, Paths, Root, WorkspacePlace};
use storage::traced::{blocking, spawn_blocking};
use tokio_util::sync::CancellationToken;

use super::{JobFiles, warn_of_plain_links};
use crate::machine::files::{FileClock, FilesError};
use crate::machine::step::StepContext;

/// `is_exact` says whether the cache has the step's own key, so that the next run is likely to restore it too.
pub(crate) async fn restore(
    step: &StepContext,
    files: &Arc<JobFiles>,
    entry: &CacheEntry,
    paths: Arc<Paths>,
    is_exact: bool,
) -> Result<(), FilesError> {
    let blob = entry.blob();
    if let Some(containers) = files.machine.containers()
        && containers.restore_spare_cache(step, blob, &paths, is_exact).await?
    {
        return Ok(());
    }
    let owner = files.directories.owner().await?;
    // Verify the whole archive before unpacking it. Otherwise the job could continue with a partial cache.
    let mut archive = step.node.storage.fetch_and_open(blob).await?;
    let home = home_unless_shared(step, files, &paths).await?;
    let is_shared = home.is_none();
    let write_guard = step.write_guard.clone();
    let moved_files = Arc::clone(files);
    let mut unpack = move |container: &mut dyn io::Write| {
        let _write_guard = &write_guard;
        let JobFiles { node, layout, .. } = &*moved_files;
        let workspace = match layout.is_remote() {
            true => WorkspacePlace::Remote(&layout.workspace),
            false => WorkspacePlace::Local { directory: &layout.workspace_on_node, owner },
        };
        let places = Destinations { workspace, home: home.as_deref().unwrap_or_default(), container };
        archive.rewind()?;
        caches::unpack(&mut archive, blob.size, &paths, node.options.cache, places)
            .map(drop)
            .map_err(io::Error::other)
    };
    if is_shared {
        return Ok(blocking(move || unpack(&mut io::sink())).await?);
    }
    let written = files.machine.write_archive(Box::new(unpack)).await?;
    warn_of_plain_links(step, written.plain_links).await;
    Ok(())
}

/// Stores an archive of the matching files as a blob on this node.
pub(crate) async fn pack(
    step: &StepContext,
    files: &Arc<JobFiles>,
    paths: Arc<Paths>,
) -> Result<(Blob, ArchiveSummary), FilesError> {
    let home = home_unless_shared(step, files, &paths).await?.unwrap_or_default();
    let files = Arc::clone(files);
    let stop = CancellationToken::new();
    let _stop_with_the_step = stop.clone().drop_guard();
    spawn_blocking(move || write_blob(&files, &paths, &home, stop)).await.map_err(io::Error::from)?
}

/// Notes that later jobs are likely to restore this cache.
pub(crate) async fn expect_restore(step: &StepContext, files: &JobFiles, blob: Blob, paths: Arc<Paths>) {
    if let Some(containers) = files.machine.containers() {
        containers.expect_cache(step, blob, paths).await;
    }
}

/// Blocking.
fn write_blob(
    files: &JobFiles,
    paths: &Paths,
    home: &str,
    stop: CancellationToken,
) -> Result<(Blob, ArchiveSummary), FilesError> {
    let JobFiles { node, machine, layout, .. } = files;
    let reader = machine.archive_reader(FileClock::Machine, Some(stop));
    let mut archive =
        Archive::new(node.blobs.begin()?, node.options.cache)?.readable_by(node.replica.view().release());
    for (root, base) in
        [(Root::Workspace, layout.workspace.as_str()), (Root::Home, home), (Root::Container, "/")]
    {
        if matches!(root, Root::Workspace) && !layout.is_remote() {
            archive.add_workspace(&layout.workspace_on_node, paths)?;
            continue;
        }
        let is_wanted =
            |path: &Path, _| path.strip_prefix(base).is_ok_and(|path| paths.may_contain(root, path));
        for head in paths.search_roots(root) {
            let read = reader.as_ref().ok_or(FilesError::OutsideWorkspace)?;
            let top = Path::new("/").join(base).join(&head);
            let tar = if layout.is_remote() {
                read(&PathBuf::from_iter(top.components()), &is_wanted)?
            } else {
                let action = "read files of the container".to_owned();
                read(&top, &is_wanted).map_err(|source| caches::Error::Io { action, source })?
            };
            if let Some(tar) = tar {
                archive.add_container(tar, root, &head, paths)?;
            }
        }
    }
    let (summary, blob) = archive.finish()?;
    Ok((blob.finish()?, summary))
}

pub(crate) fn is_in_workspace(paths: &Paths) -> bool {
    paths.search_roots(Root::Home).is_empty() && paths.search_roots(Root::Container).is_empty()
}

/// Returns the step's home directory, or None if all paths are in a workspace that the job shares with the node.
async fn home_unless_shared(
    step: &StepContext,
    files: &JobFiles,
    paths: &Paths,
) -> Result<Option<String>, FilesError> {
    if !files.layout.is_remote() && is_in_workspace(paths) {
        return Ok(None);
    }
    Ok(Some(files.home(step).await?.ok_or(FilesError::OutsideWorkspace)?))
}

//! Packs and restores the files of caches: directly in the folders that the node can open, and elsewhere as tar
//! archives.

use std::io::{self, Seek};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use domain::{Blob, CacheEntry};
use storage::caches::archive::Archive;
use storage::caches::{self, ArchiveSummary, Destinations, LocalFolders, Paths, RemoteFolders, Root};
use tokio_util::sync::CancellationToken;
use traced::{blocking, spawn_blocking};

use super::{JobFiles, warn_of_plain_links};
use crate::machine::container_features::PlacedCache;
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
    let cache = Places::find(step, files, &paths).await?.for_blob(entry.blob(), paths);
    let is_local = is_local(&cache);
    if let Some(containers) = files.machine.containers().filter(|_| is_local)
        && containers.restore_spare_cache(step, &cache, is_exact).await?
    {
        return Ok(());
    }

    // Verify the whole archive before unpacking it. Otherwise the job could continue with a partial cache.
    let mut archive = step.node.storage.fetch_and_open(cache.blob).await?;
    let write_guard = step.write_guard.clone();
    let moved_files = Arc::clone(files);
    let mut unpack = move |container: &mut dyn io::Write| {
        let _write_guard = &write_guard;
        let JobFiles { node, layout, .. } = &*moved_files;
        let remote = RemoteFolders { workspace: &layout.workspace, home: &cache.home };
        let places = Destinations { local: &cache.folders, remote, container };
        archive.rewind()?;
        caches::unpack(&mut archive, cache.blob.size, &cache.paths, node.options.cache, places)
            .map(drop)
            .map_err(io::Error::other)
    };
    if is_local {
        return Ok(blocking(move || unpack(&mut io::sink())).await?);
    }
    let written = files.machine.write_archive(Box::new(unpack)).await?;
    warn_of_plain_links(step, written.plain_links).await;
    Ok(())
}

/// Stores an archive of the matching files as a blob on this node.
pub async fn pack(
    step: &StepContext,
    files: &Arc<JobFiles>,
    paths: Arc<Paths>,
) -> Result<(Blob, ArchiveSummary), FilesError> {
    let places = Places::find(step, files, &paths).await?;
    let files = Arc::clone(files);
    let stop = CancellationToken::new();
    let _stop_with_the_step = stop.clone().drop_guard();
    spawn_blocking(move || write_blob(&files, &paths, &places, stop)).await.map_err(io::Error::from)?
}

/// Notes that later jobs are likely to restore this cache.
pub(crate) async fn expect_restore(step: &StepContext, files: &Arc<JobFiles>, blob: Blob, paths: Arc<Paths>) {
    if let Some(containers) = files.machine.containers()
        && let Ok(places) = Places::find(step, files, &paths).await
        && let Some(cache) = Some(places.for_blob(blob, paths)).filter(is_local)
    {
        containers.expect_cache(step, &cache);
    }
}

/// Blocking.
fn write_blob(
    files: &JobFiles,
    paths: &Paths,
    Places { folders, home }: &Places,
    stop: CancellationToken,
) -> Result<(Blob, ArchiveSummary), FilesError> {
    let JobFiles { node, machine, layout, .. } = files;
    let reader = machine.archive_reader(FileClock::Machine, Some(stop));
    let mut archive = Archive::new(node.blobs.begin()?, node.options.cache)?;
    for (root, base) in
        [(Root::Workspace, layout.workspace.as_str()), (Root::Home, home), (Root::Container, "/")]
    {
        if let Some(folder) = folders.by_root.get(&root) {
            archive.add_folder(root, folder, paths)?;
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

/// Where a job has the files of a cache.
struct Places {
    /// Has those of the cache's roots that the node can open.
    folders: LocalFolders,
    /// Empty if all paths are in a workspace that the node can open.
    home: String,
}

impl Places {
    async fn find(step: &StepContext, files: &Arc<JobFiles>, paths: &Arc<Paths>) -> Result<Self, FilesError> {
        let is_remote = files.layout.is_remote();
        let home = if is_remote || used_roots(paths).any(|root| root != Root::Workspace) {
            files.home(step).await?.ok_or(FilesError::OutsideWorkspace)?
        } else {
            String::new()
        };
        let owner = files.directories.owner().await?;

        let files = Arc::clone(files);
        let paths = Arc::clone(paths);
        let open = move || {
            let folder_of = |root| match root {
                Root::Workspace => (!is_remote).then(|| files.layout.workspace_on_node.clone()),
                _ => files.machine.containers()?.folder_for_cache(root, &home, &paths),
            };
            let by_root = used_roots(&paths).filter_map(|root| Some((root, folder_of(root)?)));
            Ok(Self { folders: LocalFolders::new(by_root, owner), home })
        };
        Ok(blocking(open).await?)
    }

    fn for_blob(self, blob: Blob, paths: Arc<Paths>) -> PlacedCache {
        PlacedCache { blob, paths, folders: self.folders, home: self.home }
    }
}

fn used_roots(paths: &Paths) -> impl Iterator<Item = Root> {
    Root::ALL.into_iter().filter(|root| !paths.search_roots(*root).is_empty())
}

fn is_local(cache: &PlacedCache) -> bool {
    used_roots(&cache.paths).all(|root| cache.folders.by_root.contains_key(&root))
}

//! Writes the files of artifacts: in shared directories directly, and elsewhere through the engine.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

use futures::TryStreamExt;
use rustix::fs::OFlags;
use safe_fs::Folder;
use storage::artifacts::{Layout, Reader, write_file};
use tar::{EntryType, Header};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use traced::blocking;

use super::container_files::ContainerFiles;
use super::machine::ContainerMachine;
use attempt::machine::files::FilesError;
use attempt::machine::step::StepContext;

/// The init creates this file in the container, as the job's user.
const SPOOL: &str = "/troupe/spool";

pub(super) async fn write(
    machine: &ContainerMachine,
    step: &StepContext,
    layout: Layout,
    reader: Reader,
    folder: PathBuf,
) -> Result<(), FilesError> {
    let cancel = CancellationToken::new();
    let _stop_with_the_step = cancel.clone().drop_guard();
    let mut direct = layout.shared(&folder);
    // The node follows no link, but the engine does so within the container.
    if let Some((shared, path)) = direct.filter(|_| machine.is_isolated())
        && has_link(shared.on_node.clone(), path.to_owned()).await?
    {
        direct = None;
    }
    let Some((shared, folder)) = direct else {
        let container_files =
            ContainerFiles::open(machine).ok_or_else(|| io::Error::from(io::ErrorKind::Unsupported))?;
        return Ok(write_into_container(&container_files, reader, folder, cancel).await?);
    };
    let root = shared.on_node.clone();
    let folder = folder.to_owned();
    let owner = machine.directories.owner().await?;
    let write_guard = step.write_guard.clone();
    let written = blocking(move || {
        let _write_guard = write_guard;
        let root = root.open()?;
        reader.extract(&cancel, |file, bytes| {
            write_file(root.as_fd(), &folder.join(&file.path), file.mode, owner, bytes)
        })
    });
    Ok(written.await?)
}

async fn has_link(root: Folder, path: PathBuf) -> io::Result<bool> {
    blocking(move || {
        let opened = safe_fs::open_beneath(root.open()?.as_fd(), &path, OFlags::DIRECTORY);
        Ok(opened.is_err_and(|error| safe_fs::is_link_or_file(&error)))
    })
    .await
}

/// Extracts an artifact into a folder that exists only in the container.
async fn write_into_container(
    container_files: &ContainerFiles,
    reader: Reader,
    folder: PathBuf,
    cancel: CancellationToken,
) -> io::Result<()> {
    let container = container_files.clone();
    let files = reader.clone();
    let top = folder.clone();
    let prepared = blocking(move || {
        let header = job_tar_header(&container)?;
        // The engine would create missing directories as root, so list them in the archive with the job's
        // owner.
        let directories =
            if header.uid()? == 0 { Vec::new() } else { new_directories(&container, &files, &top)? };
        Ok((Box::new(header), directories))
    });
    let (mut header, directories) = prepared.await?;
    let uploaded = container_files.upload_tar(move |to| {
        let mut tar = tar::Builder::new(to);
        let mut append = |kind, path: &Path, mode, size, bytes: &mut dyn io::Read| {
            header.set_entry_type(kind);
            header.set_mode(mode);
            header.set_size(size);
            tar.append_data(&mut header, path.strip_prefix("/").unwrap_or(path), bytes)
        };
        for directory in directories {
            append(EntryType::Directory, &directory, 0o755, 0, &mut io::empty())?;
        }
        reader.extract(&cancel, |file, bytes| {
            append(EntryType::Regular, &folder.join(&file.path), file.mode, file.size, bytes)
        })?;
        tar.finish()
    });
    uploaded.await
}

/// Returns a tar header with the job's user and group ids inside the container. The ids and the modification
/// time come from the spool. Blocking.
fn job_tar_header(container_files: &ContainerFiles) -> io::Result<Header> {
    let gone = || io::Error::other(format!("the job has removed {SPOOL}"));
    let mut tar = tar::Archive::new(container_files.download_tar(SPOOL.as_ref())?.ok_or_else(gone)?);
    let spool = tar.entries()?.next().ok_or_else(gone)??;
    let mut header = Header::new_gnu();
    header.set_uid(spool.header().uid()?);
    header.set_gid(spool.header().gid()?);
    header.set_mtime(spool.header().mtime()?);
    Ok(header)
}

/// Returns the directories that the artifact needs and the container lacks, parents first. Existing
/// directories are left out, because a tar entry would change their owner and mode. Blocking.
fn new_directories(
    container_files: &ContainerFiles,
    reader: &Reader,
    folder: &Path,
) -> io::Result<Vec<PathBuf>> {
    let mut is_new = BTreeMap::from([(PathBuf::from("/"), false)]);
    let mut files = reader.files("");
    while let Some(file) = Handle::current().block_on(files.try_next())? {
        let path = folder.join(file.path);
        let unknown: Vec<_> = path.ancestors().skip(1).take_while(|one| !is_new.contains_key(*one)).collect();
        for directory in unknown.into_iter().rev() {
            let new = directory.parent().is_some_and(|parent| is_new[parent])
                || container_files.download_tar(directory)?.is_none();
            is_new.insert(directory.to_owned(), new);
        }
    }
    Ok(is_new.into_iter().filter_map(|(directory, new)| new.then_some(directory)).collect())
}

//! The files of an attempt's containers.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};

use domain::Timestamp;
use futures::FutureExt;
use futures::future::BoxFuture;
use machines::{SentTree, WriteSummary};
use rustix::fs::{AtFlags, Gid, Mode, OFlags, Uid, fchown, openat, unlinkat};
use rustix::io::Errno;
use storage::artifacts::{Layout, Reader};
use tokio_util::sync::CancellationToken;
use traced::blocking;

use super::container_files::ContainerFiles;
use super::machine::ContainerMachine;
use super::{artifact_files, node_runtime};
use attempt::machine::files::{
    ArchiveReader, ArchiveWriter, FileClock, FileOwner, FilesError, JobFile, MAX_EDITED_BYTES, MachineFiles,
    NewReports, TreeCopy,
};
use attempt::machine::step::StepContext;
use attempt::machine::workspace::Workspace;
use attempt::nodejs::Build;
use storage::hashes::{self, HashError};

impl MachineFiles for ContainerMachine {
    fn hash(
        &self,
        workspace: &Workspace,
        patterns: &[String],
        stop: &CancellationToken,
    ) -> Result<String, HashError> {
        hashes::hash_files(&self.folders.workspace, workspace.path.as_ref(), patterns, stop)
    }

    fn read(&self, workspace: &Workspace, path: &Path, limit: u64) -> Option<Vec<u8>> {
        hashes::read_workspace_file(&self.folders.workspace, workspace.path.as_ref(), path, limit)
    }

    fn edit(&self, _: &Workspace, file: &JobFile, change: &dyn Fn(&mut String)) -> io::Result<()> {
        let (root, path) = match file {
            JobFile::InWorkspace(path) => (self.folders.workspace.open()?, path.as_path()),
            JobFile::Temporary(name) => (self.folders.temp.open()?, Path::new(name)),
        };
        // Opening a named pipe must not wait.
        let file = File::from(safe_fs::open_beneath(root.as_fd(), path, OFlags::RDWR | OFlags::NONBLOCK)?);
        if !file.metadata().is_ok_and(|found| found.is_file() && found.len() < MAX_EDITED_BYTES) {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let old = io::read_to_string(io::Read::take(&file, MAX_EDITED_BYTES))?;
        let mut new = old.clone();
        change(&mut new);
        if new == old {
            return Ok(());
        }
        std::os::unix::fs::FileExt::write_all_at(&file, new.as_bytes(), 0)?;
        file.set_len(new.len() as u64)
    }

    fn write_private(
        &self,
        name: String,
        text: String,
        owner: FileOwner,
    ) -> BoxFuture<'_, io::Result<String>> {
        Box::pin(async move {
            let mode = Mode::from(if owner == FileOwner::AllOfJob { 0o644 } else { 0o600 });
            let owner = match owner {
                FileOwner::Job | FileOwner::AllOfJob => self.directories.owner().await?,
                FileOwner::Node => None,
            };
            let temp = self.folders.temp.clone();
            let path = format!("{}/{name}", self.temp_in_job());
            blocking(move || write_private_file(&temp.open()?, &name, &text, owner, mode)).await?;
            Ok(path)
        })
    }

    /// A container has the node's clock.
    fn archive_reader(&self, _: FileClock, stop: Option<CancellationToken>) -> Option<ArchiveReader> {
        Some(ContainerFiles::open(self)?.into_reader(stop.unwrap_or_default()))
    }

    fn write_archive(&self, mut write: ArchiveWriter) -> BoxFuture<'_, io::Result<WriteSummary>> {
        Box::pin(async move {
            let container = ContainerFiles::open(self).ok_or(io::ErrorKind::Unsupported)?;
            container.upload_tar(move |to: &mut dyn Write| write(to)).await?;
            Ok(WriteSummary { plain_links: 0 })
        })
    }

    fn send_tree(&self, _: TreeCopy) -> BoxFuture<'_, io::Result<Option<SentTree>>> {
        std::future::ready(Ok(None)).boxed()
    }

    fn new_reports(&self, _: &Workspace, _: Timestamp) -> io::Result<NewReports> {
        Ok(NewReports { folder: self.folders.workspace.clone(), is_cut: false })
    }

    fn write_artifact<'a>(
        &'a self,
        step: &'a StepContext,
        layout: Layout,
        artifact: Reader,
        folder: PathBuf,
    ) -> BoxFuture<'a, Result<(), FilesError>> {
        artifact_files::write(self, step, layout, artifact, folder).boxed()
    }

    fn missing_runtime<'a>(
        &'a self,
        image: &'a str,
        version: u16,
    ) -> BoxFuture<'a, Result<Option<Build>, FilesError>> {
        node_runtime::missing_runtime(self, image, version).boxed()
    }

    fn add_runtime(&self, version: u16, runtime: PathBuf) -> BoxFuture<'_, Result<(), FilesError>> {
        node_runtime::add_runtime(self, version, runtime).boxed()
    }
}

/// Creates a file. Follows no symlink, because the job can write to the directory.
fn write_private_file(
    directory: &OwnedFd,
    name: &str,
    text: &str,
    owner: Option<(u32, u32)>,
    mode: Mode,
) -> io::Result<()> {
    // An interrupted try of this step may have left the file behind.
    if let Err(error) = unlinkat(directory, name, AtFlags::empty())
        && error != Errno::NOENT
    {
        return Err(error.into());
    }
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let file = openat(directory.as_fd(), name, flags, mode)?;
    // The node's umask must not narrow the mode.
    rustix::fs::fchmod(&file, mode)?;
    if let Some((user, group)) = owner {
        fchown(&file, Some(Uid::from_raw(user)), Some(Gid::from_raw(group)))?;
    }
    File::from(file).write_all(text.as_bytes())
}

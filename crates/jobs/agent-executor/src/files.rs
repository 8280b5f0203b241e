//! The files of a job on another machine. The node decides by their names which of them it wants.

use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use domain::Timestamp;
use futures::FutureExt;
use futures::future::BoxFuture;
use machines::{FileKind, RemoteFile, SentTree, WriteSummary};
use rustix::fs::OFlags;
use safe_fs::Folder;
use storage::artifacts::{Layout, Reader, is_searched_for_reports, write_file};
use tokio_util::sync::CancellationToken;

use super::machine::AgentMachine;
use super::{hashes, node_runtime, trees};
use attempt::machine::files::{
    ArchiveReader, ArchiveWriter, FileClock, FileOwner, FilesError, JobFile, MAX_EDITED_BYTES, MachineFiles,
    NewReports, REPORT_LIMITS, TreeCopy,
};
use attempt::machine::step::StepContext;
use attempt::machine::workspace::Workspace;
use attempt::nodejs::Build;
use storage::hashes::HashError;

/// Allows for the delay with which the machine's clock was read.
const CLOCK_SLACK_MS: u64 = 2000;

impl AgentMachine {
    /// Copies the XML files that the job has written to `to`. Returns whether all have fit. Blocking.
    fn copy_reports(&self, workspace: &Path, since: Timestamp, to: &Path) -> io::Result<bool> {
        let files = self.agent().files_outside_steps();
        let relative = |file: &RemoteFile| file.path.strip_prefix(workspace).unwrap_or(&file.path).to_owned();
        let is_new = |file: &RemoteFile| files.node_time_ms(file).saturating_add(CLOCK_SLACK_MS) >= since.0;
        let mut found = files.find(workspace, false, &|file| match file.kind {
            FileKind::Directory => is_searched_for_reports(&relative(file), true),
            FileKind::File => is_searched_for_reports(&relative(file), false) && is_new(file),
            FileKind::Link | FileKind::Other => false,
        })?;
        // What a checkout or a build has just written may be any XML. The limits keep the latest files.
        found.retain(|file| file.kind == FileKind::File);
        let count = found.len();
        found.sort_by_key(|file| std::cmp::Reverse(file.modified_ms));
        found.truncate(REPORT_LIMITS.files as usize);
        let mut room = REPORT_LIMITS.bytes;
        found.retain(|file| room.checked_sub(file.size).map(|left| room = left).is_some());
        std::fs::create_dir_all(to)?;
        let root = safe_fs::open_root(to)?;
        files.read_each(
            &Vec::from_iter(found.iter().map(|file| file.path.as_path())),
            |index, _, from| {
                let file = &found[index];
                let mut from = io::BufReader::new(io::Read::take(from, file.size));
                write_file(root.as_fd(), &relative(file), 0o644, None, &mut from)?;
                let copy = File::from(safe_fs::open_beneath(root.as_fd(), &relative(file), OFlags::RDONLY)?);
                let time = UNIX_EPOCH.checked_add(Duration::from_millis(files.node_time_ms(file)));
                time.map_or(Ok(()), |time| copy.set_modified(time))
            },
        )?;
        Ok(found.len() == count)
    }
}

impl MachineFiles for AgentMachine {
    fn hash(
        &self,
        workspace: &Workspace,
        patterns: &[String],
        stop: &CancellationToken,
    ) -> Result<String, HashError> {
        hashes::hash_files(Arc::clone(&self.agent().connection), workspace, patterns, stop.clone())
    }

    fn read(&self, workspace: &Workspace, path: &Path, limit: u64) -> Option<Vec<u8>> {
        self.agent().files_outside_steps().read(&Path::new(&workspace.path).join(path), limit).ok()
    }

    fn edit(&self, workspace: &Workspace, file: &JobFile, change: &dyn Fn(&mut String)) -> io::Result<()> {
        let files = self.agent().files_outside_steps();
        let path = match file {
            JobFile::InWorkspace(path) => Path::new(&workspace.path).join(path),
            JobFile::Temporary(name) => self.agent().path(&format!("temp/{name}")).into(),
        };
        let file = files
            .inspect(&path)?
            .filter(|file| file.kind == FileKind::File)
            .ok_or(io::ErrorKind::InvalidData)?;
        let old = io::read_to_string(&files.read(&path, MAX_EDITED_BYTES)?[..])?;
        let mut new = old.clone();
        change(&mut new);
        if new == old {
            return Ok(());
        }
        files.write(|sender| sender.send_file(&path, file.mode, new.len() as u64, new.as_bytes())).map(drop)
    }

    /// The machine has only one user for the job.
    fn write_private(&self, name: String, text: String, _: FileOwner) -> BoxFuture<'_, io::Result<String>> {
        let agent = self.agent();
        let path = agent.path(&format!("temp/{name}"));
        let system = agent.facts.system;
        Box::pin(agent.with_files(move |files| {
            files.write(|sender| {
                sender.send_file(Path::new(&path), 0o600, text.len() as u64, text.as_bytes())
            })?;
            Ok(system.native_path(&path))
        }))
    }

    fn archive_reader(&self, clock: FileClock, stop: Option<CancellationToken>) -> Option<ArchiveReader> {
        let agent = self.agent();
        let files = stop.map_or_else(|| agent.files_outside_steps(), |stop| agent.files(stop));
        Some(Box::new(move |top, is_wanted| {
            let leads_on = |file: &RemoteFile| matches!(file.kind, FileKind::Directory | FileKind::Link);
            let times = files.clone();
            let time_of = move |file: &RemoteFile| match clock {
                FileClock::Machine => file.modified_ms / 1000,
                // Rounded up, so that a test report does not seem older than its step.
                FileClock::Node => times.node_time_ms(file).div_ceil(1000),
            };
            files.read_archive(top, &|file| is_wanted(&file.path, leads_on(file)), time_of)
        }))
    }

    fn write_archive(&self, mut write: ArchiveWriter) -> BoxFuture<'_, io::Result<WriteSummary>> {
        self.agent().with_files(move |files| files.write(|sender| sender.send_archive(&mut write))).boxed()
    }

    fn send_tree(&self, tree: TreeCopy) -> BoxFuture<'_, io::Result<Option<SentTree>>> {
        self.agent().with_files(move |files| trees::send(&files, tree)).boxed()
    }

    fn new_reports(&self, workspace: &Workspace, since: Timestamp) -> io::Result<NewReports> {
        let on_node = self.directories.staging.join("reports");
        let is_cut = !on_node.exists() && !self.copy_reports(Path::new(&workspace.path), since, &on_node)?;
        Ok(NewReports { folder: Folder::new(on_node), is_cut })
    }

    fn write_artifact<'a>(
        &'a self,
        step: &'a StepContext,
        _: Layout,
        artifact: Reader,
        folder: PathBuf,
    ) -> BoxFuture<'a, Result<(), FilesError>> {
        let write_guard = step.write_guard.clone();
        let written = self.agent().with_files(move |files| {
            let _write_guard = write_guard;
            files.write(|sender| {
                // The sender fails once the step has ended.
                artifact.extract(&CancellationToken::new(), |file, bytes| {
                    sender.send_file(&folder.join(&file.path), file.mode, file.size, bytes)
                })
            })
        });
        Box::pin(async move { Ok(written.await.map(drop)?) })
    }

    fn missing_runtime<'a>(
        &'a self,
        _: &'a str,
        version: u16,
    ) -> BoxFuture<'a, Result<Option<Build>, FilesError>> {
        node_runtime::missing_runtime(self.agent(), version).boxed()
    }

    fn add_runtime(&self, version: u16, runtime: PathBuf) -> BoxFuture<'_, Result<(), FilesError>> {
        node_runtime::add_runtime(self.agent(), version, runtime).boxed()
    }
}

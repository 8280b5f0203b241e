//! The scheduled backups on this peer's disk.

use std::fs::{self, DirBuilder, File};
use std::io::{self, BufReader, BufWriter, Write};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use common::oom_score;
use common::size;
use containers::eviction::DiskSpace;
use domain::{BackupFailure, BackupFile, ClusterId};
use raft_store::backup::{CapturedState, Contents};
use replication::ClusterStorage;
use traced::blocking;

use super::{names, rotation};

/// The folder's name in the data directory.
pub(super) const FOLDER: &str = "backups";
/// A backup has this name until it is verified. The name is fixed, so crashes leave at most one such file.
const UNFINISHED: &str = "unfinished";
/// Backups take at most one part in this many of the disk.
const DISK_PARTS: u64 = 20;
const BUFFER_BYTES: usize = 1 << 20;
const VERIFY_TIMEOUT: Duration = Duration::from_secs(30 * 60);
/// The exit code of `troupe cluster backup --verify` for a file that cannot be restored.
const EXIT_DAMAGED: i32 = 2;

/// Lists the scheduled backups in a folder, oldest first. Blocking.
pub(crate) fn list(path: &Path, own: Option<ClusterId>) -> io::Result<Vec<BackupFile>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        let size = match entry.metadata() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            metadata => metadata?.len(),
        };
        files.extend(entry.file_name().to_str().and_then(|name| names::parse(name, size)));
    }
    names::sort(&mut files, own);
    Ok(files)
}

#[derive(Clone)]
pub struct LocalFolder {
    pub path: PathBuf,
    /// The free space in bytes that a backup leaves on the disk.
    pub reserve: u64,
    /// This build's `troupe`, which verifies new backups.
    pub program: PathBuf,
}

impl LocalFolder {
    pub(super) async fn list(&self, own: ClusterId) -> io::Result<Vec<BackupFile>> {
        let path = self.path.clone();
        match blocking(move || list(&path, Some(own))).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            files => files,
        }
    }

    /// Writes a backup, verifies it, and only then gives it its name and rotates.
    pub(super) async fn add(
        &self,
        state: CapturedState,
        storage: ClusterStorage,
        own: ClusterId,
        name: String,
        keep: usize,
    ) -> Result<(), BackupFailure> {
        let added = async {
            let folder = self.clone();
            blocking(move || folder.write(&state, &storage, own)).await.map_err(storage_failure)?;
            self.verify().await?;
            let folder = self.clone();
            blocking(move || folder.publish(&name, own, keep)).await.map_err(storage_failure)
        };
        let added = added.await;
        if added.is_err() {
            // If this fails too, the next try overwrites the file.
            drop(tokio::fs::remove_file(self.path.join(UNFINISHED)).await);
        }
        added
    }

    fn write(&self, state: &CapturedState, storage: &ClusterStorage, own: ClusterId) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.path)?;
        let path = self.path.join(UNFINISHED);
        let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(path)?;
        let stored = list(&self.path, Some(own))?;
        // The state may have grown since the last backup.
        let expected = stored.last().map_or(0, |last| last.size + last.size / 4);
        let lacking = (self.reserve + expected).saturating_sub(DiskSpace::measure(&self.path)?.free);
        self.delete(rotation::to_free(&stored, lacking))?;
        let out = ReserveGuard { file: file.try_clone()?, folder: self.clone() };
        let mut writer = state.write(BufWriter::with_capacity(BUFFER_BYTES, out))?;
        // It would take the place of a whole one.
        if let Some(missing) = api::archive::pack_old_runs(state.state(), storage, &mut writer)?.first() {
            return Err(io::Error::other(format!(
                "some old runs are neither in this peer's index nor on {}: {}; if they are gone for good, run \
                 `troupe cluster forget-lost`",
                missing.node, missing.why
            )));
        }
        writer.end()?;
        file.sync_all()
    }

    /// Loads the state as a restore would. That takes as much memory as the node's own state, so a child process
    /// does it: if memory runs out, only the child ends.
    pub async fn verify(&self) -> Result<(), BackupFailure> {
        let failed = |why: String| BackupFailure::Storage(format!("cannot verify the new backup: {why}"));
        let mut command = tokio::process::Command::new(&self.program);
        command.args(["cluster", "backup", "--verify", "--"]).arg(self.path.join(UNFINISHED));
        // With a token, even an empty one, the command reads no saved login.
        command.env("TROUPE_TOKEN", "").env_remove("TROUPE_ADDR").env_remove("TROUPE_CA_CERT");
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()).kill_on_drop(true);
        let child = command.spawn().map_err(|error| failed(error.to_string()))?;
        if let Some(id) = child.id() {
            // Tells the kernel to end this process first. The child may have ended already.
            drop(tokio::fs::write(oom_score::file_of(id), oom_score::EXPENDABLE.to_string()).await);
        }
        let output = tokio::time::timeout(VERIFY_TIMEOUT, child.wait_with_output()).await;
        let output = output.map_err(io::Error::from).flatten().map_err(|error| failed(error.to_string()))?;
        let said = String::from_utf8_lossy(&output.stderr);
        let said = common::text::one_line(said.trim().trim_start_matches("troupe: "));
        match output.status.code() {
            Some(0) => Ok(()),
            Some(EXIT_DAMAGED) => Err(BackupFailure::Verification(said)),
            _ => Err(failed(format!("{said} ({})", output.status))),
        }
    }

    fn publish(&self, name: &str, own: ClusterId, keep: usize) -> io::Result<()> {
        fs::rename(self.path.join(UNFINISHED), self.path.join(name))?;
        File::open(&self.path)?.sync_all()?;
        let max_bytes = DiskSpace::measure(&self.path)?.total / DISK_PARTS;
        self.delete(rotation::surplus(&list(&self.path, Some(own))?, keep, max_bytes))?;
        // The new backup is good. As a failure it would be repeated, and rotate the older ones away.
        if let Err(error) = self.mark_damaged(name, own) {
            tracing::warn!(%error, "cannot check the older backups");
        }
        Ok(())
    }

    /// Reads the older backups again, because a disk can damage them long after they were verified.
    fn mark_damaged(&self, new_name: &str, own: ClusterId) -> io::Result<()> {
        let stored = list(&self.path, Some(own))?;
        for file in stored.iter().filter(|file| !file.is_damaged && file.name != new_name) {
            let path = self.path.join(&file.name);
            if let Err(error) = Contents::read(BufReader::with_capacity(BUFFER_BYTES, File::open(&path)?)) {
                tracing::warn!(name = file.name, %error, "found a damaged backup");
                fs::rename(&path, self.path.join(format!("{}{}", file.name, names::DAMAGED_SUFFIX)))?;
            }
        }
        Ok(())
    }

    fn delete(&self, files: &[BackupFile]) -> io::Result<()> {
        for file in files {
            fs::remove_file(self.path.join(&file.name))?;
            tracing::info!(name = file.name, "deleted an old backup");
        }
        Ok(())
    }
}

pub(super) fn storage_failure(error: impl ToString) -> BackupFailure {
    BackupFailure::Storage(error.to_string())
}

/// Refuses each write that would take the disk's reserve. Jobs use the disk meanwhile, so one check at the start
/// would not do.
struct ReserveGuard {
    file: File,
    folder: LocalFolder,
}

impl Write for ReserveGuard {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let LocalFolder { path, reserve, .. } = &self.folder;
        if DiskSpace::measure(path)?.free < reserve + bytes.len() as u64 {
            let why = format!(
                "too little disk space: a backup must leave {} free, which is twice raft.min_free_mib",
                size::format(*reserve)
            );
            return Err(io::Error::new(io::ErrorKind::StorageFull, why));
        }
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

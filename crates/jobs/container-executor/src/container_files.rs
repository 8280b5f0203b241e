//! Uses the container engine to read and write files that exist only in the job's container.

use std::io::{self, BufWriter, Read, Write};
use std::path::Path;
use std::sync::Arc;

use containers::{ContainerId, SidecarEngine};
use futures::{StreamExt, TryStreamExt};
use storage::caches::CHUNK_BYTES;
use tokio::runtime::Handle;
use tokio_util::io::{ReaderStream, StreamReader, SyncIoBridge};
use tokio_util::sync::CancellationToken;
use traced::blocking;

use super::ContainerExecutor;
use super::machine::ContainerMachine;
use attempt::machine::files::{ArchiveReader, FilesError};
use attempt::machine::step::StepContext;

/// Access to the files in the job's container.
#[derive(Clone)]
pub(super) struct ContainerFiles {
    executor: Arc<ContainerExecutor>,
    id: ContainerId,
}

impl ContainerFiles {
    /// Returns `None` if this node runs jobs as plain processes.
    pub(super) fn open(machine: &ContainerMachine) -> Option<Self> {
        let id = machine.container.get().filter(|_| machine.executor.engine.sidecars().is_some())?;
        Some(Self { executor: Arc::clone(&machine.executor), id: id.clone() })
    }

    fn sidecars(&self) -> io::Result<&dyn SidecarEngine> {
        Ok(self.executor.engine.sidecars().ok_or(io::ErrorKind::Unsupported)?)
    }

    /// Streams an absolute path as a tar archive. Returns `None` if the path does not exist. Blocking.
    pub(super) fn download_tar(&self, path: &Path) -> io::Result<Option<Box<dyn Read>>> {
        let downloaded =
            Handle::current().block_on(self.sidecars()?.download(&self.id, &path.to_string_lossy()));
        let Some(tar) = downloaded.map_err(io::Error::other)? else { return Ok(None) };
        Ok(Some(Box::new(SyncIoBridge::new(StreamReader::new(tar.map_err(io::Error::other))))))
    }

    pub(super) fn into_reader(self, cancel: CancellationToken) -> ArchiveReader {
        Box::new(move |path, _| {
            Ok(self
                .download_tar(path)?
                .map(|from| Box::new(CancellableReader { from, cancel: cancel.clone() }) as _))
        })
    }

    /// Runs `write` on a blocking thread and unpacks the tar archive it produces at the container's root. The
    /// engine locks the container meanwhile, so `write` must not call [`Self::download_tar`].
    pub(super) async fn upload_tar(
        &self,
        write: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        let (to, from) = tokio::io::duplex(2 * CHUNK_BYTES);
        let uploaded = async {
            // Wait for the first chunk, because `write` may do other work first. Skip the upload if the
            // archive is empty, which in tar means all zeros.
            let mut tar = ReaderStream::with_capacity(from, CHUNK_BYTES);
            let Some(first) = tar.try_next().await?.filter(|first| first[0] != 0) else { return Ok(()) };
            let tar = futures::stream::iter([Ok(first)]).chain(tar).boxed();
            self.sidecars()?.upload(&self.id, tar).await.map_err(io::Error::other)
        };
        let written = blocking(move || {
            let mut to = BufWriter::with_capacity(CHUNK_BYTES, SyncIoBridge::new(to));
            write(&mut to).and_then(|()| to.flush())
        });
        match tokio::join!(written, uploaded) {
            // Either failure can cause the other, so report both.
            (Err(written), Err(uploaded)) => Err(io::Error::other(UploadFailure { uploaded, written })),
            (written, uploaded) => written.and(uploaded),
        }
    }
}

struct CancellableReader {
    from: Box<dyn Read>,
    cancel: CancellationToken,
}

impl Read for CancellableReader {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        if self.cancel.is_cancelled() {
            Err(io::Error::other("the step has ended"))
        } else {
            self.from.read(to)
        }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{uploaded}; {written}")]
struct UploadFailure {
    #[source]
    uploaded: io::Error,
    written: io::Error,
}

/// Returns a step's home directory without a trailing slash, or None if this node runs jobs as plain processes.
pub(super) async fn home(
    machine: &ContainerMachine,
    step: &StepContext,
) -> Result<Option<String>, FilesError> {
    let Some(files) = ContainerFiles::open(machine) else { return Ok(None) };
    let home = find_home(step, files.sidecars()?, &files.id).await?;
    if !home.starts_with('/') || home.split('/').any(|part| part == "..") {
        return Err(FilesError::RelativeHome(home));
    }
    Ok(Some(home.trim_end_matches('/').to_owned()))
}

/// Returns the home directory that steps see. Tries the step's `HOME`, the container's `HOME`, then
/// `/etc/passwd`.
async fn find_home(
    ctx: &StepContext,
    sidecars: &dyn SidecarEngine,
    id: &ContainerId,
) -> Result<String, FilesError> {
    let home_in = |env: &[(String, String)]| {
        let home = env.iter().rev().find(|(name, value)| name == "HOME" && !value.is_empty());
        home.map(|(_, value)| value.clone())
    };
    // The engine does not know the variables of a job in a warm container.
    if let Some(home) = home_in(&ctx.env).or_else(|| ctx.container_home.clone()) {
        return Ok(home);
    }
    let config = sidecars.settings(id).await?;
    if let Some(home) = home_in(&config.env) {
        return Ok(home);
    }
    let user = config.user.split(':').next().filter(|user| !user.is_empty()).unwrap_or("0").to_owned();
    let downloaded = sidecars.download(id, "/etc/passwd").await?;
    let Some(tar) = downloaded else { return Ok("/root".to_owned()) };
    let read = blocking(move || {
        let mut tar = tar::Archive::new(SyncIoBridge::new(StreamReader::new(tar.map_err(io::Error::other))));
        let mut users = String::new();
        if let Some(entry) = tar.entries()?.next() {
            io::Read::read_to_string(&mut io::Read::take(entry?, 1 << 20), &mut users)?;
        }
        Ok(users)
    });
    let users = read.await.map_err(FilesError::Passwd)?;
    // Fallback for a user who is not in the image's `/etc/passwd`. The init uses the same default.
    let unknown = if user == "0" || user == "root" { "/root" } else { "/tmp" };
    Ok(home_from_passwd(&users, &user).unwrap_or_else(|| unknown.to_owned()))
}

pub fn home_from_passwd(users: &str, user: &str) -> Option<String> {
    let fields = users.lines().map(|line| line.split(':').collect::<Vec<_>>());
    let mut own = fields.filter(|fields| fields.first() == Some(&user) || fields.get(2) == Some(&user));
    own.next()?.get(5).filter(|home| !home.is_empty()).map(|home| (*home).to_owned())
}

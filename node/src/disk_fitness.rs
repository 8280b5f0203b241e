//! Lets a node start on a full disk, and keeps jobs away from it until they have room.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use actors::fitness::{Fitness, Obstacle};
use executors::ContainerWork;
use tokio::sync::watch;
use traced::blocking;

const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Installs the init. Each release has its own, so the first start after an upgrade needs space for it.
#[derive(Clone)]
pub(crate) struct InitInstaller {
    data: PathBuf,
    is_done: watch::Sender<bool>,
}

impl InitInstaller {
    /// A full disk is no error. Blocking.
    pub(crate) fn try_now(data: &Path) -> io::Result<Self> {
        let is_done = match init_binary::install(data) {
            Err(error)
                if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) =>
            {
                tracing::warn!(%error, "cannot install the init for containers; taking no jobs until there is space");
                false
            }
            installed => installed.map(|_| true)?,
        };
        Ok(Self { data: data.to_owned(), is_done: watch::Sender::new(is_done) })
    }

    pub(crate) fn path(&self) -> PathBuf {
        init_binary::path(&self.data)
    }

    /// Tries until the init is installed.
    pub(crate) async fn finish(self) {
        while !*self.is_done.borrow() {
            tokio::time::sleep(RETRY_DELAY).await;
            let data = self.data.clone();
            self.is_done.send_replace(blocking(move || init_binary::install(&data)).await.is_ok());
        }
    }

    pub(crate) async fn until_installed(&self) {
        // The wait cannot fail, because this value holds the sender.
        drop(self.is_done.subscribe().wait_for(|is_done| *is_done).await);
    }
}

/// Adds the disks that jobs write to, such as Docker's, to a node's `other` obstacles. `work` is None without slots.
pub(crate) fn add(other: Fitness, init: InitInstaller, work: Option<ContainerWork>) -> Fitness {
    other.with_check(move || {
        let is_full = !*init.is_done.borrow() || work.as_ref().is_some_and(ContainerWork::lacks_disk_space);
        is_full.then_some(Obstacle::DiskFull)
    })
}

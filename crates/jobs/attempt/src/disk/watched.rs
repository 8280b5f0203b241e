//! An attempt as the disk guard sees it, and what the guard has found out about it.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::Duration;

use domain::{AttemptId, Fence};
use parking_lot::{Mutex, MutexGuard};
use safe_fs::Usage;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::directories::AttemptDirectory;

/// For this long, a full disk explains why an attempt has failed. Its last steps still run after the failed one.
const BLAME_LIFETIME: Duration = Duration::from_secs(120);
/// How long the guard waits for the space of a stopped attempt. An engine that hangs may never free it.
const FREEING_TIME: Duration = Duration::from_secs(30);

/// What a disk that ran full means for an attempt that was not stopped, if it then fails. Holds the reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Blame {
    /// It has filled the disk together with the attempt that was stopped.
    Suspect(String),
    /// Another attempt has filled the disk.
    Bystander(String),
}

/// The guard watches the attempt until this is dropped.
#[derive(Debug)]
pub(crate) struct WatchedAttempt {
    pub(super) attempt: AttemptId,
    pub(super) fence: Fence,
    pub(super) directories: AttemptDirectory,
    pub(super) reserved_bytes: u64,
    log: PathBuf,
    /// When it was told to stop, and why.
    stop_reason: OnceLock<(Instant, String)>,
    stop: CancellationToken,
    findings: Mutex<Findings>,
}

#[derive(Debug, Default)]
struct Findings {
    blame: Option<(Instant, Blame)>,
    /// By device, what it took when that disk last had enough room.
    baselines: BTreeMap<u64, Usage>,
}

impl WatchedAttempt {
    pub(crate) fn new(
        attempt: AttemptId,
        fence: Fence,
        directories: AttemptDirectory,
        reserved_bytes: u64,
    ) -> Self {
        Self {
            attempt,
            fence,
            log: directories.root.join("log"),
            directories,
            reserved_bytes,
            stop_reason: OnceLock::new(),
            stop: CancellationToken::new(),
            findings: Mutex::default(),
        }
    }

    /// Returns why the attempt must stop, if it must.
    pub(crate) fn stop_reason(&self) -> Option<String> {
        self.stop_reason.get().map(|(_, why)| why.clone())
    }

    pub(super) fn is_freeing_space(&self) -> bool {
        self.stop_reason.get().is_some_and(|(at, _)| at.elapsed() < FREEING_TIME)
    }

    /// Waits until the attempt must stop, and returns why.
    pub(crate) async fn stopped(&self) -> String {
        self.stop.cancelled().await;
        self.stop_reason().unwrap_or_default()
    }

    pub(crate) fn stop(&self, why: String) {
        self.stop_reason.get_or_init(|| (Instant::now(), why));
        self.stop.cancel();
    }

    pub(crate) fn blame(&self) -> Option<Blame> {
        let (at, blame) = self.findings().blame.clone()?;
        (at.elapsed() < BLAME_LIFETIME).then_some(blame)
    }

    /// A suspect stays one.
    pub(super) fn set_blame(&self, blame: Blame) {
        if matches!(blame, Blame::Suspect(_)) || !matches!(self.blame(), Some(Blame::Suspect(_))) {
            self.findings().blame = Some((Instant::now(), blame));
        }
    }

    pub(super) fn baseline(&self, device: u64) -> Usage {
        self.findings().baselines.get(&device).copied().unwrap_or_default()
    }

    pub(super) fn set_baseline(&self, device: u64, usage: Usage) {
        self.findings().baselines.insert(device, usage);
    }

    /// Blocking.
    pub(super) fn log_bytes(&self) -> u64 {
        allocated_bytes(&self.log)
    }

    /// Returns the size of the log, and of the output that is not in it yet. Blocking.
    pub(super) fn output_bytes(&self) -> u64 {
        self.log_bytes() + allocated_bytes(&self.directories.spool)
    }

    fn findings(&self) -> MutexGuard<'_, Findings> {
        self.findings.lock()
    }
}

fn allocated_bytes(file: &std::path::Path) -> u64 {
    std::fs::symlink_metadata(file).map_or(0, |found| found.blocks() * 512)
}

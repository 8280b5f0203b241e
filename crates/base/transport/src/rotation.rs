//! Replaces certificates while the node runs. The files are checked at intervals, and loaded when they have
//! changed, are no longer being written, and are valid.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, SystemTime};

use common::tasks::{Task, TaskBoard};
use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use crate::Error;

/// A warning is logged when the certificate expires within this time.
const EXPIRY_WARNING_PERIOD: Duration = Duration::from_secs(14 * 24 * 3600);
/// How often the expiry warning is repeated.
const WARNING_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// The device, inode, size and modification time of each file, used to detect changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FileStamp(Vec<Option<[i128; 4]>>);

impl FileStamp {
    pub(crate) fn read(paths: &[&Path]) -> Self {
        let look = |path: &Path| {
            // Follow symbolic links, so that pointing a link at another file counts as a change.
            let meta = fs::metadata(path).ok()?;
            let modified = i128::from(meta.mtime()) * 1_000_000_000 + i128::from(meta.mtime_nsec());
            Some([meta.dev().into(), meta.ino().into(), meta.size().into(), modified])
        };
        Self(paths.iter().copied().map(look).collect())
    }
}

/// A certificate that can be reloaded while the node runs. A reload affects all clones.
pub(crate) trait Renewable: Clone + Send + Sync + 'static {
    /// How log messages refer to the certificate.
    const NAME: &str;
    const RELOAD: Task;

    /// Returns the files to watch, with the certificate file first.
    fn paths(&self) -> Vec<&Path>;

    /// Returns the file stamp and the expiry time of the certificate that is currently loaded.
    fn in_use(&self) -> (FileStamp, SystemTime);

    /// Returns the display name and path of the certificate that expires first.
    fn expiring(&self) -> (&'static str, &Path) {
        (Self::NAME, self.paths()[0])
    }

    /// Reloads the files. On failure, the old certificate stays in use.
    fn renew(&self) -> Result<(), Error>;
}

/// Reloads the certificate when its files change. See [`crate::Identity::watch`] for details.
pub(crate) async fn watch<C: Renewable>(
    certificate: &C,
    every: Duration,
    now: &Notify,
    stop: &CancellationToken,
    tasks: &TaskBoard,
) {
    let mut tick = tokio::time::interval(every);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut seen = certificate.in_use().0;
    let mut warned: Option<Instant> = None;
    loop {
        if time_left(certificate) < EXPIRY_WARNING_PERIOD
            && warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL)
        {
            warned = Some(Instant::now());
            warn(certificate);
        }
        let at_once = tokio::select! {
            () = stop.cancelled() => return,
            () = now.notified() => true,
            _ = tick.tick() => false,
        };
        let Some(found) = blocking(certificate, |own| FileStamp::read(&own.paths())).await else { continue };
        let is_new = found == seen && found != certificate.in_use().0;
        seen = found;
        if !(at_once || is_new) {
            // Putting the old files back also ends a failure.
            if seen == certificate.in_use().0 {
                tasks.record_success(C::RELOAD, "");
            }
            continue;
        }
        // Rejected files are tried again, because a change of permissions or of the clock may make them valid.
        let Some(reloaded) = blocking(certificate, C::renew).await else { continue };
        tasks.record(C::RELOAD, &reloaded);
        if reloaded.is_ok() {
            warned = None;
            tracing::info!(days = days_left(certificate), "reloaded {}; new connections use it", C::NAME);
        }
    }
}

/// Runs `work` on a blocking thread. Returns None if the runtime is shutting down.
async fn blocking<C: Renewable, T: Send + 'static>(certificate: &C, work: fn(&C) -> T) -> Option<T> {
    let certificate = certificate.clone();
    spawn_blocking(move || work(&certificate)).await.ok()
}

fn time_left(certificate: &impl Renewable) -> Duration {
    certificate.in_use().1.duration_since(SystemTime::now()).unwrap_or_default()
}

fn days_left(certificate: &impl Renewable) -> u64 {
    time_left(certificate).as_secs() / (24 * 3600)
}

fn warn<C: Renewable>(certificate: &C) {
    let (name, path) = certificate.expiring();
    let path = path.display();
    if time_left(certificate).is_zero() {
        tracing::error!(%path, "{name} has expired, so new connections fail; replace it");
    } else {
        let days = days_left(certificate);
        tracing::warn!(%path, days, "{name} expires soon; replace it (docs/operations/certificates.md)");
    }
}

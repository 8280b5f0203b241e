//! Replaces certificates while the node runs. The files are checked at intervals, and loaded when they have
//! changed, are no longer being written, and are valid.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, SystemTime};

use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use crate::Error;

/// The log warns when the certificate expires within this time.
const EXPIRY_WARNING_PERIOD: Duration = Duration::from_secs(14 * 24 * 3600);
/// The interval between two warnings.
const WARNING_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// Detects changes of files: device, inode, size and modification time of each.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FileStamp(Vec<Option<[i128; 4]>>);

impl FileStamp {
    pub(crate) fn read(paths: &[&Path]) -> Self {
        let look = |path: &Path| {
            // Follow symbolic links, because the link may point to another file now.
            let meta = fs::metadata(path).ok()?;
            let modified = i128::from(meta.mtime()) * 1_000_000_000 + i128::from(meta.mtime_nsec());
            Some([meta.dev().into(), meta.ino().into(), meta.size().into(), modified])
        };
        Self(paths.iter().copied().map(look).collect())
    }
}

/// A certificate that can be loaded again. Clones share what is loaded.
pub(crate) trait Renewable: Clone + Send + Sync + 'static {
    /// What the log calls it.
    const NAME: &str;

    /// Its files, the certificate first.
    fn paths(&self) -> Vec<&Path>;

    /// The state of the files when they were loaded, and when the certificate expires.
    fn in_use(&self) -> (FileStamp, SystemTime);

    /// What the log calls the certificate that expires first, and its file.
    fn expiring(&self) -> (&'static str, &Path) {
        (Self::NAME, self.paths()[0])
    }

    /// Loads the files. After an error, the old certificate stays in use.
    fn renew(&self) -> Result<(), Error>;
}

/// See [`crate::Identity::watch`].
pub(crate) async fn watch<C: Renewable>(
    certificate: &C,
    every: Duration,
    now: &Notify,
    stop: &CancellationToken,
) {
    let mut tick = tokio::time::interval(every);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut seen, mut refused) = (certificate.in_use().0, None);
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
            continue;
        }
        match blocking(certificate, C::renew).await {
            Some(Ok(())) => {
                warned = None;
                tracing::info!(days = days_left(certificate), "reloaded {}; new connections use it", C::NAME);
            }
            // Refused files are logged once but tried again: their permissions or the clock may change.
            Some(Err(error)) if at_once || refused.as_ref() != Some(&seen) => {
                refused = Some(seen.clone());
                tracing::error!(%error, "failed to reload {}; the old one stays in use", C::NAME);
            }
            Some(Err(_)) | None => {}
        }
    }
}

/// Reads files on another thread. None if the runtime is shutting down.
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

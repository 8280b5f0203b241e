//! Counts interrupts. The first asks for an orderly end, the second for an immediate one.

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Signals that ask for an end: from a key, from another process, or from a terminal that closes.
const STOP_SIGNALS: [fn() -> SignalKind; 4] =
    [SignalKind::interrupt, SignalKind::terminate, SignalKind::hangup, SignalKind::quit];

/// Counts SIGINT, SIGTERM, SIGHUP and SIGQUIT since it was created.
#[derive(Debug)]
pub struct Interrupts {
    count: watch::Receiver<u32>,
    _listener: JoinSet<()>,
}

impl Interrupts {
    pub fn listen() -> std::io::Result<Self> {
        let (sender, count) = watch::channel(0);
        let mut listener = JoinSet::new();
        let kinds = STOP_SIGNALS.into_iter().map(|kind| kind()).filter(|kind| !stays_ignored(*kind));
        for kind in kinds {
            let (mut signals, sender) = (signal(kind)?, sender.clone());
            listener.spawn(async move {
                while signals.recv().await.is_some() {
                    sender.send_modify(|count| *count += 1);
                }
            });
        }
        Ok(Self { count, _listener: listener })
    }

    /// Resolves once there were `number` interrupts.
    pub async fn wait_for(&self, number: u32) {
        if self.count.clone().wait_for(|count| *count >= number).await.is_err() {
            // The listener has ended, so none will come.
            std::future::pending::<()>().await;
        }
    }
}

/// True for a hangup that must stay ignored, as under `nohup`.
fn stays_ignored(kind: SignalKind) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    kind == SignalKind::hangup() && is_ignored(&status, kind.as_raw_value())
}

/// Reads the signal's bit in `/proc/PID/status`; the lowest bit is signal 1.
fn is_ignored(status: &str, signal: i32) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = mask.and_then(|bits| u64::from_str_radix(bits.trim(), 16).ok()).unwrap_or_default();
    ignored.checked_shr((signal - 1).unsigned_abs()).unwrap_or_default() & 1 == 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignored_signals_are_read_from_proc_status() {
        let status = "SigBlk:\t0000000000000002\nSigIgn:\t0000000000000001\n";
        assert!(is_ignored(status, 1));
        assert!(!is_ignored(status, 2) && !is_ignored("", 1));
    }
}

//! Counts stop signals. Commands shut down gracefully on the first signal and immediately on the second.

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Signals that count as an interrupt. SIGHUP is included because a closing terminal sends it.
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
        let kinds = STOP_SIGNALS.into_iter().map(|kind| kind()).filter(|kind| !is_ignored_hangup(*kind));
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

    /// Waits until at least `number` interrupts have been received in total.
    pub async fn wait_for(&self, number: u32) {
        if self.count.clone().wait_for(|count| *count >= number).await.is_err() {
            // The listener has stopped, so no more interrupts will arrive.
            std::future::pending::<()>().await;
        }
    }
}

/// Returns true for SIGHUP if the process already ignores it, as under `nohup`.
fn is_ignored_hangup(kind: SignalKind) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    kind == SignalKind::hangup() && is_ignored(&status, kind.as_raw_value())
}

/// Checks the signal's bit in the `SigIgn` mask of `/proc/PID/status`. The lowest bit is signal 1.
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

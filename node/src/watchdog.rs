//! Tells systemd that the process is alive, so that systemd restarts one that hangs as a whole.

use std::convert::Infallible;
use std::sync::OnceLock;

use actors::health::StatusBoard;
use sd_notify::NotifyState;

/// systemd gets this many signs of life in the time that it allows for one.
const SIGNS_PER_LIMIT: u32 = 4;

/// Sends signs of life if the unit has `WatchdogSec`. Until `actors` is set, the node is starting, which may take
/// long. From then on, its root supervisor must make progress.
pub(crate) async fn feed(actors: &OnceLock<StatusBoard>) -> Infallible {
    let Some(limit) = sd_notify::watchdog_enabled() else { return std::future::pending().await };

    loop {
        // The timer needs a thread of the runtime, so a process whose threads all block falls silent too.
        tokio::time::sleep(limit / SIGNS_PER_LIMIT).await;

        if actors.get().is_none_or(StatusBoard::is_supervised)
            && let Err(error) = sd_notify::notify(&[NotifyState::Watchdog])
        {
            tracing::warn!(%error, "cannot reach systemd's watchdog, so systemd will restart this node");
        }
    }
}

//! Folders, signals and terminals on Linux, macOS and FreeBSD.

use std::fs::{DirBuilder, Permissions};
use std::io::{self, IsTerminal as _, Read as _};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use futures::{StreamExt as _, stream};
use ratatui::crossterm::terminal;
use tokio::signal::unix::{SignalKind, signal};

use super::Signals;

/// The variables that say where logins are saved.
pub const CONFIG_VARIABLES: &str = "HOME or XDG_CONFIG_HOME";
/// The keys that end the standard input after a line.
pub const END_OF_INPUT: &str = "Enter and Ctrl-D";
/// The command that opens a URL.
pub const BROWSER: &str = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };
/// What a shell is told without `TERM`.
pub const DEFAULT_TERM: &str = "";

/// Signals that count as an interrupt. SIGHUP is included because a closing terminal sends it.
const STOP_SIGNALS: [fn() -> SignalKind; 4] =
    [SignalKind::interrupt, SignalKind::terminate, SignalKind::hangup, SignalKind::quit];

pub fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

pub fn config_folder(variable: impl Fn(&'static str) -> Option<PathBuf>) -> Option<PathBuf> {
    Some(variable("HOME")?.join(".config"))
}

pub fn create_private_folder(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

pub fn temporary_with_mode(mode: u32) -> tempfile::Builder<'static, 'static> {
    let mut builder = tempfile::Builder::new();
    builder.permissions(Permissions::from_mode(mode));
    builder
}

/// Returns whether the terminal takes ANSI sequences. Here, all do.
pub fn enable_ansi() -> bool {
    true
}

pub fn stop_signals() -> io::Result<Vec<Signals>> {
    STOP_SIGNALS.into_iter().map(|kind| kind()).filter(|kind| !is_ignored_hangup(*kind)).map(listen).collect()
}

pub fn window_changes() -> io::Result<Signals> {
    listen(SignalKind::window_change())
}

fn listen(kind: SignalKind) -> io::Result<Signals> {
    let mut signals = signal(kind)?;
    Ok(stream::poll_fn(move |context| signals.poll_recv(context)).boxed())
}

/// Returns true for SIGHUP if the process already ignores it, as under `nohup`.
fn is_ignored_hangup(kind: SignalKind) -> bool {
    if !cfg!(target_os = "linux") {
        // Only Linux has the file below. `nohup` always takes the output away from the terminal.
        return kind == SignalKind::hangup() && !io::stdout().is_terminal();
    }
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    kind == SignalKind::hangup() && is_ignored(&status, kind.as_raw_value())
}

/// Checks the signal's bit in the `SigIgn` mask of `/proc/PID/status`. The lowest bit is signal 1.
pub fn is_ignored(status: &str, signal: i32) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = mask.and_then(|bits| u64::from_str_radix(bits.trim(), 16).ok()).unwrap_or_default();
    ignored.checked_shr((signal - 1).unsigned_abs()).unwrap_or_default() & 1 == 1
}

/// Waits for keys from a terminal in [`RawMode`].
pub fn read_keys(buffer: &mut [u8]) -> io::Result<usize> {
    io::stdin().read(buffer)
}

/// Passes every key on as it is, including Ctrl-C, until this value is dropped.
pub struct RawMode;

impl RawMode {
    pub fn enable() -> io::Result<Self> {
        terminal::enable_raw_mode().map(|()| Self)
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        // This fails only if there is no terminal left to restore.
        drop(terminal::disable_raw_mode());
    }
}

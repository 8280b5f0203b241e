//! Folders, signals and consoles on Windows.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crossterm_winapi::{ConsoleMode, Handle};
use futures::{StreamExt as _, stream};
use ratatui::crossterm::{ansi_support, terminal};
use tokio::signal::windows::{ctrl_break, ctrl_c, ctrl_close};

use super::Signals;

pub const CONFIG_VARIABLES: &str = "LOCALAPPDATA or XDG_CONFIG_HOME";
pub const END_OF_INPUT: &str = "Enter, Ctrl-Z and Enter";
/// Consoles set no `TERM`, but take the sequences of this terminal.
pub const DEFAULT_TERM: &str = "xterm-256color";

const SIZE_POLL_INTERVAL: Duration = Duration::from_millis(200);

// The flags of `SetConsoleMode`.
const ENABLE_PROCESSED_INPUT: u32 = 0x1;
const ENABLE_LINE_INPUT: u32 = 0x2;
const ENABLE_ECHO_INPUT: u32 = 0x4;
const ENABLE_VIRTUAL_TERMINAL_INPUT: u32 = 0x200;
const DISABLE_NEWLINE_AUTO_RETURN: u32 = 0x8;

pub fn host_name() -> String {
    std::env::var("COMPUTERNAME").unwrap_or_default()
}

/// Not `APPDATA`, which a domain may copy to its servers together with the tokens.
pub fn config_folder(variable: impl Fn(&'static str) -> Option<PathBuf>) -> Option<PathBuf> {
    variable("LOCALAPPDATA")
}

/// The folder inherits the access list of the user's profile, which keeps other users out.
pub fn create_private_folder(path: &Path) -> io::Result<()> {
    std::fs::create_dir_all(path)
}

/// Files have no modes here.
pub fn temporary_with_mode(_mode: u32) -> tempfile::Builder<'static, 'static> {
    tempfile::Builder::new()
}

/// Switches the console to ANSI sequences, once. Returns false if it cannot show them.
pub fn enable_ansi() -> bool {
    ansi_support::supports_ansi()
}

pub fn stop_signals() -> io::Result<Vec<Signals>> {
    let mut interrupts = ctrl_c()?;
    let mut breaks = ctrl_break()?;
    let mut closings = ctrl_close()?;
    Ok(vec![
        stream::poll_fn(move |context| interrupts.poll_recv(context)).boxed(),
        stream::poll_fn(move |context| breaks.poll_recv(context)).boxed(),
        stream::poll_fn(move |context| closings.poll_recv(context)).boxed(),
    ])
}

/// Polls, because a console reports a new size only among its keys, where a read of the standard input drops it.
pub fn window_changes() -> io::Result<Signals> {
    let changes = stream::unfold(terminal::size().ok(), |known| async move {
        loop {
            tokio::time::sleep(SIZE_POLL_INTERVAL).await;
            let size = terminal::size().ok();
            if size != known {
                return Some(((), size));
            }
        }
    });
    Ok(changes.boxed())
}

/// Passes every key on as a Unix terminal would, until this value is dropped. The raw mode of crossterm would lose the
/// arrow keys.
pub struct RawMode {
    modes_before: Vec<(ConsoleMode, u32)>,
}

impl RawMode {
    pub fn enable() -> io::Result<Self> {
        let mut raw = Self { modes_before: Vec::new() };
        let editing = ENABLE_PROCESSED_INPUT | ENABLE_LINE_INPUT | ENABLE_ECHO_INPUT;
        raw.change(Handle::current_in_handle()?, |mode| (mode & !editing) | ENABLE_VIRTUAL_TERMINAL_INPUT)?;
        raw.change(Handle::current_out_handle()?, |mode| mode | DISABLE_NEWLINE_AUTO_RETURN)?;
        Ok(raw)
    }

    fn change(&mut self, handle: Handle, new_mode: impl FnOnce(u32) -> u32) -> io::Result<()> {
        let console = ConsoleMode::from(handle);
        let before = console.mode()?;
        console.set_mode(new_mode(before))?;
        self.modes_before.push((console, before));
        Ok(())
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        for (console, mode) in &self.modes_before {
            // This fails only if there is no console left to restore.
            drop(console.set_mode(*mode));
        }
    }
}

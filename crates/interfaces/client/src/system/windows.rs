//! Folders, signals and consoles on Windows.

use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crossterm_winapi::{Console, ConsoleMode, Handle, InputRecord};
use futures::{StreamExt as _, stream};
use ratatui::crossterm::{ansi_support, terminal};
use tokio::signal::windows::{ctrl_break, ctrl_c, ctrl_close};

use super::Signals;

pub const CONFIG_VARIABLES: &str = "LOCALAPPDATA or XDG_CONFIG_HOME";
pub const END_OF_INPUT: &str = "Enter, Ctrl-Z and Enter";
/// `start` would need the shell, which splits a URL at `&`.
pub const BROWSER: &str = "rundll32 url.dll,FileProtocolHandler";
/// Consoles set no `TERM`, but take the sequences of this terminal.
pub const DEFAULT_TERM: &str = "xterm-256color";

const VK_MENU: u16 = 0x12;
const KEY_POLL_INTERVAL: Duration = Duration::from_millis(10);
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

/// Polls, because a console reports changes of its buffer, but not all of its window.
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

/// Reads the console's events, because Rust's standard input takes Ctrl-Z for its end. Takes all that wait, so that
/// the sequence of an arrow key stays in one piece.
pub fn read_keys(buffer: &mut [u8]) -> io::Result<usize> {
    let console = Console::from(Handle::current_in_handle()?);
    let mut units = Vec::new();
    loop {
        // Under Wine, Ctrl-C ends a waiting read without an event, and the library panics at that.
        while console.number_of_console_input_events()? == 0 {
            std::thread::park_timeout(KEY_POLL_INTERVAL);
        }
        // A character that is typed as Alt and digits arrives when Alt comes up.
        if let InputRecord::KeyEvent(key) = console.read_single_input_event()?
            && (key.key_down || key.virtual_key_code == VK_MENU)
            && key.u_char != 0
        {
            units.extend(std::iter::repeat_n(key.u_char, key.repeat_count.max(1).into()));
        }
        let ends_character = units.last().is_some_and(|unit| !(0xd800..0xdc00).contains(unit));
        // A unit of UTF-16 takes at most three bytes.
        let is_full = units.len() >= buffer.len() / 4;
        if ends_character && (is_full || console.number_of_console_input_events()? == 0) {
            return String::from_utf16_lossy(&units).as_bytes().read(buffer);
        }
    }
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

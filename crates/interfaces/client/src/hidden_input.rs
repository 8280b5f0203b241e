//! Reads a value from the terminal without showing it.

use std::io::{self, BufRead};

use ratatui::crossterm::terminal;

const CTRL_C: u8 = 3;
const CTRL_D: u8 = 4;
const BACKSPACE: u8 = 8;
const CTRL_U: u8 = 21;
const CTRL_Z: u8 = 26;
const DELETE: u8 = 127;

/// Enter does not end the value, because the further lines of a pasted key would then go to the shell.
pub fn read() -> io::Result<Vec<u8>> {
    terminal::enable_raw_mode()?;
    let typed = read_keys(io::stdin().lock());
    terminal::disable_raw_mode()?;
    typed
}

/// Does the editing that a terminal leaves out in raw mode.
pub fn read_keys(keys: impl BufRead) -> io::Result<Vec<u8>> {
    let mut value = Vec::new();
    let mut previous = 0;
    for key in keys.bytes() {
        let key = key?;
        match key {
            CTRL_D => return Ok(value),
            CTRL_Z if cfg!(windows) => return Ok(value),
            CTRL_C | CTRL_Z => break,
            CTRL_U => while value.pop_if(|byte| *byte != b'\n').is_some() {},
            // A character of UTF-8 may have continuation bytes.
            BACKSPACE | DELETE => while value.pop().is_some_and(|byte| byte & 0xc0 == 0x80) {},
            b'\n' if previous == b'\r' => {}
            b'\r' => value.push(b'\n'),
            _ => value.push(key),
        }
        previous = key;
    }
    Err(io::ErrorKind::Interrupted.into())
}

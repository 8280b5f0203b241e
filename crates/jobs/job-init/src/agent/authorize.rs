//! Lets a node's SSH key log in as this user.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use init_system::sys;

use super::{cannot, home_directory};

/// Reads the public key from the standard input.
pub fn run() -> io::Result<()> {
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    let key = line.trim();
    if !key.starts_with("ssh-") {
        return Err(io::Error::other("expected a public key as the standard input"));
    }
    let directory = home_directory()?.join(".ssh");
    if fs::create_dir(&directory).is_ok() {
        sys::set_mode(&directory, 0o700)?;
    }
    add_key(&directory.join("authorized_keys"), key)?;
    // For administrators, the sshd of Windows reads only this file, and only if nobody else may write it.
    if let Some(data) = std::env::var_os("ProgramData").filter(|_| cfg!(windows)) {
        let file = Path::new(&data).join(r"ssh\administrators_authorized_keys");
        let is_new = !file.exists();
        if add_key(&file, key).is_ok() && is_new {
            let only_administrators_and_system =
                ["/inheritance:r", "/grant", "*S-1-5-32-544:F", "*S-1-5-18:F"];
            Command::new("icacls")
                .arg(&file)
                .args(only_administrators_and_system)
                .stdout(Stdio::null())
                .status()?;
        }
    }
    Ok(())
}

fn add_key(file: &Path, key: &str) -> io::Result<()> {
    let known = fs::read(file).unwrap_or_default();
    if String::from_utf8_lossy(&known).lines().any(|line| line == key) {
        return Ok(());
    }
    let line_end = if known.last().is_some_and(|last| *last != b'\n') { "\n" } else { "" };
    let mut keys = OpenOptions::new().append(true).create(true).open(file).map_err(cannot("write", file))?;
    keys.write_all(format!("{line_end}{key}\n").as_bytes())?;
    if known.is_empty() { sys::set_mode(file, 0o600) } else { Ok(()) }
}

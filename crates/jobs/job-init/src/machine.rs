//! Runs a script on a container's host, with the host's own programs, and tells where the host keeps layers.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::fs::chroot;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// The search path for the host's administration tools. The last entry is for NixOS.
const PATH: &str = "/usr/sbin:/usr/bin:/sbin:/bin:/usr/local/sbin:/usr/local/bin:/run/current-system/sw/bin";

/// Changes root to the host's file system and replaces this process with a shell running the script. Returns
/// only on error.
pub fn run(mut args: impl Iterator<Item = OsString>) -> io::Error {
    let (Some(root), Some(script)) = (args.next(), args.next()) else {
        return io::Error::new(io::ErrorKind::InvalidInput, "expected ROOT and SCRIPT");
    };
    enter(root).err().unwrap_or_else(|| shell(script).exec())
}

/// Changes root to the host's file system.
pub fn enter(root: OsString) -> io::Result<()> {
    chroot(root)?;
    std::env::set_current_dir("/")
}

pub fn shell(script: impl AsRef<OsStr>) -> Command {
    let mut shell = Command::new("/bin/sh");
    shell.arg("-c").arg(script).env_clear().env("PATH", PATH);
    shell
}

/// Prints the line of `mountinfo` for this container's root. It names the folders of the layers on the host.
pub fn print_root_mount() -> io::Result<()> {
    let mounts = std::fs::read_to_string("/proc/self/mountinfo")?;
    println!("{}", mounts.lines().find(|line| line.split(' ').nth(4) == Some("/")).unwrap_or_default());
    Ok(())
}

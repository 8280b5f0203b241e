//! Traces a step that may use sudo.
//!
//! Linux lets sudo become root only without the seccomp filter, and only under a tracer that is root itself. So sudo
//! starts the tracer, which attaches to the step's process and stops it at every call. That is slower.

use std::ffi::OsString;
use std::io::{self, Read as _, Write as _};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use init_system::sys::ptrace;

const SUDO: &str = "/usr/bin/sudo";
/// Takes the place of the command in `trace`, followed by a process id.
pub(super) const ATTACH: &str = "--attach";
/// Goes before the command in `traced`.
pub(super) const WAIT: &str = "--wait";

/// Returns whether this process is not root, and sudo can make it so.
pub(super) fn is_needed() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let has_line = |start: &str| status.lines().any(|line| line.starts_with(start));
    let sudo_works =
        || Command::new(SUDO).args(["-n", "true"]).output().is_ok_and(|done| done.status.success());
    has_line("NoNewPrivs:\t0") && !has_line("Uid:\t0\t") && sudo_works()
}

/// Starts the command, and a tracer as root. Returns the command's exit code.
pub(super) fn run(
    control: &Path,
    workspace: &Path,
    command: impl Iterator<Item = OsString>,
) -> io::Result<i32> {
    let init = std::env::current_exe()?;
    // The command does not go through sudo, which would change its variables.
    let mut step = Command::new(&init)
        .args(["traced", WAIT])
        .args(command)
        .envs(super::resolvers::pip_variables(control)?)
        .stdin(Stdio::piped())
        .spawn()?;
    let attached = step.stdin.take().map_or_else(Stdio::null, Stdio::from);
    let tracer = Command::new(SUDO)
        .arg("-n")
        .arg(init)
        .arg("trace")
        .args([control, workspace])
        .args([ATTACH, &step.id().to_string()])
        .stdout(attached)
        .status();
    step.wait()?;
    Ok(tracer?.code().unwrap_or(1))
}

/// Attaches to the process that [`run`] has started, and lets it go on.
pub(super) fn attach(pid: i32) -> io::Result<()> {
    ptrace::attach(pid)?;
    io::stdout().write_all(b"\n").and_then(|()| io::stdout().flush())
}

/// Waits for the tracer, and becomes the command. Returns only on error.
pub(super) fn exec_when_attached(command: &mut Command) -> io::Error {
    match io::stdin().read_exact(&mut [0]) {
        Ok(()) => command.stdin(Stdio::null()).exec(),
        Err(_) => io::Error::other("the tracer did not start"),
    }
}

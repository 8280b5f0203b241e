//! Runs the program of a shell in a session of its own, with pipes or with a terminal.

use std::fs::File;
use std::io;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, Stdio};

use job_protocol::shell::Size;
use rustix::fs::{Mode, OFlags};
use rustix::process::{Signal, ioctl_tiocsctty, setsid};
use rustix::pty::{self, OpenptFlags};
use rustix::termios::{Winsize, tcsetwinsize};

use super::ProcessGroup;
use crate::sys::SessionStreams;

pub struct Session {
    child: Child,
    terminal: Option<File>,
}

impl Session {
    pub fn spawn(mut command: Command, size: Option<Size>) -> io::Result<(Self, SessionStreams)> {
        lead_session(&mut command, size.is_some());
        let Some(size) = size else {
            let mut child =
                command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
            let streams = SessionStreams::of_child(&mut child)?;
            return Ok((Self { child, terminal: None }, streams));
        };
        let no_terminal = |error| io::Error::other(format!("cannot open a terminal: {error}"));
        let (own_end, other_end) = open_terminal().map_err(no_terminal)?;
        resize(&own_end, size)?;
        let input = Box::new(own_end.try_clone()?);
        let streams = SessionStreams { input, output: Box::new(own_end.try_clone()?), errors: None };
        let child =
            command.stdin(other_end.try_clone()?).stdout(other_end.try_clone()?).stderr(other_end).spawn()?;
        Ok((Self { child, terminal: Some(own_end) }, streams))
    }

    /// Returns the exit code, or 128 + n after signal n. None while the program runs.
    pub fn exit_code(&mut self) -> io::Result<Option<u8>> {
        let status = self.child.try_wait()?;
        Ok(status
            .map(|status| status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or_default()) as u8))
    }

    pub fn resize(&self, size: Size) -> io::Result<()> {
        self.terminal.as_ref().map_or(Ok(()), |terminal| resize(terminal, size))
    }

    /// Does what the loss of a terminal would. Call only while [`Self::exit_code`] has returned None.
    pub fn hang_up(&mut self) {
        ProcessGroup(self.child.id()).signal(Signal::HUP);
    }

    /// Call only while [`Self::exit_code`] has returned None.
    pub fn kill(&mut self) -> io::Result<()> {
        ProcessGroup(self.child.id()).kill();
        self.child.wait().map(drop)
    }
}

/// Returns the end that this process keeps, and the end for the program.
fn open_terminal() -> io::Result<(File, File)> {
    let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
    // `OpenptFlags` has no name for `CLOEXEC` on macOS.
    let own_end = pty::openpt(OpenptFlags::from_bits_retain(flags.bits()))?;
    pty::grantpt(&own_end)?;
    pty::unlockpt(&own_end)?;
    let other_end = rustix::fs::open(pty::ptsname(&own_end, [])?, flags, Mode::empty())?;
    Ok((own_end.into(), other_end.into()))
}

fn resize(terminal: &File, size: Size) -> io::Result<()> {
    let window = Winsize { ws_row: size.rows, ws_col: size.columns, ws_xpixel: 0, ws_ypixel: 0 };
    Ok(tcsetwinsize(terminal, window)?)
}

/// Makes the command start a session. With `has_terminal`, its input becomes the terminal that sends it signals.
pub(super) fn lead_session(command: &mut Command, has_terminal: bool) {
    // SAFETY: these calls are async-signal-safe, and touch no memory of ours.
    unsafe {
        command.pre_exec(move || {
            // A process that was started in the background passes on that it ignores these.
            for which in [libc::SIGHUP, libc::SIGINT, libc::SIGQUIT] {
                libc::signal(which, libc::SIG_DFL);
            }
            setsid()?;
            if has_terminal {
                ioctl_tiocsctty(rustix::stdio::stdin())?;
            }
            Ok(())
        });
    }
}

//! Runs the program of a shell in a session of its own, with pipes or with a terminal.

use std::ffi::{CStr, OsStr};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::{AsRawFd, FromRawFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, PoisonError};

use job_init::shell::Size;

use super::{ProcessGroup, check, libc};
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
        ProcessGroup(self.child.id()).signal(libc::SIGHUP);
    }

    /// Call only while [`Self::exit_code`] has returned None.
    pub fn kill(&mut self) -> io::Result<()> {
        ProcessGroup(self.child.id()).kill();
        self.child.wait().map(drop)
    }
}

/// Returns the end that this process keeps, and the end for the program.
fn open_terminal() -> io::Result<(File, File)> {
    /// `ptsname` returns a buffer that all threads share.
    static NAME_BUFFER: Mutex<()> = Mutex::new(());
    let _locked = NAME_BUFFER.lock().unwrap_or_else(PoisonError::into_inner);
    // SAFETY: the descriptor is new, so the file owns it. The name ends with a zero, and is valid while the lock is held.
    let (own_end, name) = unsafe {
        let own_end =
            File::from_raw_fd(check(libc::posix_openpt(libc::O_RDWR | libc::O_NOCTTY | libc::O_CLOEXEC))?);
        check(libc::grantpt(own_end.as_raw_fd()))?;
        check(libc::unlockpt(own_end.as_raw_fd()))?;
        let name = libc::ptsname(own_end.as_raw_fd());
        if name.is_null() {
            return Err(io::Error::last_os_error());
        }
        (own_end, OsStr::from_bytes(CStr::from_ptr(name).to_bytes()))
    };
    Ok((own_end, OpenOptions::new().read(true).write(true).custom_flags(libc::O_NOCTTY).open(name)?))
}

fn resize(terminal: &File, size: Size) -> io::Result<()> {
    let window = libc::winsize { ws_row: size.rows, ws_col: size.columns, ws_xpixel: 0, ws_ypixel: 0 };
    // SAFETY: the request reads a winsize, which lives through the call.
    check(unsafe { libc::ioctl(terminal.as_raw_fd(), libc::TIOCSWINSZ as _, &raw const window) }).map(drop)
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
            check(libc::setsid())?;
            if has_terminal { check(libc::ioctl(0, libc::TIOCSCTTY as _, 0_u64)).map(drop) } else { Ok(()) }
        });
    }
}

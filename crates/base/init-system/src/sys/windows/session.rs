//! Runs the program of a shell in a job object of its own, with pipes or with a pseudoconsole.

use std::io;
use std::os::windows::io::{AsRawHandle, OwnedHandle};
use std::os::windows::process::CommandExt;
use std::process::{Command, Stdio};

use job_protocol::shell::Size;
use windows_sys::Win32::Foundation::WAIT_OBJECT_0;
use windows_sys::Win32::System::Console::{
    COORD, ClosePseudoConsole, CreatePseudoConsole, HPCON, ResizePseudoConsole,
};
use windows_sys::Win32::System::Threading::{CREATE_NO_WINDOW, GetExitCodeProcess, WaitForSingleObject};

use super::check;
use super::processes::JobObject;
use super::spawn::{Streams, spawn};
use crate::sys::SessionStreams;

pub struct Session {
    process: OwnedHandle,
    job: JobObject,
    terminal: Option<Pseudoconsole>,
}

struct Pseudoconsole(HPCON);

impl Drop for Pseudoconsole {
    fn drop(&mut self) {
        let handle = self.0;
        // The call waits until the console's last output is read, which the caller may be the one to do.
        // SAFETY: the handle is open, and nothing uses it afterwards.
        std::thread::spawn(move || unsafe { ClosePseudoConsole(handle) });
    }
}

fn coordinates(size: Size) -> COORD {
    let side = |length: u16| i16::try_from(length).unwrap_or(i16::MAX).max(1);
    COORD { X: side(size.columns), Y: side(size.rows) }
}

fn check_result(result: i32) -> io::Result<()> {
    if result < 0 { Err(io::Error::from_raw_os_error(result)) } else { Ok(()) }
}

impl Session {
    pub fn spawn(mut command: Command, size: Option<Size>) -> io::Result<(Self, SessionStreams)> {
        let job = JobObject::create(None)?;
        let (process, terminal, streams) = match size {
            None => {
                command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
                let mut child = command.creation_flags(CREATE_NO_WINDOW).spawn()?;
                let streams = SessionStreams::of_child(&mut child)?;
                (OwnedHandle::from(child), None, streams)
            }
            Some(size) => {
                let (keys, input) = io::pipe()?;
                let (output, screen) = io::pipe()?;
                let mut handle = 0;
                // SAFETY: the call makes its own copies of the pipes' handles.
                check_result(unsafe {
                    CreatePseudoConsole(
                        coordinates(size),
                        keys.as_raw_handle(),
                        screen.as_raw_handle(),
                        0,
                        &mut handle,
                    )
                })?;
                let terminal = Pseudoconsole(handle);
                let streams =
                    SessionStreams { input: Box::new(input), output: Box::new(output), errors: None };
                (spawn(&command, Streams::Pseudoconsole(terminal.0), 0)?, Some(terminal), streams)
            }
        };
        // This fails if the program has ended already.
        drop(job.add(process.as_raw_handle()));
        Ok((Self { process, job, terminal }, streams))
    }

    /// Returns the exit code, or 255 for a larger one. None while the program runs.
    pub fn exit_code(&mut self) -> io::Result<Option<u8>> {
        let mut code = 0;
        // SAFETY: the handle and `code` live through the calls.
        unsafe {
            if WaitForSingleObject(self.process.as_raw_handle(), 0) != WAIT_OBJECT_0 {
                return Ok(None);
            }
            check(GetExitCodeProcess(self.process.as_raw_handle(), &mut code))?;
        }
        Ok(Some(u8::try_from(code).unwrap_or(u8::MAX)))
    }

    pub fn resize(&self, size: Size) -> io::Result<()> {
        let Some(terminal) = &self.terminal else { return Ok(()) };
        // SAFETY: the handle is open.
        check_result(unsafe { ResizePseudoConsole(terminal.0, coordinates(size)) })
    }

    /// Closes the console. Windows has no way to tell a program without one, so that is ended at once.
    pub fn hang_up(&mut self) {
        if self.terminal.take().is_none() {
            self.job.terminate();
        }
    }

    pub fn kill(&mut self) -> io::Result<()> {
        self.job.terminate();
        Ok(())
    }
}

//! Waits in a container that was started before its job was known.

use std::ffi::OsStr;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::sync::mpsc;
use std::thread;

use job_protocol::permit;
use job_protocol::wire::{ENVIRONMENT_FILE, START_LINE};

use crate::lease::{Lease, PERMIT_CHECK_INTERVAL};

/// Returns once no job can come. The node locks the permit while it keeps this container, and the kernel releases the
/// lock however the node ends. If a job has brought its permit by then, a restarted node can still start that job.
fn wait_until_abandoned(control: &Path) -> io::Result<()> {
    File::open(control.join(permit::FILE))?.lock_shared()?;
    let lease = Lease::open(control)?;
    while lease.as_ref().and_then(Lease::left).is_some_and(|left| !left.is_zero()) {
        thread::park_timeout(PERMIT_CHECK_INTERVAL);
    }
    Ok(())
}

/// Waits for the node's start line, and then runs the job with its variables. Returns an exit code if no job came.
pub fn run(control: &Path) -> io::Result<i32> {
    let mut fifo = OpenOptions::new().read(true).write(true).open(control.join("control"))?;
    let (started, start) = mpsc::channel();
    let abandoned = started.clone();
    let watched = control.to_owned();
    thread::spawn(move || abandoned.send(wait_until_abandoned(&watched).map(|()| None)));
    // Read no further than the line. What follows is for the job.
    let mut line = [0; START_LINE.len() + 1];
    thread::spawn(move || started.send(fifo.read_exact(&mut line).map(|()| Some((line, fifo)))));
    let Some((line, fifo)) = start.recv().map_err(io::Error::other)?? else {
        return Ok(permit::EXPIRED_BEFORE_START_EXIT_CODE);
    };
    if !line.starts_with(START_LINE.as_bytes()) {
        return Err(io::Error::other("the job was stopped before it started"));
    }
    let text = fs::read(control.join(ENVIRONMENT_FILE))?;
    fs::remove_file(control.join(ENVIRONMENT_FILE))?;
    let variables = text.split(|byte| *byte == 0).filter_map(|pair| {
        let (name, value) = pair.split_at(pair.iter().position(|byte| *byte == b'=')?);
        Some((OsStr::from_bytes(name), OsStr::from_bytes(&value[1..])))
    });
    // The FIFO stays open as the input, because it drops what it holds when its last reader goes.
    Err(Command::new(std::env::current_exe()?).arg("run").arg(control).envs(variables).stdin(fifo).exec())
}

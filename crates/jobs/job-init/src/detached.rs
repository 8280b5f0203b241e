//! Runs a background step's process on its own thread, until a `Join` order collects the result.

use std::fs::{self, OpenOptions};
use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use job_protocol::wire::{Outcome, Run};

use crate::files::StepFiles;
use crate::orders::Job;
use crate::process::ProcessExit;
use crate::spool::{OrderId, now_ms};
use crate::state::{Deadline, State};

/// Maximum number of background processes running at once. Further ones wait, as on GitHub.
const MAX_CONCURRENT: usize = 10;

/// A background process's exit status, its command files, and its end time in milliseconds since 1970.
type DetachedResult = (ProcessExit, Option<StepFiles>, u64);

pub struct DetachedProcess {
    pub began_ms: u64,
    thread: JoinHandle<io::Result<DetachedResult>>,
}

impl DetachedProcess {
    /// Starts a background process once a slot is free. `timeout_ms` counts from the process's actual start.
    /// See [`Job::process`] for the other arguments.
    pub fn start(
        job: &Arc<Job>,
        id: OrderId,
        run: Run,
        files: Option<StepFiles>,
        timeout_ms: u64,
        deadline: Option<Deadline>,
        cancellable: bool,
    ) -> io::Result<Self> {
        let number = id.number;
        let path = job.control.join(format!("output-{number}"));
        job.spool.hold(number, OpenOptions::new().read(true).write(true).create_new(true).open(&path)?);
        fs::remove_file(path)?;
        job.shared.change(|s| s.detached.extend([number]));
        let job = Arc::clone(job);
        let began_ms = now_ms();
        let thread = thread::Builder::new().spawn(move || {
            let shared = &job.shared;
            let is_cancelled = |s: &State| cancellable && s.cancelled || s.to_cancel.contains(&number);
            let has_slot = |s: &State| s.detached.range(..number).count() < MAX_CONCURRENT;
            let is_in_time = shared.wait(deadline, |s| has_slot(s) || is_cancelled(s));
            let is_wanted = !is_cancelled(&shared.lock());
            let ended = match (is_in_time, is_wanted) {
                (false, _) => Ok(ProcessExit::without_process(Outcome::TimedOut)),
                (_, false) => Ok(ProcessExit::without_process(Outcome::Cancelled)),
                _ => {
                    let until = shared.earlier(shared.deadline_after(timeout_ms), deadline);
                    job.process(id, &run, files.as_ref(), until, cancellable)
                }
            };
            shared.change(|s| s.detached.retain(|other| *other != number));
            Ok((ended?, files, now_ms()))
        })?;
        Ok(Self { began_ms, thread })
    }

    pub fn join(self) -> io::Result<DetachedResult> {
        self.thread
            .join()
            .unwrap_or_else(|_| Err(io::Error::other("the thread of a background step panicked")))
    }
}

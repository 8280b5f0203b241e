//! Runs the process of a background step on a thread of its own, until an order joins it.

use std::fs::{self, OpenOptions};
use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use init::wire::{Outcome, Run};

use crate::files::Files;
use crate::orders::Job;
use crate::process::Ended;
use crate::shared::{Limit, State};
use crate::spool::now_ms;

/// Further processes wait for a place, as on GitHub.
const MAX_AT_ONCE: usize = 10;

/// How the process has ended, the files that it may have written, and when it ended.
type Joined = (Ended, Option<Files>, u64);

pub struct Detached {
    pub began_ms: u64,
    thread: JoinHandle<io::Result<Joined>>,
}

impl Detached {
    /// The order's own time limit counts from when the process starts. See [`Job::process`] for the rest.
    pub fn start(
        job: &Arc<Job>,
        (number, step): (u32, u16),
        run: Run,
        (timeout_ms, deadline, heed): (u64, Option<Limit>, bool),
    ) -> io::Result<Self> {
        let path = job.control.join(format!("output-{number}"));
        job.spool.hold(number, OpenOptions::new().read(true).write(true).create_new(true).open(&path)?);
        fs::remove_file(path)?;
        let files = run.files.then(|| Files::make(&job.control, number)).transpose()?;
        job.shared.change(|s| s.detached.extend([number]));
        let (job, began_ms) = (Arc::clone(job), now_ms());
        let thread = thread::Builder::new().spawn(move || {
            let shared = &job.shared;
            let is_cancelled = |s: &State| heed && s.cancelled || s.unwanted.contains(&number);
            let has_place = |s: &State| s.detached.range(..number).count() < MAX_AT_ONCE;
            let is_in_time = shared.wait(deadline, |s| has_place(s) || is_cancelled(s));
            let is_wanted = !is_cancelled(&shared.lock());
            let ended = match (is_in_time, is_wanted) {
                (false, _) => Ok((None, None, Outcome::TimedOut)),
                (_, false) => Ok((None, None, Outcome::Cancelled)),
                _ => {
                    let until = shared.earlier(shared.after(timeout_ms), deadline);
                    job.process((number, step), &run, files.as_ref(), until, heed)
                }
            };
            shared.change(|s| s.detached.retain(|other| *other != number));
            Ok((ended?, files, now_ms()))
        })?;
        Ok(Self { began_ms, thread })
    }

    pub fn join(self) -> io::Result<Joined> {
        self.thread
            .join()
            .unwrap_or_else(|_| Err(io::Error::other("the thread of a background step panicked")))
    }
}

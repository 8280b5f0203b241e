//! Pauses, resumes and kills all processes of a job, even while they start others.

use std::collections::BTreeSet;
use std::io;
use std::thread;
use std::time::{Duration, Instant};

use init_system::sys::{JobProcesses, ProcessAction};

/// A killed process is still listed for a moment, or for longer if it waits for a disk.
const KILL_TIMEOUT: Duration = Duration::from_secs(20);
const KILL_CHECK_INTERVAL: Duration = Duration::from_millis(5);
/// Ends the search for new processes if one that cannot be paused keeps starting them.
const MAX_PAUSE_ROUNDS: usize = 100;

/// The processes of a job, without the agent's own.
pub struct StepProcesses {
    pub all: JobProcesses,
    pub supervisor: Option<u32>,
}

impl StepProcesses {
    fn list(&self) -> io::Result<BTreeSet<u32>> {
        let mut found = self.all.list()?;
        found.retain(|id| *id != std::process::id() && Some(*id) != self.supervisor);
        Ok(found)
    }

    /// Returns the processes that it has paused. Windows counts how often each is paused, so do not call this twice.
    pub fn pause(&self) -> io::Result<BTreeSet<u32>> {
        let mut paused = BTreeSet::new();
        for _ in 0..MAX_PAUSE_ROUNDS {
            let new = &self.list()? - &paused;
            if new.is_empty() {
                break;
            }
            self.all.apply(ProcessAction::Suspend, &new);
            paused.extend(new);
        }
        Ok(paused)
    }

    pub fn resume(&self) -> io::Result<()> {
        self.all.apply(ProcessAction::Resume, &self.list()?);
        Ok(())
    }

    /// Returns when none is left.
    pub fn kill(&self) -> io::Result<()> {
        // A parent that dies first would lose the children that it has just started.
        let mut left = self.pause()?;
        let began = Instant::now();
        while !left.is_empty() {
            if began.elapsed() > KILL_TIMEOUT {
                return Err(io::Error::other(format!("cannot end the job's processes {left:?}")));
            }
            self.all.apply(ProcessAction::Kill, &left);
            thread::park_timeout(KILL_CHECK_INTERVAL);
            left = self.list()?;
        }
        Ok(())
    }
}

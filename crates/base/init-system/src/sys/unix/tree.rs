//! Stops all programs of one step, and none that other steps have started.
//!
//! A process belongs to the step if it is in the step's process group, has the step's mark among its variables, or has
//! belonged to it before. So do the children of these. An orphan that has left the group and cleared its variables gets
//! away, and ends with the job.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::process::Command;

use rustix::io::Errno;
use rustix::process::{Signal, kill_process, test_kill_process};

use super::processes::{Process, all_processes, send_signal, with_descendants};
use super::readers::{Reader, delay_readers};
use super::{ProcessGroup, to_pid};

const MARK_VARIABLE: &str = "RUNNER_STEP_TRACKING_ID";

/// The programs of a step.
pub struct ProcessTree {
    group: ProcessGroup,
    mark: String,
    /// Those of the last search. They are not found otherwise once their parent has ended.
    known: BTreeSet<u32>,
    /// Those that have yet to take their TERM.
    readers: Vec<Reader>,
}

/// The init's own id sets apart the jobs that share a machine.
fn mark_value(order: u32) -> String {
    format!("{}-{order}", std::process::id())
}

impl ProcessTree {
    /// Prepares the command of an order, so that its programs can be found.
    pub fn mark(command: &mut Command, order: u32) {
        command.env(MARK_VARIABLE, mark_value(order));
    }

    pub fn new(group: ProcessGroup, order: u32) -> Self {
        let mark = format!("{MARK_VARIABLE}={}", mark_value(order));
        Self { group, mark, known: BTreeSet::new(), readers: Vec::new() }
    }

    fn is_in_group(&self, process: &Process) -> bool {
        // The `getpgid` of rustix assumes that no group is 0, but that of a kernel thread is.
        // SAFETY: the call takes only a number.
        let group = unsafe { libc::getpgid(process.id as i32) };
        group as u32 == self.group.0
    }

    fn search(&mut self) -> io::Result<Vec<Process>> {
        let mut all = all_processes(&self.mark)?;

        let roots =
            all.iter().filter(|one| one.has_mark || self.known.contains(&one.id) || self.is_in_group(one));
        self.known = with_descendants(&all, roots.map(|one| one.id).collect());

        all.retain(|one| self.known.contains(&one.id));
        Ok(all)
    }

    /// Sends one TERM to each program. Those that they start afterwards do the cleaning up, and get none.
    pub fn interrupt(&mut self) {
        let Ok(found) = self.search() else { return self.group.signal(Signal::TERM) };

        self.readers = delay_readers(&found);
        let filters = self.readers.iter().filter(|one| one.gets_term_later());
        let filters = BTreeSet::from_iter(filters.map(|one| one.id));
        // sudo passes the signal on to its command, which only root could keep from getting it twice. So sudo gets none.
        let relays =
            found.iter().filter(|one| one.is_sudo && found.iter().any(|other| other.parent == one.id));
        let relays = BTreeSet::from_iter(relays.map(|one| one.id));
        let spared = &filters | &relays;

        // A signal for the group also reaches the children that were started since the search.
        let signals_group = spared.is_empty();
        let is_reached = |one: &Process| {
            signals_group && self.is_in_group(one) && to_pid(one.id).and_then(test_kill_process).is_ok()
        };
        let others = found.iter().filter(|one| !spared.contains(&one.id) && !is_reached(one));
        let others = BTreeSet::from_iter(others.map(|one| one.id));

        with_merged_signals(&relay_levels(&found), || {
            if signals_group {
                self.group.signal(Signal::TERM);
            }
            // The rules of sudo may allow only the step's own command. A refusal counts only for `kill`.
            let _refused = send_signal(Signal::TERM, &others).or_else(|_| send_signal(Signal::TERM, &relays));
        });
    }

    /// Stops waiting for writers, so that the readers with a handler get some time for it.
    pub fn hurry(&mut self) {
        release(self.readers.extract_if(.., |one| one.handles_term).collect());
    }

    /// Returns false if that is unknown. Also ends the readers that nobody needs any more.
    pub fn has_ended(&mut self) -> bool {
        let Ok(found) = self.search() else { return false };
        release(self.readers.extract_if(.., |one| one.is_done(&self.known)).collect());

        // One search can miss the child of a process that ends meanwhile.
        found.is_empty() && self.search().is_ok_and(|found| found.is_empty())
    }

    /// Fails if the system refuses the signal for the step's first process. The job can go on without the end of others,
    /// such as a command of sudo.
    pub fn kill(&mut self) -> io::Result<()> {
        let searched = self.search();
        self.group.kill();
        let _refused = searched.and_then(|_| send_signal(Signal::KILL, &self.known));
        self.readers.clear();

        let leader = self.group.0;
        match self
            .known
            .contains(&leader)
            .then(|| to_pid(leader).and_then(|id| kill_process(id, Signal::KILL)))
        {
            None | Some(Ok(()) | Err(Errno::SRCH)) => Ok(()),
            Some(Err(refusal)) => Err(refusal.into()),
        }
    }
}

/// Lets the readers take their TERM.
fn release(readers: Vec<Reader>) {
    let filters = readers.iter().filter(|one| one.gets_term_later()).map(|one| one.id);
    let _refused = send_signal(Signal::TERM, &filters.collect());
}

/// Returns the processes that handle TERM below others that do, grouped by the number of those others, from 1 up.
fn relay_levels(found: &[Process]) -> Vec<Vec<u32>> {
    let by_id = BTreeMap::from_iter(found.iter().map(|one| (one.id, one)));
    let mut levels = BTreeMap::<usize, Vec<u32>>::new();

    for process in found.iter().filter(|one| one.handles_term) {
        // An id that is used again during the search could make a circle of parents.
        let line =
            std::iter::successors(Some(process), |one| by_id.get(&one.parent).copied()).take(found.len());
        let level = line.skip(1).filter(|one| one.handles_term && !one.is_sudo).count();
        if level > 0 {
            levels.entry(level).or_default().push(process.id);
        }
    }
    levels.into_values().collect()
}

/// Calls `send`, and holds each level back until the one above has had time to pass the signal on, as `timeout` and npm
/// do. The kernel merges signals that wait. Terraform and others would take a second one as the order to exit at once.
#[cfg(target_os = "linux")]
fn with_merged_signals(levels: &[Vec<u32>], send: impl FnOnce()) {
    use std::time::Duration;

    use crate::sys::ptrace::Hold;

    const RELAY_TIME: Duration = Duration::from_millis(250);
    /// Keeps the delay within a second. Deeper levels go on together with the last of these.
    const MAX_DELAYED_LEVELS: usize = 4;

    let holds = Vec::from_iter(levels.iter().map(|level| Hold::begin(level.clone())));
    send();

    for (level, hold) in holds.into_iter().enumerate() {
        if level < MAX_DELAYED_LEVELS {
            std::thread::park_timeout(RELAY_TIME);
        }
        drop(hold);
    }
}

/// Other systems cannot hold a process without its parent noticing.
#[cfg(not(target_os = "linux"))]
fn with_merged_signals(_levels: &[Vec<u32>], send: impl FnOnce()) {
    send();
}

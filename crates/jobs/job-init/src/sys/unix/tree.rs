//! Stops all programs of one step, and none that other steps have started.
//!
//! A process belongs to the step if it is in the step's process group, has the step's mark among its variables, or has
//! belonged to it before. So do the children of these. An orphan that has left the group and cleared its variables gets
//! away, and ends with the job.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::process::Command;

use rustix::process::{Signal, test_kill_process};

use super::processes::{Process, all_processes, send_signal, with_descendants};
use super::{ProcessGroup, to_pid};

const MARK_VARIABLE: &str = "RUNNER_STEP_TRACKING_ID";

/// The programs of a step.
pub struct ProcessTree {
    group: ProcessGroup,
    mark: String,
    /// Those of the last search. They are not found otherwise once their parent has ended.
    known: BTreeSet<u32>,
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
        Self { group, mark: format!("{MARK_VARIABLE}={}", mark_value(order)), known: BTreeSet::new() }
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

        // sudo passes the signal on to its command, which only root could keep from getting it twice. So sudo gets none.
        let is_relay = |one: &Process| one.is_sudo && found.iter().any(|other| other.parent == one.id);
        // A signal for the group also reaches the children that were started since the search.
        let signals_group = !found.iter().any(is_relay);
        let is_reached = |one: &Process| {
            signals_group && self.is_in_group(one) && to_pid(one.id).and_then(test_kill_process).is_ok()
        };
        let others = found.iter().filter(|one| !is_relay(one) && !is_reached(one));
        let others = BTreeSet::from_iter(others.map(|one| one.id));

        with_merged_signals(&relay_levels(&found), || {
            if signals_group {
                self.group.signal(Signal::TERM);
            }
            // A refusal counts only if the program is still there for `kill`.
            let _refused = send_signal(Signal::TERM, &others);
        });
    }

    /// Returns false if that is unknown.
    pub fn has_ended(&mut self) -> bool {
        // One search can miss the child of a process that ends meanwhile.
        (0..2).all(|_| self.search().is_ok_and(|found| found.is_empty()))
    }

    /// Fails if the system refuses the signal for one of the programs.
    pub fn kill(&mut self) -> io::Result<()> {
        let searched = self.search();
        self.group.kill();

        searched.map_or(Ok(()), |_| send_signal(Signal::KILL, &self.known))
    }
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

//! Stops the programs of a step: asks them first, and kills those that are left after the grace period.

use std::io;
use std::thread;
use std::time::Duration;

use init_system::sys::ProcessTree;

use crate::state::{Deadline, SharedState};

/// Programs that are not children of the init do not report their end.
pub const CHECK_INTERVAL: Duration = Duration::from_millis(25);
/// How long to repeat KILL for the programs that were being started meanwhile.
const KILL_MS: u64 = 1000;

/// Returns as soon as all programs have ended. Fails if the system refuses to kill the first one.
pub fn stop_programs(mut tree: ProcessTree, shared: &SharedState, grace_ms: u64) -> io::Result<()> {
    tree.interrupt();
    // A limit of 0 would mean no limit.
    let late = shared.deadline_after((grace_ms - grace_ms / 5).max(1));
    let end = shared.deadline_after(grace_ms.max(1));
    if wait_for_end(&mut tree, shared, late) {
        return Ok(());
    }

    tree.hurry();
    if wait_for_end(&mut tree, shared, end) {
        return Ok(());
    }

    let deadline = shared.deadline_after(KILL_MS);
    loop {
        let killed = tree.kill();
        if tree.has_ended() {
            return Ok(());
        }
        if shared.has_passed(deadline) {
            return killed;
        }
        thread::park_timeout(CHECK_INTERVAL);
    }
}

fn wait_for_end(tree: &mut ProcessTree, shared: &SharedState, deadline: Option<Deadline>) -> bool {
    while !tree.has_ended() {
        if shared.has_passed(deadline) {
            return false;
        }
        thread::park_timeout(CHECK_INTERVAL);
    }
    true
}

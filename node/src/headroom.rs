//! Keeps memory and process ids for the node when its jobs use all that they may.

use std::fs;

use common::oom_score;
use domain::Capacity;

use crate::config::Config;

/// Fewer would break ordinary builds.
pub const MIN_PIDS: u32 = 1024;

/// Makes the kernel end jobs before this process when the machine runs out of memory. Without the right to do so, only
/// the scores of the jobs differ, which their init raises.
pub(crate) fn lower_oom_score() {
    if read_number::<i32>(oom_score::OWN_FILE) == Some(0)
        && let Err(error) = fs::write(oom_score::OWN_FILE, oom_score::NODE.to_string())
    {
        tracing::debug!(%error, "cannot lower the node's OOM score");
    }
}

/// Lowers `runner.pids` if the jobs of all slots together could leave the node unable to start a thread.
pub(crate) fn fit_process_limit(config: &mut Config) {
    let Some(machine) = pids_of_machine() else { return };
    let room = pids_per_job(machine, config.node.slots);
    if room < config.runner.pids {
        tracing::warn!(
            machine,
            wanted = config.runner.pids,
            room,
            "the machine has too few process ids for runner.pids in each slot, so jobs get fewer \
             (raise kernel.pid_max and kernel.threads-max)"
        );
        config.runner.pids = room;
    }
}

/// Lowers slots that nobody has set, so that they cost no job any of its `pids`.
pub(crate) fn fit_slots(wanted: u16, pids: u32) -> u16 {
    let room = pids_of_machine().map_or(u16::MAX, |machine| slots_with_pids(machine, pids));
    if room < wanted {
        tracing::warn!(
            wanted,
            room,
            "the machine has too few process ids for the slots that fit its CPUs and memory \
             (raise kernel.pid_max and kernel.threads-max)"
        );
    }
    wanted.min(room)
}

pub fn slots_with_pids(machine: u32, pids: u32) -> u16 {
    u16::try_from(pids_per_job(machine, 1) / pids.max(1)).unwrap_or(u16::MAX).max(Capacity::BASE_SLOTS)
}

pub(crate) fn pids_of_machine() -> Option<u32> {
    ["/proc/sys/kernel/pid_max", "/proc/sys/kernel/threads-max"]
        .into_iter()
        .filter_map(read_number::<u32>)
        .min()
}

/// Jobs share three quarters, as they do of the memory.
pub fn pids_per_job(machine: u32, slots: u16) -> u32 {
    (machine / 4 * 3).checked_div(slots.into()).unwrap_or(u32::MAX).max(MIN_PIDS)
}

fn read_number<T: std::str::FromStr>(path: &str) -> Option<T> {
    fs::read_to_string(path).ok()?.trim().parse().ok()
}

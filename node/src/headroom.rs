//! Keeps memory and process ids for the node when its jobs use all that they may.

use std::fs;

use common::oom_score;

use crate::config::Config;

/// Fewer would break ordinary builds.
const MIN_PIDS: u32 = 1024;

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
    let limits = ["/proc/sys/kernel/pid_max", "/proc/sys/kernel/threads-max"].map(read_number::<u32>);
    let Some(machine) = limits.into_iter().flatten().min() else { return };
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

/// Jobs share three quarters, as they do of the memory.
fn pids_per_job(machine: u32, slots: u16) -> u32 {
    (machine / 4 * 3).checked_div(slots.into()).unwrap_or(u32::MAX).max(MIN_PIDS)
}

fn read_number<T: std::str::FromStr>(path: &str) -> Option<T> {
    fs::read_to_string(path).ok()?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jobs_leave_a_quarter_of_the_process_ids() {
        let each = [0, 4, 8, 1024].map(|slots| pids_per_job(32_768, slots));
        assert_eq!(each, [u32::MAX, 6144, 3072, MIN_PIDS]);
    }
}

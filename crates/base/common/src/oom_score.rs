//! The order in which Linux ends Troupe's processes when a machine runs out of memory. A higher score goes first.

/// The score of Docker's daemon. A node that takes more than half of the memory is still the one to be killed.
pub const NODE: i32 = -500;
/// The score that a job's init gives itself.
pub const JOB: i32 = 200;
/// The score of a child process whose work the node can repeat.
pub const EXPENDABLE: i32 = 1000;

/// The file with the score of the calling process.
pub const OWN_FILE: &str = "/proc/self/oom_score_adj";

/// Returns the file with the score of another process.
#[must_use]
pub fn file_of(process: u32) -> String {
    format!("/proc/{process}/oom_score_adj")
}

//! What the node and the init agree on about stopping a job.

/// The total time for the steps that run after a cancel or the job's time limit, as on GitHub.
pub const CLEANUP_MINUTES: u64 = 5;

/// The subcommand of the init that runs the command of a container step.
pub const STEP_GUARD_SUBCOMMAND: &str = "guard-step";

/// Exit code of the init if a step had timed out, and the system refused the signals for its programs.
pub const REFUSED_AT_TIMEOUT_EXIT_CODE: i32 = 77;
/// Exit code of the init if a step was cancelled, and the system refused the signals for its programs.
pub const REFUSED_AT_CANCEL_EXIT_CODE: i32 = 78;

//! The last success and the errors of a node's background tasks, which health reports (docs/adr/0078).

mod board;
mod kinds;
mod proof;
#[cfg(test)]
mod tests;

pub use board::{MAX_ERROR_CHARS, TaskBoard, TaskEvent, TaskHost, TaskOutage, TaskStatus};
pub use kinds::{Task, TaskRules, Visibility};
pub use proof::{PROOF_INTERVAL, PROOF_LIMIT, ProofState, SLOWEST_PROOF};

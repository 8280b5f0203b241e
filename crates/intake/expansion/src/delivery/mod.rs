//! Expands an accepted delivery into runs: reads the workflow files at its commit, expands them and proposes
//! all runs in one entry.
//!
//! If an external service such as a git server fails, the delivery is retried later. If it can never be
//! expanded, it is closed (see `failure`). The `workflow` crate turns an error in a workflow file into a
//! failed run. The files are parsed only in a child process (see `isolation`).

mod base_commit;
mod capacity;
mod commands;
mod commit_files;
mod dropped;
mod expand;
mod failure;
mod filter_range;
mod holds;
mod merging;
mod misspellings;
mod out_of_order;
mod outages;
mod payloads;
mod pins;
mod reader;
mod retry;
mod runs;
mod skip;
mod sources;
mod subject;
mod summary;
mod survey;
mod trust;
mod unstarted;
mod warm_up;
mod workflow_run;

pub use expand::expand;
pub use pins::ActionPins;
pub use reader::{RereadError, needs_rereading};
pub use retry::retry_delay;
pub use sources::WorkflowSources;
pub use survey::SurveyError;

//! Decides a commit's verdict and its statuses, from the results of its runs (docs/adr/0060 and 0084).

mod carried;
mod combined;
pub(crate) mod names;
mod pull_requests;
mod records;
mod removed;
mod run_results;
mod statuses;
mod works;

pub use combined::*;
pub use names::{COMBINED_STATUS, status_name};
pub use records::*;
pub use removed::*;
pub use run_results::*;
pub use statuses::*;

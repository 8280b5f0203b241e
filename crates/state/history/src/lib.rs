//! The stored form of runs that have left the replicated state, and the indexes on a peer's disk that find such runs,
//! audit records and statements (docs/adr/0068). Everything here blocks, and nothing knows other nodes.

mod error;
mod index;
mod keys;
mod runs;
pub mod segment;

pub use error::Error;
pub use index::{Contents, Entries, Index, Source};
pub use keys::KeyMatch;
pub use runs::deployments::{is_deploying_job, is_deployment};
pub use runs::filter::{RunFilter, pull_request_number};
pub use runs::hosts::{has_unknown_hosts, own_attempts};
pub use runs::query::{Condition, Limit, Repos, RunQuery, RunSearch};
pub use runs::term::Term;

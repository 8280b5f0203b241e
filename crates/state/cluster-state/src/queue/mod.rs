//! The rules of the queue: order, fair shares, limits, and which nodes suit a job. Shared by `apply`, the
//! planner and the explanations of why jobs wait.

mod counting;
mod expedited;
mod explain;
mod forecast;
mod hints;
mod host;
mod limiting;
mod order;
mod pool_offer;
mod reason;
mod run_order;
mod shares;
mod tally;
mod targets;

pub use explain::*;
pub use host::*;
pub use limiting::*;
pub use order::*;
pub use pool_offer::*;
pub use reason::*;
pub use run_order::*;
pub use shares::*;
pub use tally::*;

//! The rules of the queue: order, shares, limits, and which nodes suit a job. `apply` enforces them, the planner
//! follows them, and explanations quote them.
//!
//! Must not depend on the planner's index.

mod amount;
mod explain;
mod expression;
mod host;
mod limiting;
mod machines;
mod order;
mod policy;
mod reason;
mod requirements;
mod shares;
mod tally;

pub use amount::{Amount, Shortage};
pub use explain::{Explanation, Waits};
pub use expression::{Expression, ExpressionError};
pub(crate) use host::Host;
pub use host::{Contents, DEFAULT_POOL, Mismatch, NodeTraits};
pub(crate) use limiting::Planned;
pub use limiting::{LimitKind, Meter, ReachedLimit};
pub use machines::{Machine, Machines, MissingLabels};
pub use order::Turn;
pub use policy::{Allowance, Limits, Policy, RepoGroup, Scope, Strategy};
pub use reason::Reason;
pub use requirements::{Requirements, check_word};
pub use shares::{Account, Standing};
pub(crate) use shares::{Usage, size_of_job};
pub use tally::{Count, Tally};
pub(crate) use tally::{Sign, Tenant};

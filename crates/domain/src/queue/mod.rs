//! The rules of the queue: order, shares, limits, and which nodes suit a job. `apply` enforces them, the planner
//! follows them, and explanations quote them.

mod account;
mod amount;
mod counting;
mod explain;
mod expression;
mod host;
mod limiting;
mod machines;
mod meter;
mod order;
mod policy;
mod properties;
mod reason;
mod requirements;
mod shares;
mod tally;

pub use account::Account;
pub(crate) use account::size_of_job;
pub use amount::{Amount, Shortage};
pub use explain::{Explanation, Waits};
pub use expression::{Expression, ExpressionError};
pub use host::Mismatch;
pub(crate) use host::NodeProfile;
pub(crate) use limiting::PlannedUsage;
pub use limiting::{LimitKind, ReachedLimit};
pub use machines::{Machine, Machines, MissingLabels};
pub use meter::Meter;
pub use order::Turn;
pub use policy::{Allowance, Limits, Policy, RepoGroup, Scope, Strategy};
pub use properties::{Contents, DEFAULT_POOL, NodeTraits};
pub use reason::Reason;
pub(crate) use requirements::NO_REQUIREMENTS;
pub use requirements::{Requirements, check_word};
pub use shares::Standing;
pub(crate) use shares::Usage;
pub use tally::{Count, Tally};
pub(crate) use tally::{Sign, Tenant};

//! The rules of the queue: order, fair shares, limits, and which nodes suit a job. Shared by `apply`, the
//! planner and the explanations of why jobs wait.

mod account;
mod amount;
mod counting;
mod error;
mod explain;
mod expression;
mod host;
mod limiting;
mod machines;
mod meter;
mod order;
mod policy;
mod pool_offer;
mod properties;
mod reason;
mod requirements;
mod shares;
mod tally;

pub use account::ShareHistory;
pub(crate) use account::size_of_job;
pub use amount::{Amount, Shortage};
pub use error::{PolicyError, PropertyError};
pub use explain::{Explanation, RefusedJobs, WaitExplainer};
pub use expression::{Expression, ExpressionError};
pub use host::Mismatch;
pub(crate) use host::NodeProfile;
pub(crate) use limiting::PlannedUsage;
pub use limiting::{LimitKind, ReachedLimit};
pub use machines::{Machine, Machines, MissingLabels};
pub use meter::Meter;
pub use order::Turn;
pub use policy::{Allowance, Limits, Policy, RepoGroup, Scope, Strategy};
pub(crate) use pool_offer::{PoolOffer, Prospect};
pub use properties::{
    ALL_JOBS_ATTRIBUTE, DEFAULT_POOL, DRIVER_ATTRIBUTE, FRESH_MACHINES, NodeContents, NodeProperties,
    REUSED_MACHINES,
};
pub use reason::{PoolObstacle, WaitReason};
pub(crate) use requirements::NO_REQUIREMENTS;
pub use requirements::{Requirements, check_identifier};
pub use shares::ScopeUsage;
pub(crate) use shares::Usage;
pub use tally::{JobCount, Tally};
pub(crate) use tally::{Sign, Tenant};

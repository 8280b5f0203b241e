//! The queue's policy, and what jobs require of nodes.

mod account;
mod amount;
mod error;
mod expression;
mod label_kinds;
mod machines;
mod meter;
mod policy;
mod properties;
mod requirements;
mod run_order;
mod runs_on;

pub use account::*;
pub use amount::*;
pub use error::*;
pub use expression::*;
pub use label_kinds::*;
pub use machines::*;
pub use meter::*;
pub use policy::*;
pub use properties::*;
pub use requirements::*;
pub use run_order::*;
pub use runs_on::*;

pub(crate) use requirements::NO_REQUIREMENTS;

//! The one rule for what a job takes from earlier jobs although its file does not ask for it (docs/adr/0073). Pure.
//!
//! [`check`] says whether a job may take a shortcut at all. Its [`Stamp`] says whose work it then finds. Its
//! [`Payoff`] says whether that is worth the time.

pub mod churn;
pub mod node_payoffs;
pub mod payoff;
pub mod rule;
pub mod setup;
pub mod stamp;

pub use churn::{ChangedFiles, Churn};
pub use payoff::{Loss, Payoff, Usage};
pub use rule::{Denial, Shortcut, check, check_may_keep};
pub use stamp::{Stamp, allowed_hosts, is_expired};

//! The one rule for what a job takes from earlier jobs although its file does not ask for it (docs/adr/0073).
//!
//! Each shortcut states its [`Terms`], and [`JobShortcuts`] answers them. The [`rule`] says whether the job may take the
//! shortcut at all. Its [`Rights`] say whose work it then finds. Its [`payoff`] says whether that is worth the time.

pub mod churn;
mod job;
pub mod node_payoffs;
pub mod payoff;
pub mod resolutions;
pub mod rights;
pub mod rule;
pub mod setup;
pub mod stamp;

pub use churn::{ChangedFiles, Churn};
pub use job::JobShortcuts;
pub use node_payoffs::Gauge;
pub use payoff::{Loss, Payoff, Usage};
pub use rights::{MissingRight, Rights};
pub use rule::{Basis, Denial, Situation, Terms};
pub use stamp::{Stamp, is_expired};

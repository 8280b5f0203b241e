//! The one rule for what a job takes from earlier jobs although its file does not ask for it (docs/adr/0073). Pure.
//!
//! [`check`] says whether a job may take a shortcut at all. Its [`Stamp`] says whose work it then finds. Its
//! [`Payoff`] says whether that is worth the time.

pub(crate) mod churn;
pub(crate) mod payoff;
pub(crate) mod rule;
pub(crate) mod stamp;

pub(crate) use churn::{ChangedFiles, Churn};
pub(crate) use payoff::{Loss, Payoff, Usage};
pub(crate) use rule::{Denial, Shortcut, check, check_may_keep};
pub(crate) use stamp::{Stamp, allowed_hosts, is_expired};

//! The commands that Raft replicates, and the rules by which each changes the state.
//!
//! Never reads a clock, a random source, a file or a socket. Time, ids and randomness are parameters.

mod apply;
mod audit;
mod authority;
mod authorization;
mod command;
mod effect;
mod history_expiry;

pub use apply::*;
pub use authority::*;
pub use authorization::*;
pub use command::*;
pub use effect::*;
pub use history_expiry::*;

/// Private items that this crate's tests use. No other crate may use them.
#[doc(hidden)]
pub mod internals {
    use std::borrow::Cow;

    use crate::Command;

    pub fn in_current_form(command: &Command) -> Cow<'_, Command> {
        command.in_current_form()
    }
}

//! Judges and records the packets of one attempt. Pure.
//!
//! The [`gate`] sees the packets of a restricted job before they leave, and records what it refuses. The [`recorder`]
//! sees copies of the packets of every job that have left.

mod gate;
mod journal;
mod names;
mod opening;
mod recorder;
mod state;
#[cfg(test)]
mod tests;

pub(crate) use gate::PacketAction;
pub use journal::explain;
pub(crate) use names::Names;
pub(crate) use state::Session;
pub use state::{Progress, Proxy, Settings};

//! Decides the next step of an attempt and its outcome, and writes its log.

pub(crate) mod driver;
pub(crate) mod log_pump;
pub(crate) mod lookup;
pub(crate) mod marking;
pub mod outcome;
pub mod replay;
pub(crate) mod results;
pub(crate) mod shell_place;
mod wire_orders;

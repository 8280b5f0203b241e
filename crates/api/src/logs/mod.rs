//! Turns the frames of a log into text or events.

pub(crate) mod events;
pub(crate) mod steps;
pub mod text;

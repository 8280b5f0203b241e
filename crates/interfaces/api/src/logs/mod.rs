//! Turns the frames of a log into text, events or numbered lines, and finds failures in them.

pub(crate) mod events;
pub mod failure;
pub mod outlined;
pub(crate) mod steps;
pub mod text;

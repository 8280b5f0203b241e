//! Small helpers without side effects, for every crate.

pub mod text;

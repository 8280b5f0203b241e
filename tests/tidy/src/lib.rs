//! Architecture checks that the compiler cannot make.
//!
//! Each rule is a pure function from text to [`Violation`]s, with a unit test that shows it failing on a bad
//! sample. `tests/tree.rs` runs all rules on the files of this repository. `docs/internals/architecture.md` explains
//! the rules and their reasons. Every rule must be described there, and every description must have a rule.

mod arrows;
pub mod boundaries;
pub mod conventions;
pub mod documents;
pub mod floors;
pub mod loops;
pub mod manifests;
pub mod modules;
mod patterns;
pub mod skips;
pub mod source;
pub mod texts;
pub mod tree;
mod violation;

pub use violation::{Violation, report};

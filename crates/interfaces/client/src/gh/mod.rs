//! What people who know GitHub's `gh` expect: its arguments, its JSON, and advice where Troupe differs
//! (docs/reference/gh.md).

pub mod advice;
pub mod arguments;
pub mod fields;
pub mod runs;

//! The crate's tests, in one binary: each further binary would compile and link the same code again.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod guard;
mod run;
#[cfg(target_os = "linux")]
mod rust_macros;
mod stop;
mod waiting;

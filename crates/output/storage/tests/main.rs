//! The crate's tests, in one binary: each further binary would compile and link the same code again.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod artifact_packs;
mod hashes;
mod logs;
mod logs_sealed;
mod symlinks;
mod trash;

//! The crate's tests, in one binary: each further binary would compile and link the same code again.

#![allow(clippy::unwrap_used, reason = "tests: a panic is the failure")]

mod compilers;
mod container_files;
mod container_step;
mod forwards;
mod image_materials;
mod layers;
mod memory_ledger;
mod pinned_images;

//! The crate's tests, in one binary: each further binary would compile and link the same code again.

mod cluster;
mod golden;
mod golden_files;
mod storage;
mod unit;

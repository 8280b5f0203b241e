//! The crate's tests, in one binary: each further binary would compile and link the same code again.

mod files;
mod join;
mod port;
mod rotation;
mod signing;

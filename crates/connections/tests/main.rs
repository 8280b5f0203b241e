//! The crate's tests, in one binary: each further binary would compile and link the same code again.

mod forges;
mod sign_in;

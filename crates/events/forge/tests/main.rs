//! The crate's tests, in one binary: each further binary would compile and link the same code again.

mod activities;
mod corpus;
mod forges;
mod receive;
mod statuses;
mod support;
mod traps;

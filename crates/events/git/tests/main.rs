//! The crate's tests, in one binary: each further binary would compile and link the same code again.

mod actions;
mod checkout_contents;
mod checkouts;
mod mirrors;
mod object_formats;
mod support;
mod upkeep;
mod workspace;

//! The crate's tests, in one binary: each further binary would compile and link the same code again.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod acceptance;
mod computed;
mod corpora;
mod dialects;
mod dropped;
mod empty_properties;
mod expansion;
mod expression_corpus;
mod expressions;
mod installs;
mod plan;
mod prerequisites;
mod published;
mod reader;
mod reader_corpus;
mod refused;
mod relaxed_triggers;
mod setup;
mod steps;
mod support;
mod workflow;

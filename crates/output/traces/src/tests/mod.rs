//! Tests on states that real commands have built, and against a mock collector.

mod backlog;
mod cluster;
mod collector;
mod settings;
mod spans;

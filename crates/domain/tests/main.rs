//! The crate's tests, in one binary: each further binary would compile and link the same code again.

mod caches;
mod cancel;
mod deliveries;
mod doors;
mod drain;
mod grants;
mod graph;
mod holds;
mod keys;
mod language;
mod machines;
mod members;
mod notifications;
mod order;
mod output;
mod queue;
mod release;
mod reports;
mod reruns;
mod scheduling;
mod sessions;
mod settings;
mod simulation;
mod support;
mod teams;
mod trust;

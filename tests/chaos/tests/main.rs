//! The crate's tests, in one binary: each further binary would compile and link the same code again.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod audit;
mod backup;
mod browser;
mod certificates;
mod chaos;
mod clocks;
mod connections;
mod copies;
mod damage;
mod deliveries;
mod drain;
mod engine;
mod event_stream;
mod failover;
mod golden;
mod hand_over;
mod health;
mod losses;
mod members;
mod old_git;
mod partitions;
mod pausing;
mod planted;
mod pool_waste;
mod pools;
mod prometheus;
mod provenance;
mod reads;
mod recovery;
mod restart;
mod saturation;
mod shells;
mod slow_disk;
mod snapshots;
mod space;
mod statuses;
mod supervision;
mod tokens;
mod upgrade;
mod workers;

//! Tests the rules of single ids and records.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod branches;
mod capability;
mod clone_url;
mod event;
mod expression;
mod host_rule;
mod network_record;
mod own_caches;
mod resources;
mod retry;
mod share_history;
mod size_advice;
mod split_record;

//! Plays a simulated year on three peers, and keeps a ledger outside the cluster of all that it has acknowledged.
//!
//! The state machine, the files, the indexes and the upkeep are the real ones. Raft, the clock, the size of disks and
//! the bucket's server are simulated. `TROUPE_LEDGER_SEEDS` sets the number of years.
//!
//! Tokio's clock is paused, so it advances only while no task has work. A peer's time limits then expire if it is
//! stuck, but not because the machine is busy.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod cluster;
mod faults;
mod ledger;
mod work;
mod year;

use std::collections::BTreeMap;

use domain::{Rule, lift_rule};

use crate::ledger::Violation;
use crate::year::Year;

/// Returns how often each event has happened.
async fn play_years(has_bucket: bool) -> BTreeMap<&'static str, u32> {
    let seeds = std::env::var("TROUPE_LEDGER_SEEDS").map_or(1, |count| count.parse().unwrap());
    let mut events = BTreeMap::new();
    for seed in 0..seeds {
        let mut year = Year::new(seed, has_bucket);
        assert_eq!(year.play().await, Ok(()), "seed {seed}, day {}", year.day);
        year.events.into_iter().for_each(|(event, count)| *events.entry(event).or_default() += count);
    }
    println!("{events:?}");
    for event in ["old run rerun", "old run deleted", "peer replaced", "restore", "review", "deployment"] {
        assert!(events.contains_key(event), "no {event} in {events:?}");
    }
    events
}

#[tokio::test(start_paused = true)]
async fn year_on_disks_keeps_what_was_acknowledged() {
    let events = play_years(false).await;
    for event in ["scratch file", "cache evicted", "copies moved"] {
        assert!(events.contains_key(event), "no {event} in {events:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn year_with_a_bucket_keeps_what_was_acknowledged() {
    assert!(play_years(true).await.contains_key("loss named"));
}

async fn violation_without(rule: Rule, has_bucket: bool) -> Violation {
    lift_rule(Some(rule));
    for seed in 0..3 {
        if let Err(violation) = Year::new(seed, has_bucket).play().await {
            return violation;
        }
    }
    panic!("the ledger does not notice that {rule:?} is taken out");
}

#[tokio::test(start_paused = true)]
async fn ledger_notices_blobs_that_go_before_their_backups() {
    for has_bucket in [false, true] {
        let found = violation_without(Rule::KeptBackups, has_bucket).await;
        assert!(matches!(found, Violation::OutputGone { .. }), "{found:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn ledger_notices_deployments_and_numbers_that_repeat() {
    let found = violation_without(Rule::RepeatsWait, false).await;
    assert!(matches!(found, Violation::DeployedAgain { .. }), "{found:?}");
    let found = violation_without(Rule::RunNumberGap, false).await;
    assert!(matches!(found, Violation::NumberRepeated { .. }), "{found:?}");
}

#[tokio::test(start_paused = true)]
async fn ledger_notices_a_loss_that_the_cluster_does_not_name() {
    assert_eq!(violation_without(Rule::LostObjects, true).await, Violation::LossNotNamed);
}

//! A seeded simulation of the scheduler, the leases and the runners, in virtual time (docs/internals/simulation.md).
//!
//! `TROUPE_SIM_SEEDS` sets the number of histories with faults, and `TROUPE_SIM_FIRST` the first seed. The other
//! kinds of histories are fractions of that number.

pub mod draw;
mod fairness;
mod leases;
mod log;
mod oracle;
mod reservations;
mod seen;
mod starvation;
mod steady;
mod turns;
mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};

use domain::limits::MAX_BATCH;
use domain::{Rule, lift_rule};
use seen::{Fact, Seen};
use world::{Workload, World};

const DEFAULT_SEEDS: u64 = 100;
/// In this many histories, even the rarest fact occurs.
const SEEDS_FOR_ALL_FACTS: u64 = 400;

/// Virtual time is in milliseconds.
const SECOND: u64 = 1000;
const MINUTE: u64 = 60 * SECOND;
const HOUR: u64 = 60 * MINUTE;

/// Plays one history for every `divisor` seeds. Returns their number.
pub fn for_seeds(divisor: u64, mut play: impl FnMut(u64)) -> u64 {
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse().expect("a number"));
    let first = number("TROUPE_SIM_FIRST", 0);
    let count = number("TROUPE_SIM_SEEDS", DEFAULT_SEEDS).div_ceil(divisor);
    for seed in first..first + count {
        let played = catch_unwind(AssertUnwindSafe(|| play(seed)));
        assert!(played.is_ok(), "repeat it with TROUPE_SIM_FIRST={seed} TROUPE_SIM_SEEDS=1");
    }
    count
}

#[test]
fn histories_with_faults_keep_every_property() {
    let mut seen = Seen::default();
    let histories = for_seeds(1, |seed| seen.add(&World::play(seed, 1 + seed % 6).seen));
    for_seeds(8, |seed| seen.add(&World::play_with(Workload::Events, seed, 1 + seed % 6).seen));
    for_seeds(8, |seed| seen.add(&World::play_with(Workload::Snapshots, seed, 1 + seed % 6).seen));
    println!("{histories} histories: {seen:?}");
    if histories >= SEEDS_FOR_ALL_FACTS {
        seen.assert_all_happened();
    }
}

#[test]
fn hidden_work_that_keeps_its_room_is_found() {
    lift_rule(Some(Rule::HiddenWorkGivesWay));
    let play = |seed| catch_unwind(|| World::play_with(Workload::Snapshots, seed, 1)).err();

    let panic = (0..20).find_map(play).expect("no history has shown the fault");
    let message = panic.downcast_ref::<String>().expect("a message");
    assert!(message.contains("waits for hidden work"), "{message}");
}

/// The planner's sets of nodes have words of 64 bits.
#[test]
fn histories_on_more_than_64_nodes_keep_every_property() {
    let mut seen = Seen::default();
    let histories =
        for_seeds(200, |seed| seen.add(&World::play(seed, [65, 128, 150][seed as usize % 3]).seen));
    println!("{histories} histories: {seen:?}");
    assert!(seen.count(Fact::Placement) > 64 * histories);
}

#[test]
fn history_on_5000_nodes_keeps_every_property() {
    let log = World::play(1, 5000);
    println!("{:?}", log.seen);
    assert!(log.seen.count(Fact::Placement) > 5000 && log.seen.count(Fact::NodeLost) > 0);
    // The store keeps four times as many for a slow dispatcher.
    assert_eq!(log.most_effects, MAX_BATCH, "a full plan has one effect for each placement");
}

#[test]
fn same_seed_gives_the_same_log_and_hash() {
    let [one, again, other] = [7, 7, 8].map(|seed| World::play(seed, 4));
    assert!(one.entries == again.entries && one.entries != other.entries);
    assert_eq!(one.state.hash(), again.state.hash());
}

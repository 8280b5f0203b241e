//! Plays seeded histories of all features together, and checks that "green", "approved" and "built from main" stay true.
//!
//! The [`model`] knows only what the players have done and which commands were accepted. `TROUPE_SIM_SEEDS` sets the number
//! of seeds.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod commands;
mod jobs;
mod model;
mod runs;
mod settings;
mod world;

use std::collections::BTreeSet;

use domain::{Rule, lift_rule};
use state_machine::Command;

use model::Violation;
use world::World;

const MOVES: usize = 250;
const DEFAULT_SEEDS: u64 = 120;

fn play(seed: u64) -> Result<World, Violation> {
    let mut world = World::new(seed);
    for _ in 0..MOVES {
        match world.draw(10) {
            0 | 1 => world.start_run(),
            2 => world.change_settings(),
            _ => world.advance_job(),
        }?;
    }
    Ok(world)
}

#[test]
fn verdicts_are_true_in_histories_of_all_features() {
    let seeds =
        std::env::var("TROUPE_SIM_SEEDS").ok().and_then(|text| text.parse().ok()).unwrap_or(DEFAULT_SEEDS);
    let mut accepted = BTreeSet::new();
    let mut seen = BTreeSet::new();
    for seed in 0..seeds {
        let world = play(seed).unwrap_or_else(|violation| panic!("seed {seed}: {violation:?}"));
        accepted.extend(world.accepted);
        seen.extend(world.model.seen);
    }
    assert_eq!(accepted, BTreeSet::from(commands::PLAYED));
    // Otherwise a cluster that refuses everything would pass.
    assert_eq!(seen, BTreeSet::from(model::GOOD_CASES));
}

#[test]
fn every_command_is_played_or_known_to_change_no_verdict() {
    let known =
        BTreeSet::from_iter(commands::PLAYED.iter().chain(commands::NOT_PLAYED.iter().copied().flatten()));
    assert_eq!(
        known,
        BTreeSet::from_iter(Command::NAMES),
        "play a new command, or say in commands.rs why not"
    );
}

#[test]
fn each_rule_that_is_taken_out_is_missed() {
    let is_its_violation = |rule, violation: &Violation| match rule {
        Rule::SameWork => matches!(violation, Violation::FalseGreen(_)),
        Rule::OnlyApprovals => matches!(violation, Violation::Unapproved(_)),
        Rule::Influences => matches!(violation, Violation::FalseMain(_) | Violation::SelfReview(_)),
        Rule::MachineTrust => matches!(violation, Violation::UntrustedMachine(_)),
        // tests/ledger takes out the others.
        _ => false,
    };
    for rule in [Rule::SameWork, Rule::OnlyApprovals, Rule::Influences, Rule::MachineTrust] {
        lift_rule(Some(rule));
        let found =
            (0..DEFAULT_SEEDS).filter_map(|seed| play(seed).err()).any(|one| is_its_violation(rule, &one));
        lift_rule(None);
        assert!(found, "nothing went wrong without {rule:?}");
    }
}

//! Runs some seeds, and checks that a seed always gives the same history. The binary runs each seed in its
//! own process. `scripts/test-long.sh` runs more seeds.

use std::process::{Command, Output};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

/// Simulated time with faults for each seed, in milliseconds.
const MILLIS: &str = "5000";
const SEEDS: &str = "10";

fn simulation(args: &[&str]) -> Result<Output> {
    Ok(Command::new(env!("CARGO_BIN_EXE_simulation")).args(["--millis", MILLIS]).args(args).output()?)
}

#[test]
fn seeds_find_no_violation() -> Result {
    let output = simulation(&["--seeds", SEEDS])?;
    let said = String::from_utf8_lossy(&output.stdout);
    println!("{said}{}", String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "a seed failed");
    assert!(said.contains(&format!("{SEEDS} seeds")), "not all seeds were run");
    for event in
        ["Join", "LinkWorker", "RemoveWorker", "RetireMachine", "ForgetMachine", "leader elected", "restart"]
    {
        assert!(said.contains(&format!("workers: {event}")), "never happened with workers: {event}");
    }
    assert!(said.contains("hang: "), "no node hung");
    Ok(())
}

#[test]
fn a_seed_is_one_history() -> Result {
    for seed in ["7", "8", "9"] {
        let one = simulation(&["--seed", seed])?;
        let other = simulation(&["--seed", seed, "--trace"])?;
        let one = String::from_utf8(one.stdout)?;
        let other = String::from_utf8(other.stdout)?;
        assert!(one.contains("\nhash\t"), "{one}");
        // The second run also prints a trace, but must have the same result.
        assert!(other.ends_with(&one), "seed {seed} gave a different history the second time");
    }
    let one = simulation(&["--seed", "7"])?;
    let other = simulation(&["--seed", "8"])?;
    assert_ne!(one.stdout, other.stdout, "two seeds gave the same history");
    Ok(())
}

//! Limits how many runs may start each other in a row (docs/adr/0064).

use crate::Event;

/// The run after this many in a row waits for an approval. That stops a loop, and costs a person one click.
pub const MAX_CHAIN_LENGTH: u8 = 25;
/// How long after a run's end the event of its last step may arrive.
pub const LATE_EVENT_MILLIS: u64 = 30_000;

pub const MAX_SEARCHED_RUNS: usize = 200;

/// The sender of GitHub's merges, which can follow each other all day.
pub const MERGE_QUEUE: &str = "github-merge-queue[bot]";

impl Event {
    #[must_use]
    pub fn ends_long_chain(&self) -> bool {
        self.chain_length() >= MAX_CHAIN_LENGTH
    }

    pub fn chain_length(&self) -> u8 {
        self.verified.as_ref().map_or(0, |facts| *facts.chain_length)
    }
}

//! Limits how many runs may start each other in a row (docs/adr/0064).

use crate::Event;

/// The run after this many in a row waits for an approval. That stops a loop, and costs a person one click.
pub const MAX_CHAIN_LENGTH: u8 = 25;

impl Event {
    #[must_use]
    pub fn ends_long_chain(&self) -> bool {
        self.chain_length() >= MAX_CHAIN_LENGTH
    }

    pub fn chain_length(&self) -> u8 {
        self.verified.as_ref().map_or(0, |facts| *facts.chain_length)
    }
}

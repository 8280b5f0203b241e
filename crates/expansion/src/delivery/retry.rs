//! Calculates when the expansion of a delivery is tried again.

use std::time::Duration;

use common::Backoff;

const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(300));

/// The pause before try `tries + 1`.
pub fn pause(tries: u16) -> Duration {
    BACKOFF.delay(tries.saturating_sub(1).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_doubles_up_to_the_maximum() {
        assert_eq!(pause(0), BACKOFF.first);
        assert_eq!(pause(1), BACKOFF.first);
        assert_eq!(pause(3), BACKOFF.first * 4);
        assert_eq!(pause(u16::MAX), BACKOFF.limit);
    }
}

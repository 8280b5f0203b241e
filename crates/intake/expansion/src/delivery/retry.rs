//! Calculates when the expansion of a delivery is tried again.

use std::time::Duration;

use common::Backoff;

const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(300));

/// Returns how long to wait after `tries` failed tries. The delay grows from one second to five minutes.
pub fn retry_delay(tries: u16) -> Duration {
    BACKOFF.delay(tries.saturating_sub(1).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_doubles_up_to_the_maximum() {
        assert_eq!(retry_delay(0), BACKOFF.first);
        assert_eq!(retry_delay(1), BACKOFF.first);
        assert_eq!(retry_delay(3), BACKOFF.first * 4);
        assert_eq!(retry_delay(u16::MAX), BACKOFF.limit);
    }
}

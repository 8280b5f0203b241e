//! Calculates when the expansion of a delivery is tried again.

use std::time::Duration;

/// The pause after the first failed try. Each further failure doubles it.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(300);

/// The pause before try `tries + 1`.
pub(crate) fn pause(tries: u16) -> Duration {
    let factor = 1u32 << tries.saturating_sub(1).min(16);
    PAUSE_MIN.saturating_mul(factor).min(PAUSE_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_doubles_up_to_the_maximum() {
        assert_eq!(pause(0), PAUSE_MIN);
        assert_eq!(pause(1), PAUSE_MIN);
        assert_eq!(pause(3), PAUSE_MIN * 4);
        assert_eq!(pause(u16::MAX), PAUSE_MAX);
    }
}

//! Simulates bad connections that are not cut. TCP never loses bytes: a lossy network delays some of them by
//! a retransmission, and breaks connections.

use std::time::Duration;

use rand::RngExt as _;
use rand::rngs::SmallRng;
use tokio::time::Instant;

/// The quality of a connection. The default is a perfect one.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct LinkQuality {
    /// Delays each chunk by this time.
    pub delay: Duration,
    /// Delays each chunk by up to this much more.
    pub jitter: Duration,
    /// Maximum bandwidth. None for no limit.
    pub bytes_per_second: Option<u64>,
    /// How many of a thousand chunks are delayed by a retransmission of 200 ms.
    pub stalls: u32,
    /// How many of a thousand chunks break their connection.
    pub breaks: u32,
}

/// The duration of a retransmission: Linux's minimum.
const STALL: Duration = Duration::from_millis(200);

/// What happens to a chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    /// It is delivered at this time.
    At(Instant),
    /// The connection breaks.
    Broken,
}

/// One direction of a connection. Chunks stay in order.
#[derive(Debug)]
pub(crate) struct Line {
    /// When the bandwidth limit allows the next chunk.
    free: Instant,
    last: Instant,
}

impl Line {
    pub(crate) fn new(now: Instant) -> Self {
        Self { free: now, last: now }
    }

    pub(crate) fn fate(
        &mut self,
        link_quality: &LinkQuality,
        now: Instant,
        bytes: usize,
        rng: &mut SmallRng,
    ) -> Fate {
        if *link_quality == LinkQuality::default() {
            self.last = self.last.max(now);
            return Fate::At(self.last);
        }
        if rng.random_range(0..1000) < link_quality.breaks {
            return Fate::Broken;
        }
        let takes = link_quality.bytes_per_second.map_or(0.0, |rate| bytes as f64 / rate as f64);
        self.free = self.free.max(now) + Duration::from_secs_f64(takes);
        let stall = if rng.random_range(0..1000) < link_quality.stalls { STALL } else { Duration::ZERO };
        let jitter = link_quality.jitter.mul_f64(rng.random_range(0.0..1.0));
        self.last = self.last.max(self.free + link_quality.delay + jitter + stall);
        Fate::At(self.last)
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;

    use super::*;

    #[test]
    fn bad_connection_delays_chunks_and_keeps_their_order() {
        let now = Instant::now();
        let mut rng = SmallRng::seed_from_u64(1);
        let mut line = Line::new(now);
        assert_eq!(line.fate(&LinkQuality::default(), now, 1 << 20, &mut rng), Fate::At(now));
        let slow = LinkQuality {
            delay: Duration::from_millis(10),
            jitter: Duration::from_millis(50),
            bytes_per_second: Some(1000),
            stalls: 500,
            breaks: 0,
        };
        let mut before = now;
        for _ in 0..100 {
            let Fate::At(at) = line.fate(&slow, now, 10, &mut rng) else { panic!("nothing breaks") };
            assert!(at >= before);
            before = at;
        }
        // 100 chunks of 10 bytes at 1000 bytes per second.
        assert!(before >= now + Duration::from_millis(1010));
        let broken = LinkQuality { breaks: 1000, ..LinkQuality::default() };
        assert_eq!(line.fate(&broken, now, 1, &mut rng), Fate::Broken);
    }
}

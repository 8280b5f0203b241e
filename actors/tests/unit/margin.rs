//! The safety margin of a node's lease.

use std::time::Duration;

use actors::internals::{ClockReading, HALF_LIFE, Margin};
use tokio::time::Instant;

const LEASE: Duration = Duration::from_secs(30);
const CONFIGURED: Duration = Duration::from_secs(10);

#[test]
fn long_stall_extends_the_margin_and_decays() {
    let margin = Margin::new(CONFIGURED);
    let now = Instant::now();
    margin.record_stall(Duration::from_secs(3), now);
    assert_eq!(margin.for_lease(LEASE, now), CONFIGURED);
    margin.record_stall(Duration::from_secs(24), now);
    margin.record_stall(Duration::from_millis(1), now);
    assert_eq!(margin.for_lease(LEASE, now), Duration::from_secs(24));
    assert!(!margin.leaves_half_of_lease(LEASE, now) && margin.leaves_half_of_lease(LEASE, now + HALF_LIFE));
    assert_eq!(margin.for_lease(LEASE, now + HALF_LIFE), Duration::from_secs(12));
    assert_eq!(margin.for_lease(LEASE, now + HALF_LIFE * 2), CONFIGURED);
}

#[test]
fn faster_leader_clock_extends_the_margin_by_the_proven_difference() {
    let margin = Margin::new(CONFIGURED);
    let begin = Instant::now();
    let reading = |term, at: u64, leader: f64| {
        let sent = begin + Duration::from_secs(at);
        let leader = Duration::from_secs_f64(leader);
        ClockReading { term, leader, sent, received: sent + Duration::from_millis(100) }
    };
    margin.record_reading(reading(1, 0, 5.0));
    // The readings are too close together.
    margin.record_reading(reading(1, 5, 20.0));
    assert_eq!(margin.for_lease(LEASE, begin), CONFIGURED);
    // A leader's clock that is as fast as this node's, or slower, is harmless.
    for leader in [105.0, 80.0] {
        margin.record_reading(reading(1, 100, leader));
        assert_eq!(margin.for_lease(LEASE, begin), CONFIGURED);
    }
    // The leader's clock is twice as fast: while 30 s pass there, only 15 s pass here. Network delay
    // lowers the result a little.
    margin.record_reading(reading(1, 100, 205.0));
    let found = margin.for_lease(LEASE, begin).as_secs_f64();
    assert!((29.9..30.0).contains(&found), "{found}");
    // A new leader and a new registration each start a new comparison.
    margin.record_reading(reading(2, 200, 0.0));
    assert_eq!(margin.for_lease(LEASE, begin), CONFIGURED);
    margin.record_reading(reading(2, 300, 500.0));
    assert_ne!(margin.for_lease(LEASE, begin), CONFIGURED);
    margin.restart_comparison();
    assert_eq!(margin.for_lease(LEASE, begin), CONFIGURED);
}

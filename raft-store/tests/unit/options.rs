//! Tests openraft's configuration.

use std::time::Duration;

use raft_store::internals::options::config;
use raft_store::{Compaction, OpenError, Timings};

#[test]
fn silent_leader_is_replaced_after_the_election_time() -> Result<(), OpenError> {
    for (heartbeat, election) in [(150, 600), (10, 30), (60, 300), (1000, 3000)] {
        let timings = Timings {
            heartbeat: Duration::from_millis(heartbeat),
            election: Duration::from_millis(election),
            ..Timings::default()
        };
        let config = config(timings, Compaction::default())?;
        // A follower waits for the lease, which is the upper bound, and then for a time between the
        // bounds.
        let min = config.election_timeout_min;
        let lease = config.election_timeout_max;
        assert_eq!(lease + min, election);
        assert!(lease + lease <= election * 6 / 5 && min > heartbeat, "{min} {lease}");
    }
    Ok(())
}

//! Tests openraft's configuration.

use std::time::Duration;

use raft_store::internals::options::config;
use raft_store::{Compaction, OpenError, Timings};

#[test]
fn lease_ends_when_a_follower_may_first_start_an_election() -> Result<(), OpenError> {
    for (heartbeat, election) in [(150, 600), (10, 30), (60, 300), (1000, 3000)] {
        let timings = Timings {
            heartbeat: Duration::from_millis(heartbeat),
            election: Duration::from_millis(election),
            ..Timings::default()
        };
        let config = config(timings, Compaction::default())?;
        // The upper bound is the lease. The tests in elections.rs check the follower's wait.
        assert_eq!(config.election_timeout_max, election);
        assert!(config.election_timeout_min > heartbeat && !config.enable_elect);
    }
    Ok(())
}

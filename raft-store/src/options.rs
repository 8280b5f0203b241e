//! The options of a store, and the errors of opening one.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use domain::{NodeId, NodeName};
use openraft::{Config, SnapshotPolicy};

use crate::clock::SharedClock;
use crate::disk::SharedDisk;
use crate::members::Voting;
use crate::planted::{self, Bug};
use crate::quarantine::REPAIR_HINT;
use crate::transport::{Listener, Transport};
use crate::{LogDoubt, LogSizes};

#[derive(Debug, Clone, Copy)]
pub struct Timings {
    /// The interval between two heartbeats of the leader.
    pub heartbeat: Duration,
    /// A follower that hears nothing for this long asks for an election. It may wait up to a fifth longer.
    pub election: Duration,
    /// How long a proposal may wait for a leader.
    pub propose: Duration,
}

impl Default for Timings {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(150),
            election: Duration::from_millis(600),
            propose: Duration::from_secs(10),
        }
    }
}

/// When the log is compacted.
#[derive(Debug, Clone, Copy)]
pub struct Compaction {
    /// Write a snapshot after this many entries. A state with more jobs than that waits for as many entries
    /// as it has jobs.
    pub snapshot_every: u64,
    /// Keep this many entries before the snapshot in the log. A member that is less far behind receives
    /// entries instead of the snapshot.
    pub keep: u64,
}

impl Default for Compaction {
    fn default() -> Self {
        Self { snapshot_every: 20_000, keep: 20_000 }
    }
}

#[derive(Debug)]
pub struct Options {
    pub data_dir: PathBuf,
    /// From [`crate::identity`].
    pub node: NodeId,
    /// Must match the node's certificate.
    pub name: NodeName,
    /// The address at which other nodes reach this node's cluster port.
    pub cluster_addr: String,
    /// The cluster ports of the nodes that form a new cluster. May include this node's.
    pub seeds: Vec<String>,
    /// A new cluster is formed when exactly this many new nodes see each other.
    pub bootstrap_expect: usize,
    /// Opens connections to other nodes.
    pub transport: Arc<dyn Transport>,
    /// Connections opened by other nodes.
    pub incoming: Box<dyn Listener>,
    /// Holds the log and the state.
    pub disk: SharedDisk,
    /// Gives commands their time.
    pub clock: SharedClock,
    pub timings: Timings,
    pub voting: Voting,
    pub log_sizes: LogSizes,
    /// Bytes that should stay free on the disk, see [`crate::Space`].
    pub min_free: u64,
    pub compaction: Compaction,
}

#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("cannot open {what} in {}: {source}", path.display())]
    Storage {
        /// The log or the state.
        what: &'static str,
        path: PathBuf,
        source: std::io::Error,
    },
    /// The node had a log and a vote, but they are missing now.
    #[error(
        "{} belongs to a member of a cluster, but its log is missing: the node may not vote again under its \
         old id. {REPAIR_HINT}",
        path.display()
    )]
    Wiped { path: PathBuf },
    /// The log has lost entries, and the node knows no other that could have them.
    #[error(
        "cannot start with {}: {doubt}, and this node knows no other member. If there are others, run `troupe \
         cluster reseed --config FILE`. Otherwise run `troupe cluster recover --config FILE` to go on with what is \
         left, or `troupe cluster restore BACKUP --config FILE --replace`",
        path.display()
    )]
    Shortened { path: PathBuf, doubt: LogDoubt },
    /// The log does not go back as far as the snapshot.
    #[error(
        "the state in {} is damaged: the entries up to {purged} are in neither the log nor the snapshot. {REPAIR_HINT}",
        path.display()
    )]
    NoSnapshot { path: PathBuf, purged: u64 },
    #[error("invalid raft settings: {why}")]
    Settings { why: String },
    #[error("failed to start raft: {why}")]
    Raft { why: String },
}

/// docs/adr/0001 explains the settings that differ from openraft's defaults.
pub(crate) fn config(timings: Timings, compaction: Compaction) -> Result<Config, OpenError> {
    let millis = |time: Duration| time.as_millis() as u64;
    let config = Config {
        cluster_name: "troupe".to_owned(),
        heartbeat_interval: millis(timings.heartbeat),
        // Openraft first waits for the leader's lease, which is the upper bound, and then for a random time
        // between both bounds. The sum is the configured time, plus up to a fifth, so that two nodes rarely
        // ask at once.
        election_timeout_min: millis(timings.election) * 2 / 5,
        election_timeout_max: millis(timings.election) * 3 / 5,
        install_snapshot_timeout: 10_000,
        // A full batch needs only one request to each member.
        max_payload_entries: crate::proposer::MAX_BATCH as u64,
        // See `snapshot_due`.
        snapshot_policy: SnapshotPolicy::Never,
        replication_lag_threshold: 1_000_000,
        max_in_snapshot_log_to_keep: compaction.keep,
        enable_pre_vote: Some(true),
        // A restarted leader may lack entries that it sent out before syncing them here, and the other nodes
        // may have committed them. It must not continue in the same term. `tests/simulation` found this.
        enable_leader_restore: Some(planted::is(Bug::RestoreLeader)),
        // Otherwise a member that has lost entries never gets them again from this leader. `quarantine` keeps it
        // from voting without them.
        allow_log_reversion: Some(true),
        ..Config::default()
    };
    config.validate().map_err(|e| OpenError::Settings { why: e.to_string() })
}

#[cfg(test)]
mod tests {
    use super::*;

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
            let (min, lease) = (config.election_timeout_min, config.election_timeout_max);
            assert_eq!(lease + min, election);
            assert!(lease + lease <= election * 6 / 5 && min > heartbeat, "{min} {lease}");
        }
        Ok(())
    }
}

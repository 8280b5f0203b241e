//! The options of a store, and the errors of opening one.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use common::error::Cause;
use common::tasks::TaskBoard;
use domain::{BootId, NodeId, NodeName};
use openraft::{Config, SnapshotPolicy};

use crate::disk::SharedDisk;
use crate::members::Voting;
use crate::quarantine::REPAIR_HINT;
use crate::transport::{Listener, Transport};
use crate::{LogDoubt, LogSizes};
use clock::SharedClock;

/// The intervals and timeouts of Raft.
#[derive(Debug, Clone, Copy)]
pub struct Timings {
    /// How often the leader sends heartbeats.
    pub heartbeat: Duration,
    /// The shortest time without a leader after which a follower starts an election.
    pub election: Duration,
    /// The timeout for a proposal, including any wait for a leader.
    pub propose: Duration,
}

impl Timings {
    /// Returns how long one step on a link may take: the dial, the greeting, or a heartbeat.
    pub(crate) fn link_timeout(self) -> Duration {
        self.election * 3
    }

    /// Returns how long a leader waits for its successor. That covers the election after a failed hand-over.
    #[must_use]
    pub fn hand_over_timeout(self) -> Duration {
        self.election * 8
    }

    /// Returns the longest round trip over which a leader keeps its lease often enough to take writes.
    pub(crate) fn longest_round_trip(self) -> Duration {
        self.election * 2 / 3
    }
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

/// Controls how often snapshots are written and how much of the log is kept.
#[derive(Debug, Clone, Copy)]
pub struct Compaction {
    /// The minimum number of entries between snapshots. If the state holds more jobs than this, the job count
    /// is used instead.
    pub snapshot_every: u64,
    /// How many entries to keep in the log although the snapshot covers them. A member that lags by fewer
    /// entries catches up without a snapshot transfer.
    pub keep: u64,
}

impl Default for Compaction {
    fn default() -> Self {
        Self { snapshot_every: 20_000, keep: 20_000 }
    }
}

/// What [`crate::Store::open`] needs.
#[derive(Debug)]
pub struct Options {
    pub data_dir: PathBuf,
    /// This node's id, as loaded by [`crate::identity`].
    pub node: NodeId,
    /// The id of this process. It must be new at every start of the node.
    pub boot: BootId,
    /// Must match the node's certificate.
    pub name: NodeName,
    /// The address at which other nodes reach this node's cluster port.
    pub cluster_addr: String,
    /// The cluster addresses of other nodes, and possibly of this one. A new node forms a cluster with them.
    /// A member uses them to find members that have moved.
    pub seeds: Vec<String>,
    /// A new cluster is formed when exactly this many new nodes see each other.
    pub bootstrap_expect: usize,
    /// Where the store's background tasks record their results.
    pub tasks: TaskBoard,
    pub transport: Arc<dyn Transport>,
    /// Accepts the links that other nodes open.
    pub incoming: Box<dyn Listener>,
    /// The file system for the log and the snapshots.
    pub disk: SharedDisk,
    /// This machine's wall clock, from which the cluster's time is derived.
    pub clock: SharedClock,
    pub timings: Timings,
    pub voting: Voting,
    pub log_sizes: LogSizes,
    /// The free disk space, in bytes, below which new work is refused. See [`crate::Space`].
    pub min_free: u64,
    pub compaction: Compaction,
}

#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("cannot open {what} in {}: {source}", path.display())]
    Storage {
        /// What could not be opened, such as "the log" or "the state".
        what: &'static str,
        path: PathBuf,
        source: std::io::Error,
    },
    /// The data directory is marked as a member's, but its log and vote are gone.
    #[error(
        "{} belongs to a member of a cluster, but its log is missing: the node may not vote again under its \
         old id. {REPAIR_HINT}",
        path.display()
    )]
    Wiped { path: PathBuf },
    /// The log has lost entries, and the node knows no other member to fetch them from.
    #[error(
        "cannot start with {}: {doubt}, and this node knows no other member. If there are others, run `troupe \
         cluster reseed --config FILE`. Otherwise run `troupe cluster recover --config FILE` to go on with what is \
         left, or `troupe cluster restore BACKUP --config FILE --replace`",
        path.display()
    )]
    Shortened { path: PathBuf, doubt: LogDoubt },
    /// Entries were purged from the log, but the snapshot that covered them is missing or too old.
    #[error(
        "the state in {} is damaged: the entries up to {purged} are in neither the log nor the snapshot. {REPAIR_HINT}",
        path.display()
    )]
    NoSnapshot { path: PathBuf, purged: u64 },
    #[error("invalid raft settings: {why}")]
    Settings {
        #[source]
        why: Cause,
    },
    #[error("failed to start raft: {why}")]
    Raft {
        #[source]
        why: Cause,
    },
}

/// Builds openraft's configuration. docs/adr/0001 explains the settings that differ from the defaults.
pub fn config(timings: Timings, compaction: Compaction) -> Result<Config, OpenError> {
    let millis = |time: Duration| time.as_millis() as u64;
    let config = Config {
        cluster_name: "troupe".to_owned(),
        heartbeat_interval: millis(timings.heartbeat),
        // The module `members::elections` starts elections instead of openraft. The maximum is then only the
        // leader's *lease*: for this long, its followers vote for no other node. The leader takes writes only
        // while a quorum has acknowledged it within that time.
        enable_elect: false,
        election_timeout_min: millis(timings.election) * 4 / 5,
        election_timeout_max: millis(timings.election),
        install_snapshot_timeout: 10_000,
        // Let a full batch of proposals fit into one append request.
        max_payload_entries: crate::proposer::MAX_BATCH as u64,
        // The `snapshot_trigger` module requests snapshots instead.
        snapshot_policy: SnapshotPolicy::Never,
        replication_lag_threshold: 1_000_000,
        max_in_snapshot_log_to_keep: compaction.keep,
        enable_pre_vote: Some(true),
        // A restarted leader must not campaign without a pre-vote. It would unseat a successor that works.
        enable_leader_restore: Some(false),
        // Let the leader resend entries to a member that lost them. The `quarantine` module keeps that member
        // from voting unsafely in the meantime.
        allow_log_reversion: Some(true),
        ..Config::default()
    };

    config.validate().map_err(|error| OpenError::Settings { why: error.into() })
}

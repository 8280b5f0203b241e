//! The faults that the chaos suite injects: their classes, a plan of when each happens (from a seed), and how
//! each is done.

mod accidents;
mod act;
mod log;
mod output;
mod plan;
mod settings;

pub use act::{MIN_FREE_MIB, NEAR_CLOCK_MILLIS, act, heal};
pub use log::shorten_log;
pub use plan::{Planned, plan};

use std::time::Duration;

use serde::Serialize;

/// A class of faults.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
#[value(rename_all = "snake_case")]
pub enum Class {
    /// Kill one process (`kill -9`) and start it again later.
    Kill,
    /// Kill the leader's process and start it again later.
    KillLeader,
    /// Kill all processes at once and start them again later.
    KillAll,
    /// Kill all peers, and start them again after the workers' leases have ended.
    PeersAway,
    /// Stop one process (`SIGSTOP`) and continue it later.
    Freeze,
    /// Shut one process down (`SIGTERM`) and start it again.
    Restart,
    /// Start one node with settings that would harm the cluster, make it lead, and set them right later.
    OtherSettings,
    /// Stop the Docker engine of all nodes, with all containers, and start it again.
    Engine,
    /// Cut a minority off from the rest, in both directions.
    Split,
    /// Cut the leader off from all others, in both directions.
    CutLeader,
    /// Drop everything from one node, or everything to it.
    OneWay,
    /// Cut all nodes off from each other, so that there is no majority.
    CutAll,
    /// Give all links a high latency and a low bandwidth.
    SlowLinks,
    /// Make all links stall, and break connections.
    LossyLinks,
    /// Let the links of one node lose packets of more than 1,400 bytes.
    LargePackets,
    /// Make the syncs of one node's disk slow.
    SlowDisk,
    /// Let no sync of one node's disk return.
    StalledDisk,
    /// Fill the disk of one node, completely or nearly.
    FullDisk,
    /// Move the wall clock of one node by less than the nodes notice, and set it right later.
    Clock,
    /// Move the wall clock of one node by a minute, an hour or a year, and set it right later.
    FarClock,
    /// Flip one byte in a copy of a log or an artifact.
    FlippedByte,
    /// Let the disk of one node fill up in the middle of an upload.
    FullDuringUpload,
    /// Kill the sender or the receiver of a copy halfway, and start it again after its lease.
    LostDuringCopy,
    /// Kill one process, cut acknowledged entries off its Raft log, and start it again later.
    ShortenedLog,
    /// Run a job that writes more than its node's disk has left.
    FillingJob,
    /// Start a second process with a copy of a running node's disk.
    Clone,
}

/// Groups faults that exclude each other. Each lane has at most one fault at a time; the lanes are
/// independent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// Faults of processes.
    Process,
    /// Faults of the network.
    Network,
    /// Faults of disks and clocks.
    Machine,
}

impl Lane {
    pub const ALL: [Self; 3] = [Self::Process, Self::Network, Self::Machine];
}

impl Class {
    pub const ALL: [Self; 26] = [
        Self::Kill,
        Self::KillLeader,
        Self::KillAll,
        Self::PeersAway,
        Self::Freeze,
        Self::Restart,
        Self::OtherSettings,
        Self::Engine,
        Self::Split,
        Self::CutLeader,
        Self::OneWay,
        Self::CutAll,
        Self::SlowLinks,
        Self::LossyLinks,
        Self::LargePackets,
        Self::SlowDisk,
        Self::StalledDisk,
        Self::FullDisk,
        Self::Clock,
        Self::FarClock,
        Self::FlippedByte,
        Self::FullDuringUpload,
        Self::LostDuringCopy,
        Self::ShortenedLog,
        Self::FillingJob,
        Self::Clone,
    ];

    #[must_use]
    pub fn lane(self) -> Lane {
        match self {
            Self::Kill
            | Self::KillLeader
            | Self::KillAll
            | Self::PeersAway
            | Self::Freeze
            | Self::Restart
            | Self::OtherSettings
            | Self::Engine
            | Self::ShortenedLog
            | Self::Clone
            | Self::LostDuringCopy => Lane::Process,
            Self::Split
            | Self::CutLeader
            | Self::OneWay
            | Self::CutAll
            | Self::SlowLinks
            | Self::LossyLinks
            | Self::LargePackets => Lane::Network,
            Self::SlowDisk
            | Self::StalledDisk
            | Self::FullDisk
            | Self::Clock
            | Self::FarClock
            | Self::FlippedByte
            | Self::FillingJob
            | Self::FullDuringUpload => Lane::Machine,
        }
    }

    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::KillLeader => "kill_leader",
            Self::KillAll => "kill_all",
            Self::PeersAway => "peers_away",
            Self::Freeze => "freeze",
            Self::Restart => "restart",
            Self::OtherSettings => "other_settings",
            Self::Engine => "engine",
            Self::Split => "split",
            Self::CutLeader => "cut_leader",
            Self::OneWay => "one_way",
            Self::CutAll => "cut_all",
            Self::SlowLinks => "slow_links",
            Self::LossyLinks => "lossy_links",
            Self::LargePackets => "large_packets",
            Self::SlowDisk => "slow_disk",
            Self::StalledDisk => "stalled_disk",
            Self::FullDisk => "full_disk",
            Self::Clock => "clock",
            Self::FarClock => "far_clock",
            Self::FlippedByte => "flipped_byte",
            Self::FullDuringUpload => "full_during_upload",
            Self::LostDuringCopy => "lost_during_copy",
            Self::ShortenedLog => "shortened_log",
            Self::FillingJob => "filling_job",
            Self::Clone => "clone",
        }
    }

    /// Returns the range of durations in milliseconds. Some faults end within a node's lease and some do not.
    fn lasts(self) -> std::ops::Range<u64> {
        match self {
            Self::Kill | Self::KillLeader | Self::Freeze => 800..13_000,
            Self::KillAll | Self::Restart | Self::ShortenedLog => 200..3_000,
            Self::Engine => 500..3_000,
            Self::Split | Self::CutLeader | Self::OneWay | Self::LargePackets | Self::StalledDisk => {
                1_500..13_000
            }
            Self::CutAll => 1_000..6_000,
            Self::SlowLinks | Self::LossyLinks | Self::SlowDisk => 3_000..9_000,
            Self::FullDisk => 2_000..8_000,
            Self::OtherSettings | Self::Clone => 5_000..10_000,
            Self::Clock | Self::FarClock => 2_000..9_000,
            Self::FlippedByte => 100..200,
            Self::PeersAway | Self::FullDuringUpload | Self::LostDuringCopy | Self::FillingJob => {
                7_000..13_000
            }
        }
    }
}

/// The longest duration of a fault.
pub const LONGEST: Duration = Duration::from_secs(13);

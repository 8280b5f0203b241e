//! Consensus and storage: openraft with our own log store, state machine adapter and snapshots.
//!
//! Must not depend on actors, HTTP or Docker. The `domain` crate defines what a command means.

mod asked;
pub mod backup;
mod birth;
mod bootstrap;
mod changes;
mod checkpoints;
mod client;
pub mod clock;
mod connection;
pub mod disk;
mod forms;
pub mod identity;
mod log;
mod members;
mod metrics;
mod network;
mod on_behalf;
mod options;
#[cfg(feature = "planted-bugs")]
pub mod planted;
#[cfg(not(feature = "planted-bugs"))]
mod planted;
mod proposer;
mod quarantine;
pub mod random;
pub mod recovery;
pub mod replica;
mod runtime;
mod server;
mod snapshot;
mod snapshot_dir;
mod snapshot_due;
mod space;
mod state_machine;
mod store;
mod stored;
pub mod transport;
mod types;
mod wire;

pub use asked::Bearer;
pub use bootstrap::TOKEN_FILE;
pub use changes::Changes;
pub use checkpoints::StateHashes;
pub use client::{Client, ClientOptions, NodeStanding};
pub use log::{Doubt, LogSizes, LogStore};
pub use members::{
    JoinError, Member, MembersError, Newcomer, NoTicket, Papers, Removed, Role, Ticket, Voting, mark_joined,
    marked_joined,
};
pub use metrics::describe as describe_metrics;
pub use on_behalf::OnBehalf;
pub use options::{Compaction, OpenError, Options, Timings};
pub use runtime::Runtime;
pub use snapshot::{SnapshotError, SnapshotFile};
pub use space::Space;
pub use state_machine::{Applied, StateMachine, View};
pub use store::{Committed, Leadership, ProposeError, Status, Store};
pub use types::{NodeAddress, Proposal, TypeConfig};

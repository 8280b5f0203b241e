//! Consensus and storage: openraft with our own log store, state machine adapter and snapshots.
//!
//! Other crates use [`Store`]. The `state-machine` crate defines what a command means. A command takes this
//! path:
//!
//! 1. `proposer` puts it into a batch, and forwards the batch if another node leads.
//! 2. The leader checks it (`authorization`), and openraft appends it to the `log`.
//! 3. `network` sends the entry to the other members, whose `server` receives it.
//! 4. Once a quorum has synced the entry, `state_machine` applies it on every node.
//!
//! `bootstrap` forms a new cluster, and `members` changes who belongs to it. `quarantine` restricts a node
//! whose log may have lost entries, until it has caught up. [`recovery`] and [`backup`] create a new cluster
//! from what is left of an old one. [`disk`], [`transport`], [`clock::Clock`] and [`random`] are the ways to the
//! outside, which a simulation replaces.

mod authorization;
pub mod backup;
mod bootstrap;
mod changes;
mod checkpoints;
mod client;
mod connection;
pub mod disk;
mod disk_space;
mod encoding;
pub mod identity;
#[doc(hidden)]
pub mod internals;
mod log;
mod markers;
mod members;
mod metrics;
mod network;
mod on_behalf;
mod options;
mod outcome;
#[cfg(feature = "planted-bugs")]
pub mod planted;
#[cfg(not(feature = "planted-bugs"))]
mod planted;
mod proposer;
mod quarantine;
pub mod random;
mod read_index;
pub mod recovery;
pub mod replica;
mod runtime;
mod server;
mod snapshot;
mod snapshot_dir;
mod snapshot_trigger;
mod startup_check;
mod state_machine;
mod status;
mod store;
pub mod transport;
mod types;
mod wire;

pub use authorization::Bearer;
pub use bootstrap::TOKEN_FILE;
pub use changes::Changes;
pub use checkpoints::StateHashes;
pub use client::{Client, ClientOptions, NodeRaftStatus};
pub use disk_space::Space;
pub use log::{LogDoubt, LogSizes, LogStore};
pub use members::{
    CertificateError, ClusterKeys, CopyNotice, InvalidJoinTicket, JoinCredentials, JoinError, JoinTicket,
    JoiningNode, KeySource, LinkFault, Member, MembersError, RefusedCopy, RemovalNotice, Role, Standing,
    Voting, forget_join, joined_cluster, mark_joined,
};
pub use metrics::describe as describe_metrics;
pub use on_behalf::AuthorizedStore;
pub use options::{Compaction, OpenError, Options, Timings};
pub use outcome::{Committed, ProposeError};
pub use runtime::Runtime;
pub use snapshot::{SnapshotError, SnapshotFile};
pub use state_machine::{AppliedState, StateMachine, View};
pub use status::{Leadership, Status};
pub use store::Store;
pub use types::{NodeAddress, Proposal, TypeConfig};

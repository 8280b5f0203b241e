//! Runs attempts: a machine from an executor, with a workspace, a log and artifacts.
//!
//! The modules are layers, listed from the bottom up. A module uses only those that are listed before it.
//!
//! | layer | modules | purpose |
//! |---|---|---|
//! | basics | [`metrics`], `error`, `disk`, [`nodejs`] | whose fault a failure is, and the files on the node |
//! | | [`report`], [`shells`], [`work`] | reports to the cluster, and the interface to the runner |
//! | the node | `node` | the settings and services that all attempts share, and what they see of the cluster |
//! | the machine | `machine` | the interface to a job's machine: its layout, its files and its init |
//! | the job | `inputs`, `remedy`, `steps` | what a job gets, hints on what it lacks, its next step and its log |
//! | its files | `job_files`, `published` | checkouts, caches, artifacts and actions, on every kind of machine |
//! | built-in steps | `builtin` | the actions that the node runs itself |
//! | executors | `attempt_state`, `executor` | the state of an attempt, and the interface that prepares a machine for it |
//! | the attempt | `running` | one attempt from its start to its result |
//! | a peer | `local_peer` | implements [`PeerServices`] |
//!
//! The crates `container-executor` and `agent-executor` give attempts their machines, and `executors` joins them to
//! implement [`work::Work`].

// Proving that a future is `Send` takes a step for each type that it holds.
#![recursion_limit = "256"]

pub mod attempt_state;
mod builtin;
pub mod disk;
pub mod error;
pub mod executor;
pub mod inputs;
#[doc(hidden)]
pub mod internals;
pub mod job_files;
mod local_peer;
pub mod machine;
pub mod metrics;
pub mod node;
pub mod nodejs;
pub mod published;
pub mod remedy;
pub mod report;
pub mod running;
pub mod shells;
pub mod steps;
pub mod work;

pub use local_peer::{LocalPeer, SecretSource};
pub use node::devices::DeviceKind;
pub use node::options::{BARE_IMAGE, ConfiguredImages, Options, Preparation, PublishedActions};
pub use node::peer::{ForgeToken, IssuedToken, PeerAnswer, PeerError, PeerServices, TokenAnswer};

pub use published::copies::DownloadCopies;
pub use remedy::REFUSED_SIGNALS_REMEDY;

//! Runs attempts: a machine from an executor, with a workspace, a log and artifacts.
//!
//! The modules are layers, listed from the bottom up. A module uses only those that are listed before it.
//!
//! | layer | modules | purpose |
//! |---|---|---|
//! | basics | [`metrics`], `error`, `disk`, [`nodejs`] | whose fault a failure is, and the files on the node |
//! | | `shortcuts`, `setup` | what a job may take from earlier jobs, and whether a snapshot fits it |
//! | | [`report`], [`shells`], [`work`] | reports to the cluster, and the interface to the runner |
//! | the node | `node` | the settings and services that all attempts share, and what they see of the cluster |
//! | the machine | `machine` | the interface to a job's machine: its layout, its files and its init |
//! | the job | `inputs`, `remedy`, `steps` | what a job gets, hints on what it lacks, its next step and its log |
//! | its files | `job_files`, `published` | checkouts, caches, artifacts and actions, on every kind of machine |
//! | built-in steps | `builtin` | the actions that the node runs itself |
//! | executors | `attempt_state`, `executor` | the state of an attempt, and the interface that prepares a machine for it |
//! | | `container_executor`, `agent_executor` | machines that are containers, and those of a driver |
//! | the attempt | `running` | one attempt from its start to its result |
//! | entry points | `container_work`, `local_peer` | implement [`work::Work`] and [`PeerServices`] |

// Proving that a future is `Send` takes a step for each type that it holds.
#![recursion_limit = "256"]

mod agent_executor;
mod attempt_state;
mod builtin;
mod container_executor;
mod container_work;
mod disk;
mod error;
mod executor;
mod inputs;
#[doc(hidden)]
pub mod internals;
mod job_files;
mod local_peer;
mod machine;
pub mod metrics;
mod node;
pub mod nodejs;
mod published;
mod remedy;
pub mod report;
mod running;
mod setup;
pub mod shells;
mod shortcuts;
mod steps;
pub mod work;

pub use agent_executor::DriverOptions;
pub use container_work::{Backend, ContainerWork};
pub use local_peer::{LocalPeer, SecretSource};
pub use node::devices::DeviceKind;
pub use node::options::{BARE_IMAGE, Options, Preparation, PublishedActions};
pub use node::peer::{ForgeToken, IssuedToken, PeerAnswer, PeerError, PeerServices, TokenAnswer};

pub use published::copies::DownloadCopies;
pub use remedy::REFUSED_SIGNALS_REMEDY;

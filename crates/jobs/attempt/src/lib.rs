//! Runs attempts: a machine from an executor, with a workspace, a log and artifacts.
//!
//! | part | purpose |
//! |---|---|
//! | `container_work` | implements the runner's interface |
//! | `running` | one attempt from its start to its result |
//! | `executor` | what an attempt needs of its machine |
//! | `job_files` | moves checkouts, caches, artifacts and actions, for every kind of machine |
//! | `container_executor` | machines that are containers, with their mounts, services, snapshots and warm containers |
//! | `agent_executor` | the machines of a driver, on which an agent runs the steps |
//! | `builtin`, `published` | built-in actions, and actions of other repositories |
//! | `steps` | decides the next step, and writes the log |
//! | `setup` | what a snapshot of a set-up was built from, and whether it fits a job |
//! | `shortcuts` | what a job may take from earlier jobs without asking for it |
//! | `inputs` | what a job gets: containers, workspace, secrets and tokens |
//! | `node` | the settings and services that all attempts of a node share, and what they see of the cluster |
//! | [`shells`] | the input and output of shells in jobs |
//! | `disk` | the files of an attempt |
//! | [`work`], [`report`] | the interface to the runner, and reports to the cluster |
//! | `error` | why an attempt cannot go on, and whose fault that is |

// Proving that a future is `Send` takes a step for each type that it holds.
#![recursion_limit = "256"]

mod agent_executor;
mod builtin;
mod container_executor;
mod container_work;
mod disk;
mod error;
mod executor;
#[cfg(test)]
pub(crate) mod golden;
mod inputs;
mod job_files;
pub mod metrics;
mod node;
pub mod nodejs;
mod published;
pub mod report;
mod running;
mod setup;
pub mod shells;
mod shortcuts;
mod steps;
pub mod work;

pub use agent_executor::DriverOptions;
pub use container_work::{Backend, ContainerWork};
pub use node::devices::DeviceKind;
pub use node::local_peer::{LocalPeer, SecretSource};
pub use node::options::{BARE_IMAGE, Options, Preparation, PublishedActions};
pub use node::peer::{ForgeToken, IssuedToken, PeerAnswer, PeerError, PeerServices, TokenAnswer};

//! An attempt's files on its node.
//!
//! An attempt's directory holds:
//!
//! - `fence`, which identifies the attempt
//! - `control/`, for files exchanged between the node and the init
//! - `workspace/`, `permit`, `event.json`, `temp/` and `log`
//! - `staging/`, used during a checkout
//! - `actions/` and `runtimes/`, for published actions
//! - `engine/`, for the job's Docker engine, or for the disk of its virtual machine
//! - `machine`, with what the agent of a driver's machine has said about it
//! - `toolkit/`, for the job's cache and artifact services
//!
//! Only `log` remains after the attempt. The directories go to the trash, which is emptied in the background.

pub(crate) mod blame;
pub(crate) mod budget;
pub mod checked_out;
pub mod directories;
pub(crate) mod guard;
pub(crate) mod stored;
pub(crate) mod watched;

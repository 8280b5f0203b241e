//! The files of an attempt on its node.
//!
//! The directory of an attempt has `fence` (names the attempt), `control/` (files between the node and the
//! container's init), `workspace/`, `permit`, `event.json`, `temp/`, `log`, during a checkout `staging/`, for
//! published actions `actions/` and `runtimes/`, for the job's Docker engine `engine/`, and for its cache and
//! artifact services `toolkit/`. Only `log` remains after the attempt. The directories go to the trash, which
//! is emptied in the background.

pub(crate) mod directories;
pub(crate) mod hashes;
pub(crate) mod stored;
mod symlinks;
pub(crate) mod trash;

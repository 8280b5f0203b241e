//! The ids and records that the cluster stores and sends.
//!
//! Never reads a clock, a random source, a file or a socket. Time, ids and randomness are parameters.

mod allow_list;
mod allowed_actions;
mod approval;
pub mod branches;
mod ca_mark;
mod capability;
mod chains;
mod change;
mod clone_url;
mod docker_access;
mod format;
mod grant;
mod ids;
mod influence;
pub mod limits;
mod model;
pub mod names;
mod network;
pub mod planted_bugs;
mod purpose;
mod queue;
mod release;
pub mod replay;
mod reply;
mod sender;
pub mod settings;
mod sharing;
mod size_advice;
mod time;
mod trust;
mod warm_up;

pub use allow_list::*;
pub use allowed_actions::*;
pub use approval::*;
pub use ca_mark::*;
pub use capability::*;
pub use chains::*;
pub use change::*;
pub use clone_url::*;
pub use docker_access::*;
pub use format::*;
pub use grant::*;
pub use ids::*;
pub use influence::*;
pub use model::*;
pub use network::*;
pub use planted_bugs::Rule;
#[cfg(feature = "test-faults")]
pub use planted_bugs::{lift_rule, plant as plant_bugs, plant_divergence};
pub use purpose::*;
pub use queue::*;
pub use release::*;
pub use reply::*;
pub use sender::*;
pub use sharing::*;
pub use size_advice::*;
pub use time::*;
pub use trust::*;
pub use warm_up::*;

/// The log index at which a command is applied.
pub type LogIndex = u64;

/// Private items that this crate's tests use. No other crate may use them.
#[doc(hidden)]
pub mod internals {
    pub use crate::model::own_caches::tool_of_action;
}

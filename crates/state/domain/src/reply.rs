//! Replies to commands. Variants are append-only: golden bytes in raft-store check their encoding.

use serde::{Deserialize, Serialize};

use crate::{DeliveryId, Fence, JobId, NodeId, RepoId, RunId};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The command was applied, or its change had already been made.
    Done,
    Delivery {
        id: DeliveryId,
        /// True if the delivery was accepted before.
        duplicate: bool,
    },
    Run {
        id: RunId,
        number: u64,
        /// True if the run was submitted before.
        duplicate: bool,
    },
    Repo {
        id: RepoId,
        /// True if the repository was registered before.
        existed: bool,
    },
    /// The result of `Place`.
    Placed {
        /// Number of jobs that were placed.
        placed: u32,
        /// Placements that were refused, and why.
        refused: Vec<(JobId, Refusal)>,
    },
    /// Nothing was changed.
    Refused(Refusal),
}

/// Why a command changed nothing. The set is closed: each variant maps to one HTTP status and one CLI exit
/// code.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    #[error("no {what} with id {id}")]
    NotFound { what: String, id: String },
    #[error("stale fence {given}: the present one is {present}")]
    StaleFence { given: Fence, present: Fence },
    #[error("{what} is {state}, which does not allow {wanted}")]
    WrongState { what: String, state: String, wanted: String },
    #[error("node {node} cannot take it: {why}")]
    NodeUnfit { node: NodeId, why: String },
    #[error("the key {key:?} was used for another request within the last 24 hours")]
    KeyConflict { key: String },
    #[error("the queue is full: {open} open jobs, the limit is {limit}")]
    QueueFull { open: u32, limit: u32 },
    #[error("{field} is not acceptable: {why}")]
    Invalid { field: String, why: String },
    #[error("the {what} {name:?} belongs to {owner}")]
    NameTaken { what: String, name: String, owner: String },
    #[error("{what} was done already")]
    AlreadyDone { what: String },
    /// The proposed runs were built with run numbers that other runs have taken in the meantime.
    #[error("the next run's number is {present} by now, not {given}")]
    NumbersTaken {
        /// The first run number that the proposer assumed.
        given: u64,
        /// The next free number.
        present: u64,
    },
    /// The queue's policy allows no more open jobs. `scope` describes what is limited, such as a repository.
    #[error("too many open jobs for {scope}: {open} open and {more} new, the limit is {limit}")]
    TooManyOpen { scope: String, open: u32, more: u32, limit: u32 },
    #[error("cannot rebuild job {job:?}: {why}")]
    NotRebuildable { job: String, why: String },
}

pub fn not_found(what: &str, id: impl std::fmt::Display) -> Refusal {
    Refusal::NotFound { what: what.to_owned(), id: id.to_string() }
}

pub fn invalid(field: &str, why: impl std::fmt::Display) -> Refusal {
    Refusal::Invalid { field: field.to_owned(), why: why.to_string() }
}

pub fn wrong_state(what: impl std::fmt::Display, state: impl std::fmt::Display, wanted: &str) -> Refusal {
    Refusal::WrongState { what: what.to_string(), state: state.to_string(), wanted: wanted.to_owned() }
}

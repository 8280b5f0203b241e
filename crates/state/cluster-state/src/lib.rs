//! The replicated state: its tables and indexes, the questions that it answers, and its invariants.
//!
//! Never reads a clock, a random source, a file or a socket. Time, ids and randomness are parameters.

// `record.rs` takes one step for each table.
#![recursion_limit = "256"]

mod agreed_settings;
mod approvers;
mod archiving;
mod arrival;
mod artifacts;
mod authorization;
mod caches;
mod chains;
mod checks;
mod copies;
mod disk_pressure;
mod docker_access;
mod effects;
mod environments;
mod flaky_tests;
mod holds;
mod influence;
pub mod invariants;
mod job_schedules;
mod job_view;
mod jobs;
mod kept_blobs;
mod label_advice;
mod machine_trust;
mod members;
mod missing_labels;
mod network_lists;
mod notifications;
mod older_workers;
pub mod options;
mod own_code;
mod ownership;
mod permissions;
mod pools;
mod principals;
mod protections;
mod purpose;
mod queue;
mod read_permissions;
mod rebuilds;
mod record;
mod ref_verdicts;
mod refs;
mod repeats;
mod repetition;
pub mod replay;
mod replicas;
mod repo_names;
mod repo_status;
mod repos;
mod rerun_plan;
mod retention;
mod reviewers;
mod rollback_record;
mod rollbacks;
mod run_attempts;
mod run_group;
mod run_index;
mod runs;
mod runs_on;
mod secrets;
mod setting_changes;
mod setting_fields;
mod shadows;
mod sharing;
mod shells;
mod signing;
mod state;
mod stated;
mod supported_release;
mod test_outcomes;
mod time;
mod token_index;
mod unavailable_nodes;
mod usual_times;
mod value_scopes;
mod verdict;
mod warm_ups;
mod waste;
mod worker_releases;
mod workflow_policies;

pub use approvers::*;
pub use archiving::*;
pub use arrival::*;
pub use authorization::*;
pub use copies::*;
pub use disk_pressure::*;
pub use docker_access::docker_access;
pub use domain::StatusResult;
pub use effects::has_deploying_words;
pub use environments::*;
pub use holds::HoldReason;
pub use job_view::*;
pub use jobs::*;
pub use members::*;
pub use ownership::*;
pub use permissions::*;
pub use pools::*;
pub use protections::*;
pub use queue::*;
pub use read_permissions::*;
pub use rebuilds::*;
pub use record::*;
pub use ref_verdicts::*;
pub use refs::*;
pub use repeats::*;
pub use repetition::Deadline;
pub use replicas::*;
pub use repo_status::*;
pub use repos::*;
pub use rerun_plan::*;
pub use retention::*;
pub use reviewers::SelfReview;
pub use rollbacks::RollbackPlan;
pub use run_group::*;
pub use run_index::*;
pub use secrets::*;
pub use setting_changes::*;
pub use setting_fields::{Editor, Field, Shape};
pub use state::*;
pub use supported_release::UnsupportedRelease;
pub use table::{Table, Tree};
pub use test_outcomes::*;
pub use time::*;
pub use token_index::*;
pub use unavailable_nodes::*;
pub use usual_times::*;
pub use value_scopes::*;
pub use verdict::*;
pub use warm_ups::WarmUpRequest;
pub use waste::*;

/// Private items that this crate's tests use. No other crate may use them.
#[doc(hidden)]
pub mod internals {
    pub use crate::effects::{IMAGE_ACTION, mark_effects};
    pub use crate::holds::is_condition_met;
    pub use crate::stated::parse_permissions;
}

pub use label_advice::{LabelAdvice, suggest_mapping};

//! Reads GitHub Actions workflow files exactly as GitHub does, and creates runs from the supported ones.
//!
//! [`read`] returns the typed [`model`] of a file and the errors that GitHub would report. [`lint`] also
//! refuses what Troupe does not support. [`expand`] creates runs from workflow files and an event.
//!
//! The rest are pure functions over the model. [`events`] decides whether an event starts a workflow.
//! [`variants`] and [`matrix`] compute the jobs of a matrix. [`graph`] decides whether a job or a step runs
//! after the earlier ones. [`prerequisites`] finds what a file needs of a cluster.
//!
//! ```
//! use workflow::expression::Object;
//!
//! let file = "on: push\njobs: {a: {runs-on: '${{ matrix.os }}', strategy: {matrix: {os: [linux, mac]}}}}";
//! let (workflow, refused) = workflow::read(file.as_bytes());
//! assert!(refused.is_empty());
//! for job in &workflow.ok_or("the file is no YAML")?.jobs {
//!     let variants = workflow::variants(job, &Object::default())?;
//!     assert_eq!(variants[1].name, "a (mac)");
//! }
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! The crate is pure and can be used alone.

mod budget;
mod built_in;
mod compile;
mod context_reads;
pub mod contexts;
mod diagnostic;
mod diagnostic_list;
mod dialect;
mod empty_properties;
pub mod events;
mod expand;
pub mod expression;
mod file_cache;
mod filter;
pub mod graph;
mod image_hint;
mod lock;
pub mod matrix;
pub mod model;
pub mod prerequisites;
mod read;
mod remote;
mod schema;
pub mod setup;
pub mod stack;
pub mod steps;
pub mod template;
mod variants;
mod yaml;

pub use budget::BudgetExceeded;
pub use built_in::input_names;
pub use compile::{
    ArtifactsError, DOCKER_SOCKET_VOLUME, NoFiles, PathPatternError, RuntimeActionError, check_artifacts,
    compile_runtime_action, default_script_title, digest_of_action, lint, parse_mebibytes, warnings,
};
pub use context_reads::ContextReads;
pub use diagnostic::{Diagnostic, Kind, Position, closest_match};
pub use dialect::{Dialect, standard_cron};
pub use expand::{
    DecisionInput, EncodeError, ExpansionInput, FileHooks, InputError, InputTypeError, NoSuchWorkflow,
    RunIdsAndEncoding, RunTooLarge, Spec, TextError, decide, dispatch_input_error, dropped_workflows,
    evaluate_output, evaluate_secret, expand, expand_with_hooks, fill_dispatch_inputs, find_workflow,
    matches_workflow_path, skip_reason, triggers, why_run_is_too_large,
};
pub use file_cache::lacks_action;
pub use filter::{Filter, InvalidPattern};
pub use image_hint::image_hint;
pub use lock::PATH as LOCK_PATH;
pub use read::read;
pub use remote::{Remote, local_directory};
pub use schema::is_permission;
pub use variants::{Variant, variants};

//! Reads GitHub Actions workflow files exactly as GitHub does, and creates runs from the supported ones.
//!
//! [`read`] returns the typed [`model`] of a file and the errors that GitHub would report. [`lint`] also
//! refuses what Troupe does not support. [`expand`] creates runs from workflow files and an event.
//!
//! The rest are pure functions over the model. [`events`] decides whether an event starts a workflow.
//! [`variants`] and [`matrix`] compute the jobs of a matrix. [`graph`] decides whether a job or a step runs
//! after the earlier ones.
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
//! The crate is pure and can be used alone. Must not depend on how files are fetched, how specifications are
//! encoded, or where jobs run.

mod budget;
mod built_in;
mod compile;
mod complaints;
pub mod contexts;
mod diagnostic;
pub mod events;
mod expand;
pub mod expression;
mod filter;
pub mod graph;
mod image_hint;
mod library;
pub mod matrix;
pub mod model;
mod read;
mod remote;
mod schema;
pub mod steps;
pub mod template;
mod variants;
mod yaml;

pub use built_in::input_names;
pub use compile::{
    NoFiles, check_artifacts, digest_of_action, directory_of, late_action, lint, mebibytes, title_of,
    warnings,
};
pub use diagnostic::{At, Diagnostic, Kind};
pub use expand::{
    Asked, Mint, Occasion, Spec, decide, expand, held_back, is_at, output, secret, too_large, triggers,
    with_inputs,
};
pub use filter::{Filter, InvalidPattern};
pub use image_hint::image_hint;
pub use read::read;
pub use remote::Remote;
pub use variants::{Variant, variants};

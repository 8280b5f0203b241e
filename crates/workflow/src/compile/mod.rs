//! Converts jobs of the typed model to what the cluster stores (`domain::JobSpec`), and refuses what is not
//! supported, with its place.
//!
//! Expressions are kept as text. The node that runs a job evaluates them when it needs them.

mod background;
mod check;
mod container;
mod extension;
mod fields;
mod job;
mod placement;
mod runtime_action;
mod step;
mod text;
mod uses;
mod versions;

pub(crate) use check::check;
pub(crate) use extension::{Extension, parse_extension};
pub use extension::{check_artifacts, mebibytes};
pub(crate) use job::{DEFAULT_TIMEOUT_MINUTES, MAX_TIMEOUT_MINUTES, compile_job, timeout_seconds};
pub use runtime_action::{compile_runtime_action, digest_of_action};
pub use step::default_script_title;
pub(crate) use text::{source_text, variables};
pub(crate) use uses::ActionInliner;
pub use uses::NoFiles;

use domain::ActionSource;

use crate::diagnostic::Diagnostic;
use crate::file_cache::{FileCache, FileTracker};
use crate::model::{Files, Workflow};
use crate::schema;

/// Reads a workflow file that Troupe is to run. `files` has the workflows and actions that it uses from its
/// own repository.
///
/// If anything is wrong, returns at least one and at most 100 errors, in file order.
pub fn lint(bytes: &[u8], files: &dyn Files) -> Result<Workflow, Vec<Diagnostic>> {
    lint_with_warnings(bytes, None, &FileTracker::new(&FileCache::new(files))).0
}

/// The warnings about a file, whether or not [`lint`] accepts it: what runs, but probably not as intended. In
/// file order.
#[must_use]
pub fn warnings(bytes: &[u8], files: &dyn Files) -> Vec<Diagnostic> {
    lint_with_warnings(bytes, None, &FileTracker::new(&FileCache::new(files))).1
}

/// As [`lint`], with the warnings. Records the files that the workflow uses. `source` is where the workflow is,
/// if it is in another repository.
pub(crate) fn lint_with_warnings(
    bytes: &[u8],
    source: Option<&ActionSource>,
    files: &FileTracker<'_>,
) -> (Result<Workflow, Vec<Diagnostic>>, Vec<Diagnostic>) {
    let (read, mut complaints) = crate::read::read_all(bytes);
    if let Some((workflow, template)) = &read {
        schema::refuse_whole_expressions(template, &schema::WORKFLOW, &mut complaints);
        check(workflow, source, files, &mut complaints);
    }
    complaints.remove_follow_ons();
    let (found, warnings) = complaints.into_errors_and_warnings();
    let read = match read {
        Some((workflow, _)) if found.is_empty() => Ok(workflow),
        _ => Err(found),
    };
    (read, warnings)
}

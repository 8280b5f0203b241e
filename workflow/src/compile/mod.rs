//! Converts jobs of the typed model to what the cluster stores (`domain::JobSpec`), and refuses what is not
//! supported, with its place.
//!
//! Expressions are kept as text. The node that runs a job evaluates them when it needs them. Must not depend
//! on how jobs run or how specifications are encoded.

mod background;
mod check;
mod container;
mod extension;
mod fields;
mod job;
mod late;
mod placement;
mod step;
mod text;
mod uses;
mod versions;

pub(crate) use check::{check, computed};
pub(crate) use extension::{Extension, extension};
pub use extension::{check_artifacts, mebibytes};
pub(crate) use job::{DEFAULT_TIMEOUT_MINUTES, MAX_TIMEOUT_MINUTES, seconds, spec};
pub use late::{digest_of_action, late_action};
pub use step::title_of;
pub(crate) use text::{text_of, variables};
pub(crate) use uses::Unfolding;
pub use uses::{NoFiles, directory_of};

use domain::ActionSource;

use crate::diagnostic::Diagnostic;
use crate::library::{Library, Used};
use crate::model::{Files, Workflow};
use crate::schema;

/// Reads a workflow file that Troupe is to run. `files` has the workflows and actions that it uses from its
/// own repository.
///
/// If anything is wrong, returns at least one and at most 100 errors, in file order.
pub fn lint(bytes: &[u8], files: &dyn Files) -> Result<Workflow, Vec<Diagnostic>> {
    lint_of(bytes, None, &Used::new(&Library::new(files))).0
}

/// The warnings about a file, whether or not [`lint`] accepts it: what runs, but probably not as intended. In
/// file order.
#[must_use]
pub fn warnings(bytes: &[u8], files: &dyn Files) -> Vec<Diagnostic> {
    lint_of(bytes, None, &Used::new(&Library::new(files))).1
}

/// As [`lint`], with the warnings. Records the files that the workflow uses. `source` is where the workflow is,
/// if it is in another repository.
pub(crate) fn lint_of(
    bytes: &[u8],
    source: Option<&ActionSource>,
    files: &Used<'_>,
) -> (Result<Workflow, Vec<Diagnostic>>, Vec<Diagnostic>) {
    let (read, mut complaints) = crate::read::read_all(bytes);
    if let Some((workflow, template)) = &read {
        check::computed(template, &schema::WORKFLOW, &mut complaints);
        check((workflow, source), files, &mut complaints);
    }
    complaints.leave_out_follow_ons();
    let (found, warnings) = complaints.all();
    let read = match read {
        Some((workflow, _)) if found.is_empty() => Ok(workflow),
        _ => Err(found),
    };
    (read, warnings)
}

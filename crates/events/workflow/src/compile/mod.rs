//! Compiles jobs from the typed model into the form that the cluster stores (`domain::JobSpec`). Reports
//! unsupported features with their position in the file.
//!
//! Expressions are kept as text. The node that runs a job evaluates them when it needs them.

mod background;
mod check;
mod container;
mod extension;
mod fields;
mod job;
mod network;
mod placement;
mod runtime_action;
mod step;
mod text;
mod uses;
mod versions;

pub(crate) use check::check;
pub use container::DOCKER_SOCKET_VOLUME;
pub(crate) use container::{compile_container, compile_services};
pub use extension::{ArtifactsError, PathPatternError, check_artifacts, parse_mebibytes};
pub(crate) use extension::{Extension, parse_extension};
pub(crate) use job::{DEFAULT_TIMEOUT_MINUTES, MAX_TIMEOUT_MINUTES, compile_job, timeout_seconds};
pub(crate) use network::network_rules;
pub use runtime_action::{RuntimeActionError, compile_runtime_action, digest_of_action};
pub use step::default_script_title;
pub(crate) use text::{escape, source_text, variables};
pub(crate) use uses::ActionInliner;
pub use uses::NoFiles;

use crate::diagnostic::{Diagnostic, Kind};
use crate::diagnostic_list::Diagnostics;
use crate::dialect::Dialect;
use crate::file_cache::{FileCache, FileTracker, Origin};
use crate::model::{Files, Workflow};
use crate::prerequisites::warn_of_github_features;

/// Parses a workflow file and checks that Troupe can run it. `files` provides the workflows and actions that
/// the file uses from its own repository.
///
/// If anything is wrong, returns at least one and at most 100 errors, in file order.
pub fn lint(bytes: &[u8], files: &dyn Files) -> Result<Workflow, Vec<Diagnostic>> {
    Dialect::GitHub.lint(bytes, files)
}

/// Returns a file's warnings in file order, whether or not [`lint`] accepts the file. A warning marks
/// something that runs, but probably not as intended.
#[must_use]
pub fn warnings(bytes: &[u8], files: &dyn Files) -> Vec<Diagnostic> {
    Dialect::GitHub.warnings(bytes, files)
}

impl Dialect {
    /// Works like [`lint`] for a file in this dialect.
    pub fn lint(self, bytes: &[u8], files: &dyn Files) -> Result<Workflow, Vec<Diagnostic>> {
        self.check(bytes, files).0
    }

    /// Works like [`warnings`] for a file in this dialect.
    #[must_use]
    pub fn warnings(self, bytes: &[u8], files: &dyn Files) -> Vec<Diagnostic> {
        self.check(bytes, files).1
    }

    fn check(self, bytes: &[u8], files: &dyn Files) -> (Result<Workflow, Vec<Diagnostic>>, Vec<Diagnostic>) {
        let (read, complaints) = crate::read::read_all(bytes, self);
        let cache = FileCache::new(files);
        let read = read.map(|(workflow, _)| workflow);
        let (linted, mut warnings) =
            lint_parsed(read, complaints, Origin::default(), &FileTracker::new(&cache));

        let of_jobs = Vec::from_iter(warnings.extract_if(.., |one| one.kind == Kind::FailsJob));
        (linted.and_then(|workflow| if of_jobs.is_empty() { Ok(workflow) } else { Err(of_jobs) }), warnings)
    }
}

/// Works like [`lint`], but also returns the warnings and records the used files in `files`. If only single jobs
/// have errors, these count as warnings.
pub(crate) fn lint_with_warnings(
    bytes: &[u8],
    origin: Origin<'_>,
    files: &FileTracker<'_>,
) -> (Result<Workflow, Vec<Diagnostic>>, Vec<Diagnostic>) {
    let (read, complaints) = crate::read::read_all(bytes, Dialect::from_path(origin.path));
    lint_parsed(read.map(|(workflow, _)| workflow), complaints, origin, files)
}

/// Works like [`lint_with_warnings`] for a file that has been read, with the `complaints` of reading it.
pub(crate) fn lint_parsed(
    read: Option<Workflow>,
    mut complaints: Diagnostics,
    origin: Origin<'_>,
    files: &FileTracker<'_>,
) -> (Result<Workflow, Vec<Diagnostic>>, Vec<Diagnostic>) {
    if let Some(workflow) = &read {
        check(workflow, origin, files, &mut complaints);
        files.property_warnings().into_iter().for_each(|text| complaints.warn(workflow.jobs_at, text));
        warn_of_github_features(workflow, origin, files, &mut complaints);
    }
    complaints.remove_follow_ons();
    let (found, warnings) = complaints.into_errors_and_warnings();
    match read {
        Some(workflow) if found.iter().all(|one| one.kind == Kind::FailsJob) => {
            (Ok(workflow), [found, warnings].concat())
        }
        _ => (Err(found), warnings),
    }
}

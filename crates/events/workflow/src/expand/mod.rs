//! Creates runs from workflow files and an event.
//!
//! [`expand`] goes through the files. For each one, `file` parses and checks it, `matching` decides whether
//! the event starts it, and `run` evaluates its settings and has `jobs` create its jobs.

mod cache_mode;
mod decide;
mod dropped;
mod error;
mod file;
mod inputs;
mod jobs;
mod matching;
mod needs;
mod permissions;
mod run;
mod triggers;
mod values;
mod warm_up;

use domain::{Event, EventKind, GroupSpec, JobSpec, NewRun, RunId, UndecidedSpec};

pub use decide::{DecisionInput, decide};
pub use dropped::dropped_workflows;
pub use error::{EncodeError, InputError, InputTypeError, NoSuchWorkflow, RunTooLarge, TextError};
pub use inputs::{dispatch_input_error, fill_dispatch_inputs};
pub use matching::skip_reason;
pub use triggers::triggers;
pub use values::{evaluate_output, evaluate_secret};

use crate::compile::lint_with_warnings;
use crate::contexts::{self, RunFacts};
use crate::file_cache::{FileCache, FileTracker, Origin};
use crate::model::{Files, Workflow};
use error::ExpandError;
use file::{FileExpander, OwnFiles};
use run::{ParsedFile, new_run};

/// A specification to be encoded and stored.
#[derive(Debug, Clone, Copy)]
pub enum Spec<'a> {
    Job(&'a JobSpec),
    Group(&'a GroupSpec),
    /// A job that is expanded only after the jobs that it needs have ended.
    Undecided(&'a UndecidedSpec),
}

/// Generates run ids and encodes specifications. The caller implements this, so that this crate stays pure.
pub trait RunIdsAndEncoding {
    fn run_id(&mut self) -> RunId;
    /// Returns the value that a new run's jobs see as `github.run_id`.
    fn github_run_id(&self, id: RunId) -> String {
        id.to_string()
    }
    /// Encodes a specification as the cluster stores it.
    fn encode(&self, spec: Spec<'_>) -> Result<Vec<u8>, EncodeError>;
}

/// An event, with access to its repository's files and changed paths.
#[derive(Clone, Copy)]
pub struct ExpansionInput<'a> {
    /// The event, with its commit already resolved.
    pub event: &'a Event,
    /// The path or file name of the one workflow that was requested. If empty, all workflows are considered.
    pub only_path: &'a str,
    /// Facts shared by all runs. Their `run_number` is the first number to assign, or 0 if it is unknown.
    pub facts: &'a RunFacts,
    /// The repository's files at the commit that the workflows come from.
    pub files: &'a dyn Files,
    /// Returns the changed paths for the workflow file at a path, or None if they are unknown, in which case every path
    /// filter matches. Called only if that workflow filters by path.
    pub changed: &'a dyn Fn(&str) -> Option<Vec<String>>,
}

/// Functions that are called for each workflow file during an expansion. Each takes the file's path.
#[derive(Clone, Copy)]
pub struct FileHooks<'a> {
    /// Called if the file can be parsed, whether or not the event starts it.
    pub on_parsed: &'a dyn Fn(&str, &Workflow),
    /// Called if the file gets a failed run for its errors. That can happen even if its filters exclude the event.
    pub on_invalid: &'a dyn Fn(&str),
}

/// Creates the runs that an event starts. `files` holds the path and contents of each workflow file. Each
/// triggered workflow gets a run. Each invalid file gets a failed run, so that the person who pushed sees the
/// error.
///
/// If `only_path` is set, one run is returned. That run fails if the workflow does not exist or does not accept the
/// event. The exception is a `workflow_run` event that the workflow does not accept, which creates no run.
pub fn expand(
    files: &[(String, Vec<u8>)],
    input: &ExpansionInput<'_>,
    factory: &mut dyn RunIdsAndEncoding,
) -> Vec<NewRun> {
    let hooks = FileHooks { on_parsed: &|_, _| {}, on_invalid: &|_| {} };
    expand_with_hooks(files, hooks, input, factory)
}

/// Like [`expand`], but also tells the caller about each file through `hooks`.
pub fn expand_with_hooks(
    files: &[(String, Vec<u8>)],
    hooks: FileHooks<'_>,
    input: &ExpansionInput<'_>,
    factory: &mut dyn RunIdsAndEncoding,
) -> Vec<NewRun> {
    let own_files = OwnFiles(input.files);
    let expander = FileExpander::new(input, hooks, &own_files);
    if !input.only_path.is_empty() {
        return Vec::from_iter(expand_requested_file(files, input, &expander, factory));
    }

    let mut runs = Vec::new();
    for (path, bytes) in files {
        if let Ok(run) = expander.expand_file(path, bytes, runs.len(), factory) {
            runs.push(run);
        }
    }
    runs
}

/// Expands the one workflow that `only_path` names. Somebody waits for it, so a failed run explains why it
/// cannot start.
fn expand_requested_file(
    files: &[(String, Vec<u8>)],
    input: &ExpansionInput<'_>,
    expander: &FileExpander<'_>,
    factory: &mut dyn RunIdsAndEncoding,
) -> Option<NewRun> {
    let name = input.only_path;
    let (path, bytes) = match find_workflow(files, name) {
        Ok(found) => found,
        Err(error) => return Some(NewRun::failed(factory.run_id(), name.to_owned(), error.to_string())),
    };

    let earlier_runs = 0;
    match expander.expand_file(path, bytes, earlier_runs, factory) {
        Ok(run) => Some(run),
        // No user asked for this run, so a workflow that filters the event out is not an error.
        Err(_) if input.event.kind == EventKind::WorkflowRun => None,
        Err(why) => {
            Some(NewRun::failed(factory.run_id(), path.clone(), format!("{path}: not run, because {why}")))
        }
    }
}

/// Finds a file by its path or its name.
pub fn find_workflow<'a>(
    files: &'a [(String, Vec<u8>)],
    name: &str,
) -> Result<&'a (String, Vec<u8>), NoSuchWorkflow> {
    files.iter().find(|(path, _)| matches_workflow_path(path, name)).ok_or_else(|| NoSuchWorkflow {
        name: name.to_owned(),
        available: files.iter().map(|(path, _)| path.clone()).collect(),
    })
}

/// Expands a valid workflow for an empty push event, and returns the error if the run would be too large.
#[must_use]
pub fn why_run_is_too_large(
    path: &str,
    bytes: &[u8],
    files: &dyn Files,
    factory: &dyn RunIdsAndEncoding,
) -> Option<RunTooLarge> {
    let cache = FileCache::new(files);
    let tracker = FileTracker::new(&cache);
    let (linted, _warnings) = lint_with_warnings(bytes, Origin { path, source: None }, &tracker);
    let workflow = linted.ok()?;

    let event = Event::new(EventKind::Push);
    let facts = RunFacts::default();
    let input = ExpansionInput {
        event: &event,
        only_path: "",
        facts: &facts,
        files: &crate::NoFiles,
        changed: &|_| None,
    };

    let file = ParsedFile { path, bytes, workflow: &workflow, files: tracker };
    let run_number = 1;
    match new_run(RunId(0), run_number, file, &input, &contexts::payload(&event), factory) {
        Err(ExpandError::TooLarge { excess, .. }) => Some(excess),
        _ => None,
    }
}

/// Returns true if `wanted` is the workflow's full path or its file name.
#[must_use]
pub fn matches_workflow_path(path: &str, wanted: &str) -> bool {
    path == wanted || path.rsplit_once('/').is_some_and(|(_, name)| name == wanted)
}

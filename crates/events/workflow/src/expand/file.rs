//! Expands one workflow file for an event. The result is a run, a failed run that shows the file's errors, or
//! the reason why there is no run.

use domain::{EventKind, NewRun};

use super::error::NotStarted;
use super::matching::why_not_triggered;
use super::run::{ParsedFile, new_run, workflow_name};
use super::{ExpansionInput, FileHooks, RunIdsAndEncoding};
use crate::compile::lint_parsed;
use crate::diagnostic::{Diagnostic, truncate};
use crate::diagnostic_list::Diagnostics;
use crate::dialect::Dialect;
use crate::expression::Value;
use crate::file_cache::{FileCache, FileTracker, Origin};
use crate::filter::InvalidPattern;
use crate::model::{Files, Workflow};
use crate::read::read_all;
use crate::{contexts, empty_properties};

/// Maximum length in bytes of a workflow name shown for a failed run. A longer name may have caused the
/// failure, so the path is shown instead.
const MAX_SHOWN_NAME: usize = 200;

/// Longer errors are truncated. An error may quote long parts of the file.
const MAX_ERROR_CHARS: usize = 16 * 1024;

/// Maximum number of errors shown with a failed run.
const MAX_ERROR_LINES: usize = 20;

/// Shows the repository's own files and hides other repositories, as when a file is only linted.
pub(super) struct OwnFiles<'a>(pub(super) &'a dyn Files);

impl Files for OwnFiles<'_> {
    fn file(&self, uses: &str) -> Option<Vec<u8>> {
        self.0.file(uses)
    }
}

/// Holds what the files of one event share.
pub(super) struct FileExpander<'a> {
    input: ExpansionInput<'a>,
    hooks: FileHooks<'a>,
    payload: Value,
    /// The actions and called workflows that a workflow can use if the event starts it. Includes those of other
    /// repositories.
    all_files: FileCache<'a>,
    /// Only the repository's own files, for the workflows that the event does not start. Those are only checked for
    /// errors. If one uses an action that is gone, or whose server is down, that must not fail or delay this event.
    own_files: FileCache<'a>,
}

/// What a workflow's triggers say about the event.
enum TriggerDecision {
    Start,
    DoNotStart(NotStarted),
    Invalid(InvalidPattern),
}

impl<'a> FileExpander<'a> {
    pub(super) fn new(input: &ExpansionInput<'a>, hooks: FileHooks<'a>, own_files: &'a OwnFiles<'a>) -> Self {
        let all_files = FileCache::new(input.files)
            .with_own_source(contexts::own_source(input.event, &input.facts.repository));

        Self {
            input: *input,
            hooks,
            payload: contexts::payload(input.event),
            all_files,
            own_files: FileCache::new(own_files),
        }
    }

    /// `earlier_runs` is the number of runs that the event has created from other files so far.
    pub(super) fn expand_file(
        &self,
        path: &str,
        bytes: &[u8],
        earlier_runs: usize,
        factory: &mut dyn RunIdsAndEncoding,
    ) -> Result<NewRun, NotStarted> {
        let (parsed, diagnostics) = self.parse(path, bytes);
        let decision = match &parsed {
            Some(workflow) => {
                (self.hooks.on_parsed)(path, workflow);
                self.ask_triggers(path, workflow)
            }
            None => TriggerDecision::DoNotStart(NotStarted::Unreadable),
        };
        let is_triggered = matches!(decision, TriggerDecision::Start);

        let files = FileTracker::new(if is_triggered { &self.all_files } else { &self.own_files });
        let (linted, warnings) = lint_parsed(parsed, diagnostics, Origin { path, source: None }, &files);
        let workflow = match linted {
            Ok(workflow) => workflow,
            // A push, for example, reports the errors of every file, even of one that it does not start.
            Err(errors) if is_triggered || reports_all_errors(self.input.event.kind) => {
                return Ok(self.fail_as_invalid(path, list_errors(path, &errors), factory));
            }
            // The push that added the file has already reported its errors. Unrelated events, such as comments,
            // do not report them again.
            Err(_) => return Err(NotStarted::Unreadable),
        };

        match decision {
            TriggerDecision::Start => {
                let file = ParsedFile { path, bytes, workflow: &workflow, files };
                Ok(self.create_run(file, &warnings, earlier_runs, factory))
            }
            TriggerDecision::DoNotStart(why) => Err(why),
            TriggerDecision::Invalid(why) => {
                Ok(self.fail_as_invalid(path, format!("{path}: {why}"), factory))
            }
        }
    }

    /// Returns the workflow, if the file can be read as one, and the errors and warnings so far.
    fn parse(&self, path: &str, bytes: &[u8]) -> (Option<Workflow>, Diagnostics) {
        let ExpansionInput { event, facts, .. } = self.input;
        let (read, mut diagnostics) = read_all(bytes, Dialect::from_path(path));
        let Some((workflow, template)) = read else { return (None, diagnostics) };

        // Warn of properties of `github` that the workflow reads but this event lacks. Only a real event is
        // `verified`. A dry run has an example event, in which a property may be missing by chance.
        if event.verified.is_some() {
            let github = contexts::github_with_payload(event, self.payload.clone(), facts);
            empty_properties::warn_of_unknown(&template, &github, &mut diagnostics);
        }
        (Some(workflow), diagnostics)
    }

    fn ask_triggers(&self, path: &str, workflow: &Workflow) -> TriggerDecision {
        match why_not_triggered(path, workflow, &self.input, &self.payload) {
            Ok(None) => TriggerDecision::Start,
            Ok(Some(reason)) => TriggerDecision::DoNotStart(NotStarted::Skipped { reason }),
            Err(pattern) => TriggerDecision::Invalid(pattern),
        }
    }

    /// Creates the run of a valid workflow. It is a failed run if the workflow cannot be evaluated for this event.
    fn create_run(
        &self,
        file: ParsedFile<'_>,
        lint_warnings: &[Diagnostic],
        earlier_runs: usize,
        factory: &mut dyn RunIdsAndEncoding,
    ) -> NewRun {
        let ParsedFile { path, workflow, .. } = file;
        let id = factory.run_id();
        let run_number = self.run_number(path, earlier_runs);

        match new_run(id, run_number, file, &self.input, &self.payload, factory) {
            Ok(run) => {
                let mut warnings = Vec::from_iter(truncation_warning(&self.payload));
                warnings.extend(lint_warnings.iter().map(|warning| format!("{path}:{warning}")));
                NewRun { warnings: warnings.into(), ..run }
            }
            Err(error) => {
                let name = workflow_name(workflow, path);
                let shown_name = if name.len() <= MAX_SHOWN_NAME { name } else { path.to_owned() };
                let why = truncate(&error.to_string(), MAX_ERROR_CHARS);
                NewRun { name: shown_name, ..NewRun::failed(id, path.to_owned(), why) }
            }
        }
    }

    /// Returns the value of `github.run_number`. It comes from the workflow's own counter if there is one. Otherwise
    /// it comes from the repository's counter, from which the event's earlier runs have each taken a number.
    fn run_number(&self, path: &str, earlier_runs: usize) -> u64 {
        const UNKNOWN: u64 = 0;

        let facts = self.input.facts;
        if facts.run_number == UNKNOWN {
            return UNKNOWN;
        }

        match facts.run_numbers.iter().find(|(counted_path, _)| counted_path == path) {
            Some((_, number)) => *number,
            None => facts.run_number + earlier_runs as u64,
        }
    }

    fn fail_as_invalid(&self, path: &str, error: String, factory: &mut dyn RunIdsAndEncoding) -> NewRun {
        let id = factory.run_id();
        (self.hooks.on_invalid)(path);
        NewRun::failed(id, path.to_owned(), error)
    }
}

/// Returns true if this kind of event reports errors in all workflow files. Such events either can change the
/// files or have a user waiting for their runs.
fn reports_all_errors(kind: EventKind) -> bool {
    use EventKind::{PullRequest, Push, RepositoryDispatch, Schedule, WorkflowDispatch};
    matches!(kind, Push | PullRequest | WorkflowDispatch | RepositoryDispatch | Schedule)
}

pub(super) fn list_errors(path: &str, errors: &[Diagnostic]) -> String {
    let mut lines = Vec::from_iter(errors.iter().take(MAX_ERROR_LINES).map(|one| format!("{path}:{one}")));
    if errors.len() > MAX_ERROR_LINES {
        lines.push(format!("{path}: more errors are not shown; run troupe workflow lint to see them"));
    }
    lines.join("\n")
}

/// Returns a warning if the event's payload was truncated because it was too large.
fn truncation_warning(payload: &Value) -> Option<String> {
    let Value::Object(payload) = payload else { return None };
    let Some(Value::Array(lists)) = payload.get("shortened") else { return None };

    let names: Vec<_> = lists.items.iter().map(|list| list.as_text().to_string()).collect();
    let why = "github.event was too large and was shortened; only the first elements of these lists are kept";
    Some(format!("{why}: {}", names.join(", ")))
}

//! Creates runs from workflow files and an event.

mod cache_mode;
mod decide;
mod error;
mod inputs;
mod jobs;
mod needs;
mod permissions;
mod triggers;
mod values;
mod warm_up;

use domain::{
    Concurrency, Event, EventKind, GroupSpec, JobSpec, NewRun, RunId, SpecBytes, UndecidedSpec, limits,
};

pub use decide::{DecisionInput, decide};
pub use error::{EncodeError, InputError, InputTypeError, NoSuchWorkflow, RunTooLarge, TextError};
pub use inputs::{dispatch_input_error, fill_dispatch_inputs};
pub use triggers::triggers;
pub use values::{evaluate_output, evaluate_secret};

use crate::compile::{lint_parsed, lint_with_warnings};
use crate::contexts::{self, RunFacts};
use crate::diagnostic::{Diagnostic, truncate};
use crate::diagnostic_list::Diagnostics;
use crate::dialect::{Dialect, TokenAliases};
use crate::empty_properties;
use crate::events::{TriggerEvent, skip_reason as held_back_by};
use crate::expression::{Object, Value};
use crate::file_cache::{FileCache, FileTracker, Origin};
use crate::filter::InvalidPattern;
use crate::model::{Files, Queue, Workflow};
use error::{ExpandError, NotStarted};
use jobs::RunBuilder;

/// Maximum length in bytes of a workflow name shown for a failed run. A longer name may have caused the
/// failure, so the path is shown instead.
const MAX_SHOWN_NAME: usize = 200;

/// Longer errors are truncated. An error may quote long parts of the file.
const MAX_ERROR_CHARS: usize = 16 * 1024;

/// Maximum number of errors shown with a failed run.
const MAX_ERROR_LINES: usize = 20;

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

/// What an expansion tells about each workflow file. Each function takes the file's path.
#[derive(Clone, Copy)]
pub struct FileHooks<'a> {
    pub on_parsed: &'a dyn Fn(&str, &Workflow),
    /// Called if the file gets a failed run for its errors, whatever its filters say.
    pub on_invalid: &'a dyn Fn(&str),
}

/// Creates the runs that an event starts. `files` holds the path and contents of each workflow file. Each
/// triggered workflow gets a run. Each invalid file gets a failed run, so that the person who pushed sees the
/// error.
///
/// If `only_path` is set, exactly one run is returned. That run fails if the workflow does not exist or does
/// not accept the event. A `workflow_run` event that the workflow does not accept creates no run.
pub fn expand(
    files: &[(String, Vec<u8>)],
    input: &ExpansionInput<'_>,
    mint: &mut dyn RunIdsAndEncoding,
) -> Vec<NewRun> {
    let hooks = FileHooks { on_parsed: &|_, _| {}, on_invalid: &|_| {} };
    expand_with_hooks(files, hooks, input, mint)
}

/// Like [`expand`], for a caller that tells the files apart.
pub fn expand_with_hooks(
    files: &[(String, Vec<u8>)],
    hooks: FileHooks<'_>,
    input: &ExpansionInput<'_>,
    mint: &mut dyn RunIdsAndEncoding,
) -> Vec<NewRun> {
    let only = input.only_path;
    let own_files = OwnFiles(input.files);
    let payload = contexts::payload(input.event);
    let own_source = contexts::own_source(input.event, &input.facts.repository);
    let shared = SharedByFiles {
        hooks,
        all: FileCache::new(input.files)
            .with_own_source(own_source)
            .with_token_aliases(TokenAliases::for_event(input.event)),
        own: FileCache::new(&own_files),
    };
    if only.is_empty() {
        let mut runs = Vec::new();
        for (path, bytes) in files {
            runs.extend(expand_file(path, bytes, &shared, runs.len(), input, &payload, mint).ok());
        }
        return runs;
    }
    let (path, bytes) = match find_workflow(files, only) {
        Ok(found) => found,
        Err(error) => return vec![NewRun::failed(mint.run_id(), only.to_owned(), error.to_string())],
    };
    match expand_file(path, bytes, &shared, 0, input, &payload, mint) {
        Ok(run) => vec![run],
        // No user asked for this run, so a workflow that filters the event out is not an error.
        Err(_) if input.event.kind == EventKind::WorkflowRun => Vec::new(),
        Err(why) => {
            vec![NewRun::failed(mint.run_id(), path.clone(), format!("{path}: not run, because {why}"))]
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
    mint: &dyn RunIdsAndEncoding,
) -> Option<RunTooLarge> {
    let cache = FileCache::new(files);
    let files = FileTracker::new(&cache);
    let workflow = lint_with_warnings(bytes, Origin { path, source: None }, &files).0.ok()?;
    let event = Event::new(EventKind::Push);
    let facts = RunFacts::default();
    let input = ExpansionInput {
        event: &event,
        only_path: "",
        facts: &facts,
        files: &crate::NoFiles,
        changed: &|_| None,
    };
    let run = new_run(
        RunId(0),
        1,
        ParsedFile { path, bytes, workflow: &workflow, files },
        &input,
        &contexts::payload(&event),
        mint,
    );
    match run.and_then(check_run_size) {
        Err(ExpandError::TooLarge { excess, .. }) => Some(excess),
        _ => None,
    }
}

/// Returns why the event does not start the workflow, or None if it does.
#[must_use]
pub fn skip_reason(path: &str, workflow: &Workflow, input: &ExpansionInput<'_>) -> Option<String> {
    match_triggers(path, workflow, input, &contexts::payload(input.event))
        .unwrap_or_else(|error| Some(error.to_string()))
}

/// Returns true if `wanted` is the workflow's full path or its file name.
#[must_use]
pub fn matches_workflow_path(path: &str, wanted: &str) -> bool {
    path == wanted || path.rsplit_once('/').is_some_and(|(_, name)| name == wanted)
}

/// Hides other repositories, as when a file is only linted.
struct OwnFiles<'a>(&'a dyn Files);

impl Files for OwnFiles<'_> {
    fn file(&self, uses: &str) -> Option<Vec<u8>> {
        self.0.file(uses)
    }
}

struct SharedByFiles<'a> {
    hooks: FileHooks<'a>,
    all: FileCache<'a>,
    /// For workflows that the event does not start. An action of theirs that is gone, or whose server is down, must not
    /// fail or delay this event.
    own: FileCache<'a>,
}

fn expand_file(
    path: &str,
    bytes: &[u8],
    shared: &SharedByFiles<'_>,
    before: usize,
    input: &ExpansionInput<'_>,
    payload: &Value,
    mint: &mut dyn RunIdsAndEncoding,
) -> Result<NewRun, NotStarted> {
    let (read, mut complaints) =
        crate::read::read_for_run(bytes, Dialect::from_path(path), TokenAliases::for_event(input.event));
    // The event of a dry run is not verified, and its facts are examples.
    if let Some((_, template)) = read.as_ref().filter(|_| input.event.verified.is_some()) {
        let github = contexts::github_with_payload(input.event, payload.clone(), input.facts);
        empty_properties::warn_of_unknown(template, &github, &mut complaints);
    }
    let read = read.map(|(workflow, _)| workflow);
    let held_back = match &read {
        Some(workflow) => {
            (shared.hooks.on_parsed)(path, workflow);
            match_triggers(path, workflow, input, payload)
                .map(|skipped| skipped.map(|reason| NotStarted::Skipped { reason }))
        }
        None => Ok(Some(NotStarted::Unreadable)),
    };
    let is_started = held_back == Ok(None);
    let files = FileTracker::new(if is_started { &shared.all } else { &shared.own });
    let (found, warnings) = lint_parsed(read, complaints, Origin { path, source: None }, &files);
    let fail_as_invalid = |id: RunId, error: String| {
        (shared.hooks.on_invalid)(path);
        NewRun::failed(id, path.to_owned(), error)
    };
    match found {
        Ok(workflow) => match held_back {
            Ok(Some(why)) => Err(why),
            Ok(None) => {
                let id = mint.run_id();
                let own =
                    input.facts.run_numbers.iter().find(|(of, _)| of == path).map(|(_, number)| *number);
                let number = match input.facts.run_number {
                    0 => 0,
                    first => own.unwrap_or(first + before as u64),
                };
                let created = new_run(
                    id,
                    number,
                    ParsedFile { path, bytes, workflow: &workflow, files },
                    input,
                    payload,
                    mint,
                );
                let mut notices = truncation_warnings(payload);
                notices.extend(warnings.iter().map(|one| format!("{path}:{one}")));
                let run =
                    created.and_then(check_run_size).map(|run| NewRun { warnings: notices.into(), ..run });
                Ok(run.unwrap_or_else(|error| {
                    let name =
                        Some(workflow_name(&workflow, path)).filter(|name| name.len() <= MAX_SHOWN_NAME);
                    let failed =
                        NewRun::failed(id, path.to_owned(), truncate(&error.to_string(), MAX_ERROR_CHARS));
                    NewRun { name: name.unwrap_or_else(|| path.to_owned()), ..failed }
                }))
            }
            Err(why) => Ok(fail_as_invalid(mint.run_id(), format!("{path}: {why}"))),
        },
        // The push that added the file has already reported its errors. Unrelated events, such as comments,
        // report them again only if the workflow has a trigger for the event.
        Err(_) if !reports_all_errors(input.event.kind) && !is_started => Err(NotStarted::Unreadable),
        // Errors are reported even if the file is only called by other workflows.
        Err(found) => Ok(fail_as_invalid(mint.run_id(), list_errors(path, &found))),
    }
}

fn list_errors(path: &str, errors: &[Diagnostic]) -> String {
    let mut lines = Vec::from_iter(errors.iter().take(MAX_ERROR_LINES).map(|one| format!("{path}:{one}")));
    if errors.len() > MAX_ERROR_LINES {
        lines.push(format!("{path}: more errors are not shown; run troupe workflow lint to see them"));
    }
    lines.join("\n")
}

/// Returns a warning if the event's payload was truncated because it was too large.
fn truncation_warnings(payload: &Value) -> Vec<String> {
    let Value::Object(payload) = payload else { return Vec::new() };
    let Some(Value::Array(lists)) = payload.get("shortened") else { return Vec::new() };
    let lists: Vec<_> = lists.items.iter().map(|list| list.as_text().to_string()).collect();
    let why = "github.event was too large and was shortened; only the first elements of these lists are kept";
    vec![format!("{why}: {}", lists.join(", "))]
}

fn workflow_name(workflow: &Workflow, path: &str) -> String {
    let name = workflow.name.as_ref().map(|name| name.value.clone()).filter(|name| !name.is_empty());
    name.unwrap_or_else(|| path.to_owned())
}

/// Returns None if one of the workflow's triggers matches the event, and otherwise the reason for skipping
/// it.
fn match_triggers(
    path: &str,
    workflow: &Workflow,
    input: &ExpansionInput<'_>,
    payload: &Value,
) -> Result<Option<String>, InvalidPattern> {
    let event = input.event;
    // Whoever tries a workflow wants it to run, whatever their branch and their changes are.
    if event.is_trial() {
        return Ok(None);
    }
    // A set-up only installs, so the filters need not hold for its warm-up.
    if event.warm_up_work() == Some(domain::WarmUpWork::Setup)
        && workflow.on.iter().any(|one| one.event.value == event.kind.as_str())
    {
        return Ok(None);
    }
    let action = contexts::text_at(payload, &["action"]);
    let git_ref = match event.kind {
        EventKind::PullRequest | EventKind::PullRequestTarget => event.base_ref.clone(),
        EventKind::MergeGroup => contexts::text_at(payload, &["merge_group", "base_ref"]),
        // Branch filters apply to the branch of the run that caused this event.
        EventKind::WorkflowRun => {
            format!("refs/heads/{}", contexts::text_at(payload, &["workflow_run", "head_branch"]))
        }
        _ if event.warm_up.is_some() => event.ref_and_commit().0.to_owned(),
        _ => event.git_ref.clone(),
    };
    let filtered = |one: &crate::model::Trigger| one.paths.only.is_some() || one.paths.ignored.is_some();
    let asks_for_paths =
        workflow.on.iter().any(|one| one.event.value == event.kind.as_str() && filtered(one));
    let changed = if asks_for_paths && event.warm_up.is_none() { (input.changed)(path) } else { None };
    let trigger_event = TriggerEvent {
        event: event.kind.as_str(),
        action: &action,
        git_ref: &git_ref,
        changed: changed.as_deref(),
        workflow: if event.kind == EventKind::WorkflowRun { &event.title } else { "" },
    };
    let mut why = None;
    for trigger in &workflow.on {
        let held_back = held_back_by(trigger, &trigger_event)?;
        match held_back {
            None => return Ok(None),
            Some(found) if trigger.event.value == trigger_event.event => why = Some(found),
            Some(_) => {}
        }
    }
    let names =
        || workflow.on.iter().map(|trigger| trigger.event.value.as_str()).collect::<Vec<_>>().join(", ");
    Ok(why.or_else(|| Some(format!("\"on\" has no {}; it has: {}", trigger_event.event, names()))))
}

/// Returns true if this kind of event reports errors in all workflow files. Such events either can change the
/// files or have a user waiting for their runs.
fn reports_all_errors(kind: EventKind) -> bool {
    use EventKind::{PullRequest, Push, RepositoryDispatch, Schedule, WorkflowDispatch};
    matches!(kind, Push | PullRequest | WorkflowDispatch | RepositoryDispatch | Schedule)
}

struct ParsedFile<'a> {
    path: &'a str,
    bytes: &'a [u8],
    workflow: &'a Workflow,
    /// Records the actions and workflows that the file uses.
    files: FileTracker<'a>,
}

fn new_run(
    id: RunId,
    run_number: u64,
    file: ParsedFile<'_>,
    input: &ExpansionInput<'_>,
    payload: &Value,
    mint: &dyn RunIdsAndEncoding,
) -> Result<NewRun, ExpandError> {
    let ParsedFile { path, bytes, workflow, files } = file;
    let name = workflow_name(workflow, path);
    let facts = RunFacts {
        workflow: name.clone(),
        run_id: mint.github_run_id(id),
        run_number,
        path: path.to_owned(),
        ..input.facts.clone()
    };
    let mut known = Object::default();
    known.insert(
        "github",
        Value::Object(contexts::github_with_payload(input.event, payload.clone(), &facts).into()),
    );
    known.insert(
        "inputs",
        inputs::dispatch_inputs(workflow, input.event)
            .map_err(|error| ExpandError::Inputs { path: path.to_owned(), error })?,
    );
    known.insert("vars", facts.vars());
    let at = |found| ExpandError::in_file(path, found);
    let title = match &workflow.run_name {
        Some(found) => values::evaluate_text(found, &known).map_err(at)?,
        None => String::new(),
    };
    // Keep only the first line, because the expression may yield a whole commit message.
    let title = title.trim().lines().next().unwrap_or(&input.event.title).to_owned();
    let concurrency =
        workflow.concurrency.as_ref().map(|one| evaluate_concurrency(one, &known)).transpose().map_err(at)?;
    let mut builder = RunBuilder::new(path, files, mint, &facts.labels);
    builder.warm_up = input.event.warm_up.as_deref().cloned();
    builder.add_workflow(&jobs::WorkflowScope {
        path,
        bytes,
        workflow,
        contexts: &known,
        prefix: "",
        group: None,
        depth: 1,
        source: None,
    })?;
    let (jobs, specs, actions) = builder.finish();
    Ok(NewRun {
        id,
        name,
        title: title.chars().take(200).collect(),
        path: path.to_owned(),
        jobs,
        specs,
        concurrency: concurrency.flatten(),
        error: None,
        warnings: Default::default(),
        actions: actions.into(),
        hints: None.into(),
    })
}

/// Evaluates a `concurrency` setting. Returns None if the group's name evaluates to an empty string.
fn evaluate_concurrency(
    found: &crate::model::Concurrency,
    contexts: &Object,
) -> Result<Option<Concurrency>, crate::Diagnostic> {
    if let Some(whole) = &found.whole {
        let written = crate::schema::evaluate(whole, &crate::schema::JOB_CONCURRENCY, contexts)?;
        // The call below reports the only error that the model could, a conflict of keys.
        let read = crate::model::concurrency(&written, &mut Diagnostics::default());
        return read.map_or(Ok(None), |read| evaluate_concurrency(&read, contexts));
    }
    let group = values::evaluate_text(&found.group, contexts)?;
    let cancel_in_progress = match &found.cancel_in_progress {
        None => false,
        Some(flag) => values::evaluate_bool(flag, contexts)?,
    };
    let queue_all = found.queue == Queue::Max;
    if queue_all && cancel_in_progress {
        return Err(found.group.at.invalid(crate::model::QUEUE_AND_CANCEL_CONFLICT));
    }
    Ok((!group.is_empty()).then_some(Concurrency { group, cancel_in_progress, queue_all }))
}

/// Returns how many bytes a job adds to its run's size.
fn size_of_job(job: &domain::NewJob) -> usize {
    let labels: usize = job.labels.iter().map(str::len).sum();
    job.key.len() + job.name.len() + job.own_bytes() + labels + 2 * job.needs.len()
}

/// Fails if the cluster would refuse the run as too large. Checking here turns the error into a failed run
/// that the person who pushed can see.
fn check_run_size(run: NewRun) -> Result<NewRun, ExpandError> {
    let specs: usize = run.specs.iter().map(|spec: &SpecBytes| spec.0.len()).sum();
    let bytes = run.name.len() + specs + run.jobs.iter().map(size_of_job).sum::<usize>();
    if bytes <= limits::MAX_SPEC_BYTES {
        return Ok(run);
    }
    Err(ExpandError::too_large(&run.path, RunTooLarge::Bytes { bytes }))
}

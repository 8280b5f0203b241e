//! Creates the run of a valid workflow: evaluates its title and its concurrency group, and collects its jobs.

use domain::{Concurrency, Event, NewJob, NewRun, RunId, limits};

use super::error::{ExpandError, RunTooLarge};
use super::jobs::{BuiltJobs, RunBuilder, WorkflowScope};
use super::{ExpansionInput, RunIdsAndEncoding, inputs, values};
use crate::contexts::{self, RunFacts};
use crate::diagnostic::Diagnostic;
use crate::diagnostic_list::Diagnostics;
use crate::expression::{Object, Value};
use crate::file_cache::FileTracker;
use crate::model::{self, Queue, Workflow};
use crate::schema;

const MAX_TITLE_CHARS: usize = 200;

pub(super) struct ParsedFile<'a> {
    pub(super) path: &'a str,
    pub(super) bytes: &'a [u8],
    pub(super) workflow: &'a Workflow,
    /// Records the actions and workflows that the file uses.
    pub(super) files: FileTracker<'a>,
}

/// Fails if an expression cannot be evaluated, or if the run is too large.
pub(super) fn new_run(
    id: RunId,
    run_number: u64,
    file: ParsedFile<'_>,
    input: &ExpansionInput<'_>,
    payload: &Value,
    factory: &dyn RunIdsAndEncoding,
) -> Result<NewRun, ExpandError> {
    let ParsedFile { path, bytes, workflow, files } = file;
    let name = workflow_name(workflow, path);
    let facts = RunFacts {
        workflow: name.clone(),
        // A rerun has the id of its first run.
        run_id: if input.facts.run_id.is_empty() {
            factory.github_run_id(id)
        } else {
            input.facts.run_id.clone()
        },
        run_number,
        path: path.to_owned(),
        ..input.facts.clone()
    };
    let contexts = workflow_contexts(workflow, input.event, payload, &facts)?;

    let in_file = |diagnostic| ExpandError::in_file(path, diagnostic);
    let title = evaluate_title(workflow, input.event, &contexts).map_err(in_file)?;
    let concurrency = match &workflow.concurrency {
        Some(setting) => evaluate_concurrency(setting, &contexts).map_err(in_file)?,
        None => None,
    };

    let mut builder = RunBuilder::new(path, files, factory, &facts.labels);
    builder.warm_up = input.event.warm_up.as_deref().cloned();
    builder.add_workflow(&WorkflowScope {
        path,
        bytes,
        workflow,
        contexts: &contexts,
        prefix: "",
        group: None,
        depth: 1,
        source: None,
    })?;
    let BuiltJobs { jobs, specs, actions } = builder.finish();

    check_run_size(NewRun {
        id,
        name,
        title,
        path: path.to_owned(),
        jobs,
        specs,
        concurrency,
        error: None,
        warnings: Default::default(),
        actions: actions.into(),
        hints: None.into(),
    })
}

pub(super) fn workflow_name(workflow: &Workflow, path: &str) -> String {
    let name = workflow.name.as_ref().map(|name| name.value.clone()).filter(|name| !name.is_empty());
    name.unwrap_or_else(|| path.to_owned())
}

/// Builds the contexts that are known before any job runs: `github`, `inputs` and `vars`.
fn workflow_contexts(
    workflow: &Workflow,
    event: &Event,
    payload: &Value,
    facts: &RunFacts,
) -> Result<Object, ExpandError> {
    let github = contexts::github_with_payload(event, payload.clone(), facts);
    let inputs = inputs::dispatch_inputs(workflow, event)
        .map_err(|error| ExpandError::Inputs { path: facts.path.clone(), error })?;

    let mut all = Object::default();
    all.insert("github", Value::Object(github.into()));
    all.insert("inputs", inputs);
    all.insert("vars", facts.vars());
    Ok(all)
}

/// Evaluates `run-name`. Returns the event's title if that is missing or empty.
fn evaluate_title(workflow: &Workflow, event: &Event, contexts: &Object) -> Result<String, Diagnostic> {
    let run_name = match &workflow.run_name {
        Some(template) => values::evaluate_text(template, contexts)?,
        None => String::new(),
    };

    // Keep only the first line, because the expression may yield a whole commit message.
    let title = run_name.trim().lines().next().unwrap_or(&event.title);
    Ok(title.chars().take(MAX_TITLE_CHARS).collect())
}

/// Evaluates a `concurrency` setting. Returns None if the group's name evaluates to an empty string.
pub(super) fn evaluate_concurrency(
    setting: &model::Concurrency,
    contexts: &Object,
) -> Result<Option<Concurrency>, Diagnostic> {
    // The whole setting may be one expression. Then read its value as if it stood in the file, and evaluate that.
    if let Some(whole) = &setting.whole {
        let value = schema::evaluate(whole, &schema::JOB_CONCURRENCY, contexts)?;
        // Drop the diagnostics. The only possible one is `QUEUE_AND_CANCEL_CONFLICT`, which is checked again below.
        return match model::concurrency(&value, &mut Diagnostics::default()) {
            Some(evaluated) => evaluate_concurrency(&evaluated, contexts),
            None => Ok(None),
        };
    }

    let group = values::evaluate_text(&setting.group, contexts)?;
    let cancel_in_progress = match &setting.cancel_in_progress {
        None => false,
        Some(flag) => values::evaluate_bool(flag, contexts)?,
    };
    let queue_all = setting.queue == Queue::Max;
    if queue_all && cancel_in_progress {
        return Err(setting.group.at.invalid(model::QUEUE_AND_CANCEL_CONFLICT));
    }

    let is_computed =
        |flag: &model::Located<model::Dynamic<bool>>| matches!(flag.value, model::Dynamic::Computed(_));
    let may_cancel = (!queue_all && setting.cancel_in_progress.as_ref().is_some_and(is_computed)).into();
    Ok((!group.is_empty()).then_some(Concurrency { group, cancel_in_progress, queue_all, may_cancel }))
}

/// Returns how many bytes a job adds to its run's size.
pub(super) fn size_of_job(job: &NewJob) -> usize {
    let labels: usize = job.labels.iter().map(str::len).sum();
    job.key.len() + job.name.len() + job.own_bytes() + labels + size_of::<u16>() * job.needs.len()
}

/// Fails if the cluster would refuse the run as too large. Checking here turns the error into a failed run
/// that the person who pushed can see.
fn check_run_size(run: NewRun) -> Result<NewRun, ExpandError> {
    let spec_bytes: usize = run.specs.iter().map(|spec| spec.0.len()).sum();
    let job_bytes: usize = run.jobs.iter().map(size_of_job).sum();

    let bytes = run.name.len() + spec_bytes + job_bytes;
    if bytes > limits::MAX_SPEC_BYTES {
        return Err(ExpandError::too_large(&run.path, RunTooLarge::Bytes { bytes }));
    }
    Ok(run)
}

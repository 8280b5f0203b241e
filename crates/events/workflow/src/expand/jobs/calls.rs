//! Expands a job that calls a reusable workflow into a group of that workflow's jobs.

use std::collections::HashSet;
use std::rc::Rc;
use std::sync::Arc;

use domain::{ActionSource, GroupSpec, JobForm, NewJob};

use super::{RunBuilder, WorkflowScope, encode_contexts};
use crate::compile::{lint_with_warnings, variables};
use crate::diagnostic::{Diagnostic, excerpt};
use crate::expand::error::ExpandError;
use crate::expand::needs::visit_expressions;
use crate::expand::run::evaluate_concurrency;
use crate::expand::{Spec, inputs};
use crate::expression::{Object, Value, Visit};
use crate::file_cache::{FileTracker, Origin, qualify_uses};
use crate::model::{Call, PinResult, Secrets, Work, Workflow};
use crate::remote::{Remote, local_directory};
use crate::template::{Content, Template};
use crate::variants::Variant;

/// GitHub's limit on nested workflow calls. The top-level workflow counts as one level.
const MAX_LEVELS: usize = 10;

/// Maximum number of a called workflow's errors that are shown.
const MAX_SHOWN_ERRORS: usize = 20;

/// Why a job cannot call a workflow.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum CallError {
    #[error("workflow calls are nested more than {MAX_LEVELS} levels deep")]
    TooDeep,
    #[error("there is no workflow {:?} at this commit", excerpt(uses))]
    NotFound { uses: String },
    #[error("the called workflow has errors: {}", list_errors(path, errors))]
    Invalid { path: String, errors: Vec<Diagnostic> },
    #[error("{path} has no workflow_call trigger")]
    NotCallable { path: String },
}

fn list_errors(path: &str, errors: &[Diagnostic]) -> String {
    let lines: Vec<_> = errors.iter().take(MAX_SHOWN_ERRORS).map(|one| format!("{path}:{one}")).collect();
    lines.join("; ")
}

impl RunBuilder<'_> {
    pub(super) fn expand_call(
        &mut self,
        mut index: usize,
        call: &Call,
        scope: &WorkflowScope<'_>,
        variant: &Variant,
        rights: Vec<(&str, Value)>,
    ) -> Result<(), ExpandError> {
        let at =
            |error: &CallError| ExpandError::in_file(scope.path, call.workflow.at.invalid(error.to_string()));
        let uses = &qualify_uses(&call.workflow.value, scope.source);
        if scope.depth >= MAX_LEVELS {
            return Err(at(&CallError::TooDeep));
        }
        if Remote::parse(uses).is_some_and(|remote| self.files.pin(&remote) == PinResult::Unknown) {
            // The other repository cannot be queried, as in a dry run. Leave the call as an empty group.
            let spec = self.intern_spec(Spec::Group(&GroupSpec::default()))?;
            let new = &mut self.jobs[index];
            new.form = JobForm::Group { fail_fast: false, max_parallel: 0 };
            new.spec = spec;
            return Ok(());
        }
        let path = local_directory(uses).unwrap_or_else(|| uses.clone().into_owned());
        let called = self.load_called_workflow(uses, &path);
        let called = called.as_ref().as_ref().map_err(at)?;
        let bytes = self.files.file(uses).unwrap_or_default();
        let trigger = called.on.iter().find(|trigger| trigger.event.value == "workflow_call");
        let trigger = trigger.ok_or_else(|| at(&CallError::NotCallable { path: path.clone() }))?;
        let passed = inputs::call_inputs(trigger, call.with.as_ref(), &variant.contexts);
        let passed = passed.map_err(|found| ExpandError::in_file(scope.path, found))?;
        let mut contexts = Object::default();
        for (name, value) in scope.contexts.iter().filter(|(name, _)| matches!(*name, "github" | "vars")) {
            contexts.insert(name, value.clone());
        }
        contexts.insert("inputs", passed);
        rights.into_iter().for_each(|(name, value)| contexts.insert(name, value));
        let prefix = format!("{}/", self.jobs[index].key);
        if let Some(found) = &called.concurrency {
            let own =
                evaluate_concurrency(found, &contexts).map_err(|found| ExpandError::in_file(&path, found))?;
            let both = self.jobs[index].concurrency.as_ref().zip(own.as_ref());
            if both.is_some_and(|(of_call, own)| !of_call.group.eq_ignore_ascii_case(&own.group)) {
                index = self.wrap_in_group(index)?;
            }
            let of_call = &mut self.jobs[index].concurrency;
            *of_call = own.or(of_call.take());
        }
        // Store the contexts: the called workflow's outputs are evaluated with them when it has ended.
        // No expression can read `caller_matrix`. It tells the deployments of a matrix apart.
        let matrix = variant.contexts.get("matrix").filter(|matrix| matches!(matrix, Value::Object(_)));
        let matrix = matrix.map(|matrix| ("caller_matrix", matrix.clone()));
        self.jobs[index].contexts = encode_contexts(&contexts.with(matrix))?;
        if let Some(secrets) = passed_secrets(call, &variant.contexts) {
            contexts.insert("secrets", secrets);
        }
        let group = GroupSpec { outputs: declared_outputs(trigger.outputs.as_ref()), is_call: true };
        let spec = self.intern_spec(Spec::Group(&group))?;
        let new = &mut self.jobs[index];
        new.form = JobForm::Group { fail_fast: false, max_parallel: 0 };
        new.spec = spec;
        let source = self.files.resolve_source(uses);
        self.add_workflow(&WorkflowScope {
            path: &path,
            bytes: &bytes,
            workflow: called,
            contexts: &contexts,
            prefix: &prefix,
            group: Some(index as u16),
            depth: scope.depth + 1,
            source: source.as_ref(),
        })
    }

    fn load_called_workflow(&mut self, uses: &str, path: &str) -> Rc<Result<Workflow, CallError>> {
        if let Some(known) = self.called.get(uses) {
            return Rc::clone(known);
        }
        let found = match self.files.file(uses) {
            None => Err(CallError::NotFound { uses: uses.to_owned() }),
            Some(bytes) => lint_with_warnings(
                &bytes,
                Origin { path, source: self.files.resolve_source(uses).as_ref() },
                &self.files,
            )
            .0
            .map_err(|errors| CallError::Invalid { path: path.to_owned(), errors }),
        };
        let found = Rc::new(found);
        self.called.insert(uses.to_owned(), Rc::clone(&found));
        found
    }

    /// Turns a job into a group with a single member, and returns the member's index. This lets the calling
    /// job and the called workflow have different concurrency groups.
    fn wrap_in_group(&mut self, index: usize) -> Result<usize, ExpandError> {
        let spec = self.intern_spec(Spec::Group(&GroupSpec::default()))?;
        let outer = &mut self.jobs[index];
        outer.form = JobForm::Group { fail_fast: false, max_parallel: 0 };
        outer.spec = spec;
        let key = format!("{} (called)", outer.key);
        let name = outer.name.clone();
        self.push(NewJob { name, group: Some(index as u16), ..NewJob::named(&key) })
    }
}

/// Records in `used` the files that a called workflow needs, including those of nested calls.
pub(super) fn record_called_files(
    call: &Call,
    source: Option<&ActionSource>,
    used: &FileTracker<'_>,
    depth: usize,
) {
    let uses = qualify_uses(&call.workflow.value, source);
    let (Some(bytes), source) = (used.file(&uses), used.resolve_source(&uses)) else { return };
    // Ignore errors here. They are reported when the deferred job is decided.
    let path = local_directory(&uses).unwrap_or_else(|| uses.to_string());
    let Ok(workflow) = lint_with_warnings(&bytes, Origin { path: &path, source: source.as_ref() }, used).0
    else {
        return;
    };
    for job in workflow.jobs.iter().filter(|_| depth < MAX_LEVELS) {
        if let Work::Call(call) = &job.work {
            record_called_files(call, source.as_ref(), used, depth + 1);
        }
    }
}

/// Returns the secrets passed to a called workflow, with their expressions unevaluated. The entry with the
/// empty name holds the caller's contexts that those expressions use. Returns None if the workflow inherits
/// all of the repository's secrets.
fn passed_secrets(call: &Call, caller: &Object) -> Option<Value> {
    match &call.secrets {
        Secrets::Inherit => caller.get("secrets").cloned(),
        Secrets::Nothing => Some(Value::Object(Arc::default())),
        Secrets::Explicit(passed) => {
            let mut named = HashSet::new();
            visit_expressions(passed, &mut |expression| {
                expression.visit(&mut |seen| {
                    if let Visit::Context(name) = seen {
                        named.insert(name.to_ascii_lowercase());
                    }
                });
            });
            let inherited = ["inputs", "matrix", "strategy", "needs", "secrets"].into_iter();
            let inherited = inherited.filter(|name| named.contains(*name));
            let inherited = inherited.filter_map(|name| Some((name, caller.get(name)?.clone())));
            let around = (String::new(), Value::object(inherited));
            let passed = variables(Some(passed)).into_iter().filter(|(name, _)| !name.is_empty());
            let passed = passed.map(|(name, text)| (name, Value::text(text)));
            Some(Value::object(passed.chain([around])))
        }
    }
}

fn declared_outputs(outputs: Option<&Template>) -> domain::Variables {
    let Some(Template { content: Content::Map(entries), .. }) = outputs else { return Vec::new() };
    let value = |(key, output): &(Template, Template)| {
        let Content::Map(of) = &output.content else { return None };
        let (_, value) = of.iter().find(|(name, _)| name.text().as_deref() == Some("value"))?;
        let map = Template { at: key.at, content: Content::Map(vec![(key.clone(), value.clone())]) };
        variables(Some(&map)).pop()
    };
    entries.iter().filter_map(value).collect()
}

//! Fills in the specification, labels and resources of a job that runs steps.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};
use std::rc::Rc;

use domain::JobSpec;

use super::{RunBuilder, WorkflowScope};
use crate::compile::{
    ActionInliner, DEFAULT_TIMEOUT_MINUTES, Extension, compile_job, escape, parse_extension, timeout_seconds,
};
use crate::diagnostic::{Diagnostic, Kind};
use crate::diagnostic_list::Diagnostics;
use crate::expand::Spec;
use crate::expand::error::ExpandError;
use crate::expand::values::{evaluate_bool, evaluate_environment, evaluate_image_hint, evaluate_minutes};
use crate::model::{Job, Steps};
use crate::variants::Variant;

/// A compiled job whose expressions are not evaluated yet. All jobs of a matrix share one.
pub(super) struct ConvertedJob {
    /// Holds the literal or default timeout. Each job of a matrix replaces it with its evaluated timeout.
    spec: JobSpec,
    extension: Extension,
    /// Maps a timeout in seconds, a computed `environment.url` and whether the job skips its deployment to the index
    /// of the run's specification that has them.
    specs: RefCell<HashMap<EvaluatedFields, u16>>,
}

type EvaluatedFields = (u32, Option<String>, bool);

impl RunBuilder<'_> {
    pub(super) fn expand_steps(
        &mut self,
        index: usize,
        job: &Job,
        work: &Steps,
        scope: &WorkflowScope<'_>,
        variant: &Variant,
    ) -> Result<(), ExpandError> {
        let at = |found: Diagnostic| ExpandError::in_file(scope.path, found);
        let may_fail = match &work.continue_on_error {
            Some(found) => evaluate_bool(found, &variant.contexts).map_err(at)?,
            None => false,
        };
        let environment = evaluate_environment(work, &variant.contexts).map_err(at)?;
        let limit = timeout_seconds(match &work.timeout_minutes {
            Some(found) => evaluate_minutes(found, &variant.contexts).map_err(at)?,
            None => DEFAULT_TIMEOUT_MINUTES,
        });
        let converted = self.convert_cached(job, work, scope)?;
        let own = (limit, environment.url, environment.skips_deployment);
        let known = converted.specs.borrow().get(&own).copied();
        let spec = match known {
            Some(known) => known,
            None => {
                let mut spec = JobSpec { timeout_seconds: limit, ..converted.spec.clone() };
                *spec.skips_deployment = environment.skips_deployment;
                if let Some(url) = &own.1 {
                    spec.environment_url = escape(url);
                }
                self.intern_spec(Spec::Job(&spec))?
            }
        };
        converted.specs.borrow_mut().insert(own, spec);
        let new = &mut self.jobs[index];
        new.labels = variant.labels.iter().map(|label| canonical_label(label, self.labels)).collect();
        new.resources = converted.extension.resources;
        new.priority = converted.extension.priority;
        new.retry = converted.extension.retry;
        new.spread = converted.extension.spread;
        new.environment = environment.name;
        new.has_empty_environment = environment.is_empty_by_accident.into();
        new.may_fail = may_fail;
        new.spec = spec;
        new.is_unsized = converted.extension.is_unsized.into();
        let Extension { placement, requirements, .. } = &converted.extension;
        new.requirements = placement.resolve(&variant.contexts, requirements.clone()).map_err(at)?.stored();
        new.image = evaluate_image_hint(work, &variant.contexts).into();
        Ok(())
    }

    /// Compiles a job, or returns the cached result. A step with an error is missing from the result, so the job must not run.
    pub(super) fn convert_cached(
        &mut self,
        job: &Job,
        work: &Steps,
        scope: &WorkflowScope<'_>,
    ) -> Result<Rc<ConvertedJob>, ExpandError> {
        let Self { converted, files, .. } = self;
        let key = (scope.path.to_owned(), job.id.value.clone());
        if let Some(known) = converted.get(&key) {
            return Ok(Rc::clone(known));
        }
        let mut diags = Diagnostics::default();
        let spec = compile_job(
            scope.workflow,
            job,
            work,
            &mut ActionInliner::new(files, scope.origin()),
            &mut diags,
        );
        let extension = job.extension.as_ref().map(|found| parse_extension(&found.0, &mut diags));
        if diags.has_errors() {
            let mut errors = diags.into_errors();
            // Other errors may only follow from the first.
            if errors.iter().any(|error| error.kind != Kind::FailsJob) {
                errors.truncate(1);
            }
            return Err(ExpandError::InSteps { path: scope.path.to_owned(), errors });
        }
        let new = ConvertedJob { spec, extension: extension.unwrap_or_default(), specs: RefCell::default() };
        Ok(Rc::clone(converted.entry(key).or_insert(Rc::new(new))))
    }
}

/// Returns the label with the capitalization that the nodes use. The policy and `runner.images` look labels up exactly.
fn canonical_label<'a>(label: &'a str, known: &'a BTreeSet<String>) -> &'a str {
    let found = known.get(label).or_else(|| known.iter().find(|known| known.eq_ignore_ascii_case(label)));
    found.map_or(label, String::as_str)
}

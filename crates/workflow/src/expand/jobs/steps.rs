//! Gives a job with steps its specification, labels and resources.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};
use std::rc::Rc;

use domain::JobSpec;

use super::{Builder, Place};
use crate::compile::{DEFAULT_TIMEOUT_MINUTES, Extension, Unfolding, extension, seconds, spec};
use crate::complaints::Complaints;
use crate::diagnostic::Diagnostic;
use crate::expand::Spec;
use crate::expand::values::{flag, image, minutes, text};
use crate::model::{Job, Steps};
use crate::variants::Variant;

/// A job with steps, whose expressions are still text.
pub(super) struct ConvertedJob {
    /// Has the timeout written in the file. Jobs of a matrix may have a different one.
    spec: JobSpec,
    extension: Extension,
    /// Indexes into the run's specifications, by timeout in seconds.
    places: RefCell<HashMap<u32, u16>>,
}

impl Builder<'_> {
    pub(super) fn steps(
        &mut self,
        index: usize,
        job: &Job,
        work: &Steps,
        place: &Place<'_>,
        variant: &Variant,
    ) -> Result<(), String> {
        let at = |found: Diagnostic| format!("{}:{found}", place.path);
        let may_fail = match &work.continue_on_error {
            Some(found) => flag(found, &variant.contexts).map_err(at)?,
            None => false,
        };
        let environment = match &work.environment {
            Some(found) => {
                Some(text(&found.name, &variant.contexts).map_err(at)?).filter(|name| !name.is_empty())
            }
            None => None,
        };
        let limit = seconds(match &work.timeout_minutes {
            Some(found) => minutes(found, &variant.contexts).map_err(at)?,
            None => DEFAULT_TIMEOUT_MINUTES,
        });
        let converted = self.converted(job, work, place);
        let known = converted.places.borrow().get(&limit).copied();
        let spec = match known {
            Some(known) => known,
            None => self.spec(Spec::Job(&JobSpec { timeout_seconds: limit, ..converted.spec.clone() }))?,
        };
        converted.places.borrow_mut().insert(limit, spec);
        let new = &mut self.jobs[index];
        new.labels = variant.labels.iter().map(|label| spelled(label, self.labels)).collect();
        (new.resources, new.priority) = (converted.extension.resources, converted.extension.priority);
        (new.retry, new.spread, new.environment) =
            (converted.extension.retry, converted.extension.spread, environment);
        (new.may_fail, new.spec, new.is_unsized) = (may_fail, spec, converted.extension.is_unsized.into());
        let Extension { placement, requirements, .. } = &converted.extension;
        new.requirements = placement.resolve(&variant.contexts, requirements.clone()).map_err(at)?.stored();
        new.image = image(work, &variant.contexts).into();
        Ok(())
    }

    /// Converts a job once for all its variants. Errors are ignored, because the file was checked before.
    fn converted(&mut self, job: &Job, work: &Steps, place: &Place<'_>) -> Rc<ConvertedJob> {
        let Self { converted, files, .. } = self;
        let made = || {
            let mut ignored = Complaints::default();
            let spec =
                spec(place.workflow, job, work, &mut Unfolding::new(files, place.source), &mut ignored);
            let extension = work.extension.as_ref().map(|found| extension(&found.0, &mut ignored));
            Rc::new(ConvertedJob {
                spec,
                extension: extension.unwrap_or_default(),
                places: RefCell::default(),
            })
        };
        let key = (place.path.to_owned(), job.id.value.clone());
        Rc::clone(converted.entry(key).or_insert_with(made))
    }
}

/// A label as the nodes spell it. GitHub ignores its case, and the queue does not.
fn spelled<'a>(label: &'a str, known: &'a BTreeSet<String>) -> &'a str {
    let found = known.get(label).or_else(|| known.iter().find(|known| known.eq_ignore_ascii_case(label)));
    found.map_or(label, String::as_str)
}

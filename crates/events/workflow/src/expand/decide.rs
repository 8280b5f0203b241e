//! Expands, skips or fails a deferred (undecided) job once the jobs that it needs have ended.

use domain::{ActionSource, Event, JobDecision, UndecidedSpec};

use super::RunIdsAndEncoding;
use super::error::ExpandError;
use super::jobs::{BuiltJobs, RunBuilder, WorkflowScope, condition_holds, false_condition_reason};
use crate::contexts::{self, RunFacts};
use crate::dialect::Dialect;
use crate::expression::{Object, Value};
use crate::file_cache::{FileCache, FileTracker, full_ref_key, missing_key, read_pin, remote_key};
use crate::graph::{Outcome, UpstreamJobs};
use crate::model::{Condition, Files, PinResult};
use crate::remote::Remote;

/// The job to decide, and everything its decision depends on.
#[derive(Clone, Copy)]
pub struct DecisionInput<'a> {
    pub undecided: &'a UndecidedSpec,
    pub key: &'a str,
    /// The job's stored contexts, as JSON.
    pub contexts: &'a str,
    pub event: &'a Event,
    pub facts: &'a RunFacts,
    /// The outcomes of all jobs that this job needs, directly or indirectly.
    pub before: &'a UpstreamJobs<'a>,
    /// The evaluated `needs` context.
    pub needs: &'a Value,
}

struct StoredFiles<'a>(&'a [(String, String)]);

impl StoredFiles<'_> {
    fn text(&self, name: &str) -> Option<&String> {
        self.0.iter().find(|(known, _)| known == name).map(|(_, text)| text)
    }
}

impl Files for StoredFiles<'_> {
    fn file(&self, uses: &str) -> Option<Vec<u8>> {
        self.text(uses).map(|text| text.clone().into_bytes())
    }

    fn pin(&self, at: &Remote) -> PinResult {
        if let Some(why) = self.text(&missing_key(at)) {
            return PinResult::Missing(why.clone());
        }

        let found = self.text(&at.repository_at_ref()).and_then(|text| read_pin(at, text));
        found.map_or_else(|| PinResult::Refused("it was not stored with the job".to_owned()), PinResult::At)
    }

    fn full_ref(&self, source: &ActionSource) -> Option<String> {
        self.text(&full_ref_key(source)).cloned()
    }

    fn remote_file(&self, source: &ActionSource, path: &str) -> Option<Vec<u8>> {
        self.file(&remote_key(source, path))
    }

    /// Repeats the choice made when the run was created: only a published action has a stored `action.yml`.
    fn prefers_javascript(&self, at: &Remote) -> bool {
        let PinResult::At(source) = self.pin(at) else { return false };
        let is_stored = |name| {
            self.text(&remote_key(&source, format!("{}/{name}", at.path).trim_start_matches('/'))).is_some()
        };
        is_stored("action.yml") || is_stored("action.yaml")
    }
}

/// Decides a deferred job. An error becomes a `Fail` decision, so that it is shown with the run.
#[must_use]
pub fn decide(input: &DecisionInput<'_>, factory: &dyn RunIdsAndEncoding) -> JobDecision {
    try_decide(input, factory).unwrap_or_else(|error| {
        let remedy = match error {
            ExpandError::InSteps { .. } if crate::lacks_action(input.undecided) => {
                "\nonce the actions are there, rerun all jobs"
            }
            _ => "",
        };
        JobDecision::Fail { reason: format!("{error}{remedy}") }
    })
}

fn try_decide(
    input: &DecisionInput<'_>,
    factory: &dyn RunIdsAndEncoding,
) -> Result<JobDecision, ExpandError> {
    let UndecidedSpec { path, files } = input.undecided;
    let files = StoredFiles(files);
    let bytes =
        files.file(&format!("./{path}")).ok_or_else(|| ExpandError::NotStored { path: path.clone() })?;
    let (workflow, _) = crate::read::read_all(&bytes, Dialect::from_path(path))
        .0
        .ok_or_else(|| ExpandError::NoLongerReadable { path: path.clone() })?;
    let (prefix, id) = match input.key.rsplit_once('/') {
        Some((prefix, id)) => (format!("{prefix}/"), id),
        None => (String::new(), input.key),
    };
    let job = workflow.jobs.iter().find(|job| job.id.value == id);
    let job = job.ok_or_else(|| ExpandError::JobGone { path: path.clone(), id: id.to_owned() })?;
    let mut known = Object::default();
    known.insert("github", Value::Object(contexts::github(input.event, input.facts).into()));
    known.insert("vars", input.facts.vars());
    known.insert("needs", input.needs.clone());
    for (name, value) in contexts::parse_stored(input.contexts).iter() {
        known.insert(name, value.clone());
    }
    let runs = |before: &UpstreamJobs<'_>| {
        condition_holds(job, before, &known).map_err(|found| ExpandError::in_file(path, found))
    };
    if !runs(input.before)? {
        let condition = job.condition.as_ref();
        let condition = condition.filter(|found| found.written != "success()");
        // Show the condition as the skip reason, unless the implicit `success()` caused the skip. In that
        // case the earlier job's outcome is explanation enough.
        let is_own = |found: &&Condition| {
            found.expression.text() == found.written
                || input.before.jobs.iter().all(|(_, ended)| *ended == Outcome::Success)
        };
        return Ok(match condition.filter(is_own) {
            Some(found) => JobDecision::SkipBecause { reason: false_condition_reason(&found.written) },
            None => JobDecision::Skip,
        });
    }
    let survives_cancel = runs(&UpstreamJobs { cancelled: true, ..input.before.clone() })?;
    let cache =
        FileCache::new(&files).with_own_source(contexts::own_source(input.event, &input.facts.repository));
    let used = FileTracker::new(&cache);
    let source = used.resolve_source(path);
    let mut builder = RunBuilder::new(path, used, factory, &input.facts.labels);
    let scope = WorkflowScope {
        path,
        bytes: &bytes,
        workflow: &workflow,
        contexts: &known,
        prefix: &prefix,
        group: None,
        depth: 1,
        source: source.as_ref(),
    };
    builder.add_decided_job(job, &scope, survives_cancel)?;
    let BuiltJobs { jobs, specs, .. } = builder.finish();
    Ok(JobDecision::Become { jobs, specs })
}

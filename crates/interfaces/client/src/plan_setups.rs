//! Tells `troupe workflow plan` where the set-up of each job ends.

use std::sync::Arc;

use domain::{Condition, Event, JobForm, JobSpec, NewJob, NewRun, limits};
use workflow::contexts::{self, RunFacts};
use workflow::expression::Value;
use workflow::setup::{NoSetup, Setup};
use workflow::steps::SequencerInput;

/// Returns None for a job that is not known to run steps.
pub(super) fn find(
    run: &NewRun,
    job: &NewJob,
    event: &Event,
    facts: &RunFacts,
) -> Option<Result<Setup, NoSetup>> {
    let bytes = run
        .specs
        .get(usize::from(job.spec))
        .filter(|_| job.form == JobForm::Job && job.condition != Condition::Never)?;
    let spec: JobSpec = codec::decode(&bytes.0, limits::MAX_SPEC_BYTES).ok()?;
    let runner =
        Value::object([("os", "Linux"), ("arch", "X64")].map(|(name, value)| (name, Value::text(value))));
    let github = Value::Object(contexts::github(event, facts).into());
    let own = contexts::parse_stored(&job.contexts);
    let all = own.iter().map(|(name, value)| (name, value.clone()));
    let all = all.chain([("github", github), ("runner", runner), ("vars", facts.vars())]);
    Some(Setup::find(SequencerInput {
        system: Default::default(),
        spec: Arc::new(spec),
        path: run.path.clone(),
        workspace: String::new(),
        actions: String::new(),
        node: String::new(),
        contexts: all.map(|(name, value)| (name.to_owned(), value)).collect(),
        fixed_env: Vec::new(),
        secrets: Default::default(),
    }))
}

pub(super) fn describe(found: &Result<Setup, NoSetup>) -> String {
    match found {
        Ok(setup) => format!("the set-up {setup}"),
        Err(why @ NoSetup::InstallsNothing { .. }) => why.to_string(),
        Err(why) => format!("the set-up is not reused: {why}"),
    }
}

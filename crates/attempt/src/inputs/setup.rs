//! Reduces a job to what the attempt that builds its snapshot gets. Pure.

use std::sync::Arc;

use domain::JobSpec;
use workflow::expression::{Object, Value};
use workflow::steps::SequencerInput;

pub(super) fn only_setup(spec: &JobSpec, steps: usize) -> Arc<JobSpec> {
    Arc::new(JobSpec {
        steps: spec.steps.iter().take(steps).cloned().collect(),
        services: Vec::new(),
        outputs: Vec::new(),
        environment_url: String::new(),
        artifacts: Vec::new(),
        ..spec.clone()
    })
}

/// Removes the secrets, the token and the variables that name the run. Expressions still see the run, because what
/// they yield is compared.
pub(super) fn builder_inputs(mut input: SequencerInput, steps: usize) -> SequencerInput {
    input.spec = only_setup(&input.spec, steps);
    input.fixed_env.retain(|(name, _)| !workflow::setup::names_run(name));
    for (name, context) in &mut input.contexts {
        let reduced = match (name.as_str(), &*context) {
            ("secrets", _) => Object::default(),
            ("github", Value::Object(github)) => {
                github.without(&["token"]).with([("token", Value::text(""))])
            }
            _ => continue,
        };
        *context = Value::Object(reduced.into());
    }
    input
}

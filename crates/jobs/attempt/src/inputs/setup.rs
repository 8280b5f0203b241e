//! Reduces a job to what the attempt that builds its snapshot gets. Pure.

use std::sync::Arc;

use domain::JobSpec;
use workflow::expression::{Object, Value};
use workflow::steps::SequencerInput;

/// Removes what is only for the steps after a set-up.
pub(super) fn without_surroundings(spec: &JobSpec) -> Arc<JobSpec> {
    Arc::new(JobSpec {
        services: Vec::new(),
        outputs: Vec::new(),
        environment_url: String::new(),
        artifacts: Vec::new(),
        ..spec.clone()
    })
}

/// Removes the secrets, the token and the variables that name the run. Expressions still see the run, because what
/// they yield is compared.
pub(super) fn builder_inputs(mut input: SequencerInput) -> SequencerInput {
    input.spec = without_surroundings(&input.spec);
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

//! The signs that a run deploys or publishes.

use cluster_state::internals::{IMAGE_ACTION, Signs};
use domain::{
    Action, ActionSource, Event, EventKind, JobSpec, NewJob, NewRun, Program, RunId, Runtime, SpecBytes,
    StepSpec,
};

fn signs(action: Action, contexts: &str) -> (bool, bool) {
    let spec = JobSpec { steps: vec![StepSpec { action, ..StepSpec::default() }], ..JobSpec::default() };
    let job = NewJob { contexts: contexts.to_owned(), ..NewJob::named("test") };
    let specs = vec![SpecBytes(codec::encode(&spec).unwrap().into())];
    let signs = Signs::from_run(&Event::new(EventKind::Push), &NewRun::new(RunId(1), "CI", vec![job], specs));
    (!signs.is_empty(), signs.is_clear())
}

fn image_action(name: &str, value: &str) -> Action {
    let source = ActionSource {
        repository: IMAGE_ACTION.to_owned(),
        git_ref: "v6".to_owned(),
        clone_url: format!("https://forge.example/{IMAGE_ACTION}"),
        commit: "a".repeat(40),
    };
    Action::Program(Box::new(Program {
        source: Some(source),
        path: String::new(),
        inputs: vec![(name.to_owned(), value.to_owned())],
        runtime: Runtime::Node { version: 20 },
        pre: Default::default(),
        main: "dist/index.js".to_owned(),
        post: Default::default(),
    }))
}

#[test]
fn image_action_counts_only_if_it_may_push() {
    for (name, value, counts) in [
        ("push", "false", false),
        ("push", "true", true),
        ("push", "${{ inputs.push }}", true),
        ("outputs", "type=docker,dest=image.tar", false),
        ("outputs", "type=image,push=true", true),
        ("cache-to", "type=gha,mode=max", false),
        ("cache-to", "team/app:cache", true),
        ("cache-to", "${{ inputs.cache || 'type=gha' }}", true),
    ] {
        assert_eq!(signs(image_action(name, value), ""), (counts, counts), "{name}: {value}");
    }
}

#[test]
fn contexts_show_commands_and_permissions() {
    for (contexts, expected) in [
        (r#"{"permissions":{"deployments":"read"}}"#, (false, false)),
        (r#"{"permissions":{"packages":"write"}}"#, (true, false)),
        (r#"{"matrix":{"run":["npm publish"]}}"#, (true, true)),
        (r#"{"inputs":{"deploy":true}}"#, (true, true)),
    ] {
        assert_eq!(signs(Action::default(), contexts), expected, "{contexts}");
    }
}

//! The signs that a job deploys or publishes.

use cluster_state::internals::{IMAGE_ACTION, mark_effects};
use domain::{
    Action, ActionSource, Effects, Event, EventKind, JobSpec, NewJob, Program, Runtime, SpecBytes, StepSpec,
};

fn spec(action: Action) -> SpecBytes {
    let spec = JobSpec { steps: vec![StepSpec { action, ..StepSpec::default() }], ..JobSpec::default() };
    SpecBytes(codec::encode(&spec).unwrap().into())
}

fn signs(action: Action, contexts: &str) -> (bool, bool) {
    let mut jobs = [NewJob { contexts: contexts.to_owned(), ..NewJob::named("test") }];
    mark_effects(&Event::new(EventKind::Push), "CI", &mut jobs, &[spec(action)]);
    (*jobs[0].effects != Effects::None, *jobs[0].effects == Effects::Likely)
}

#[test]
fn name_of_the_workflow_goes_to_the_jobs_with_the_strongest_signs() {
    use Effects::{Likely, None, Possible};
    for (kind, workflow, keys, expected) in [
        (EventKind::Push, "Build and deploy", ["test", "deploy"], [None, Likely]),
        (EventKind::Push, "Deploy", ["test", "release"], [None, Likely]),
        (EventKind::Push, "Deploy", ["test", "ship"], [Likely, Likely]),
        (EventKind::Push, "CI", ["test", "release"], [None, Possible]),
        (EventKind::PullRequest, "CI", ["test", "release"], [None, None]),
        (EventKind::PullRequest, "Preview", ["test", "release"], [None, Likely]),
    ] {
        let mut jobs = keys.map(NewJob::named);
        mark_effects(&Event::new(kind), workflow, &mut jobs, &[spec(Action::default())]);
        assert_eq!(jobs.map(|job| *job.effects), expected, "{workflow} {keys:?}");
    }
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

//! The steps of a job, as a node evaluates them and reads their files.

use std::sync::Arc;

use domain::{
    Action, ActionHook, Container, JobSpec, Outcome, Program, Runtime, Service, StepSpec, Variables,
};
use workflow::expression::NoEnvironment;
use workflow::steps::{
    BuiltInResult, EnvironmentFiles, NextAction, OrderResult, SequencerInput, StepSequencer,
};

use crate::property::{Bound, KIB, MIB, each, long_expression, rounds};

/// Whatever the specification and the steps' files contain.
const BOUND: Bound = Bound { multiple: 0, fixed: 256 * MIB };
const KEPT: &str = "steps take more than 32 MiB";

/// Runs a job whose every step succeeds and writes these files. It must fail with these words.
fn fails(name: &str, spec: JobSpec, written: impl Fn(u32) -> EnvironmentFiles, words: &str) {
    let given = SequencerInput {
        system: Default::default(),
        spec: Arc::new(JobSpec { expressions: true, ..spec }),
        path: "w.yml".to_owned(),
        workspace: "/w".to_owned(),
        actions: "/a".to_owned(),
        node: "/n".to_owned(),
        contexts: Vec::new(),
        fixed_env: Vec::new(),
        secrets: [].into(),
    };
    let reason = BOUND.check(name, 0, || {
        let mut course = StepSequencer::new(given);
        if let Err(why) = course.evaluate_services() {
            return why.to_string();
        }
        loop {
            match course.next(&NoEnvironment) {
                NextAction::Order(order) => {
                    let outcome = Outcome::Succeeded;
                    let written = written(order.number);
                    let answer = BuiltInResult::default();
                    course.complete_order(
                        order.number,
                        OrderResult { exit_code: Some(0), signal: None, outcome, written, answer },
                    );
                }
                NextAction::Done(end) => return end.reason,
                NextAction::Wait | NextAction::Read(_) => panic!("no order is open"),
            }
            course.take_notices();
        }
    });
    assert!(reason.contains(words), "{name}: {reason:.600}");
}

fn steps(count: usize, step: &StepSpec) -> JobSpec {
    let steps = (0..count).map(|n| StepSpec { id: format!("s{n}"), ..step.clone() }).collect();
    JobSpec { steps, ..JobSpec::default() }
}

fn long_variables(count: usize) -> Variables {
    (0..count).map(|n| (format!("A{n}"), long_expression())).collect()
}

fn nothing(_: u32) -> EnvironmentFiles {
    EnvironmentFiles::default()
}

#[test]
fn evaluated_lists_and_maps_are_limited() {
    const WORDS: &str = "the values take more than";
    rounds(|random| {
        let many = long_variables(random.near(1000));
        let one = steps(1, &StepSpec::default());
        fails("the job's env", JobSpec { env: many.clone(), ..one.clone() }, nothing, WORDS);
        fails("the job's outputs", JobSpec { outputs: many.clone(), ..one.clone() }, nothing, WORDS);
        fails("a step's env", steps(1, &StepSpec { env: many, ..StepSpec::default() }), nothing, WORDS);
        let services = |count, container| JobSpec {
            services: vec![Service { name: "s".to_owned(), container }; count],
            ..one.clone()
        };
        let ports = Container { ports: vec![long_expression(); random.near(1000)], ..Container::default() };
        fails("ports", services(1, ports), nothing, WORDS);
        let options = Container { options: long_expression(), ..Container::default() };
        fails("services", services(random.near(1000), options), nothing, WORDS);
    });
}

#[test]
fn files_of_all_steps_are_limited() {
    rounds(|random| {
        let job = steps(256, &StepSpec::default());
        let text = random.text(1000 * KIB);
        let count = random.near(80_000);
        let long = |step| format!("a{step}={text}\n").into_bytes();
        let small = |step| each(count, |n| format!("{step}_{n}=\n")).into_bytes();
        fails(
            "long outputs",
            job.clone(),
            |step| EnvironmentFiles { output: long(step), ..nothing(0) },
            KEPT,
        );
        fails(
            "many outputs",
            job.clone(),
            |step| EnvironmentFiles { output: small(step), ..nothing(0) },
            KEPT,
        );
        fails("paths", job, |_| EnvironmentFiles { path: b"a\n".repeat(5 * count), ..nothing(0) }, KEPT);
    });
}

#[test]
fn variables_of_all_steps_are_limited() {
    rounds(|random| {
        // The steps after the failed one are skipped, but each still gets its own copy of all variables.
        let job = steps(70, &StepSpec::default());
        let text = random.text(1000 * KIB);
        let written = |step| EnvironmentFiles { env: format!("a{step}={text}\n").into_bytes(), ..nothing(0) };
        fails("long variables", job, written, KEPT);
    });
}

#[test]
fn what_actions_leave_is_limited() {
    rounds(|random| {
        let count = random.near(100);
        let variables = long_variables(random.between(4, 8));
        let path = String::new();
        let inputs = Variables::new();
        let action = Action::Composite {
            path,
            inputs,
            steps: Vec::new(),
            outputs: variables.clone(),
            source: None.into(),
        };
        fails("outputs", steps(count, &StepSpec { action, ..StepSpec::default() }), nothing, KEPT);
        let program = Program {
            source: None,
            path: String::new(),
            inputs: Variables::new(),
            runtime: Runtime::Node { version: 20 },
            pre: ActionHook::default(),
            main: "main.js".to_owned(),
            post: ActionHook { program: "post.js".to_owned(), condition: String::new() },
        };
        let step = StepSpec { action: Action::Program(program.into()), ..StepSpec::default() };
        fails("post-job parts", JobSpec { env: variables, ..steps(count, &step) }, nothing, KEPT);
    });
}

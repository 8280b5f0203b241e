//! Actions and workflows of other repositories: how runs are created with them, and in which order their
//! parts run.

use std::collections::BTreeMap;
use std::sync::Arc;

use domain::{
    Action, ActionHook, ActionSource, Event, EventKind, JobDecision, JobSpec, NewRun, Outcome, Program,
    Runtime, StepSpec, UndecidedSpec,
};
use workflow::contexts::RunFacts;
use workflow::expression::{NoEnvironment, Value};
use workflow::graph::UpstreamJobs;
use workflow::model::{Files, PinResult};
use workflow::steps::{
    Args, BuiltInResult, EnvironmentFiles, Image, JobResult, NextAction, OrderResult, SequencerInput,
    StepSequencer, StepWork,
};
use workflow::{DecisionInput, ExpansionInput, Remote};

use crate::support::{Ids, Tree, event, job_spec};

const COMMIT: &str = "1111111111111111111111111111111111111111";

/// The run's own files, and those of other repositories by `OWNER/NAME/PATH`.
struct World {
    own: Tree,
    others: BTreeMap<&'static str, &'static str>,
    prefers_javascript: bool,
}

impl Files for World {
    fn file(&self, uses: &str) -> Option<Vec<u8>> {
        self.own.file(uses)
    }

    fn pin(&self, at: &Remote) -> PinResult {
        if at.repository == "evil/miner" {
            return PinResult::Refused("it is not allowed".to_owned());
        }
        PinResult::At(ActionSource {
            repository: at.repository.clone(),
            git_ref: at.git_ref.clone(),
            clone_url: format!("https://forge.example/{}", at.repository),
            commit: COMMIT.to_owned(),
        })
    }

    fn prefers_javascript(&self, _: &Remote) -> bool {
        self.prefers_javascript
    }

    fn remote_file(&self, source: &ActionSource, path: &str) -> Option<Vec<u8>> {
        assert_eq!(source.commit, COMMIT);
        let name = format!("{}/{path}", source.repository);
        self.others.get(name.as_str()).map(|text| text.as_bytes().to_vec())
    }
}

fn world(own: &[(&str, &str)]) -> World {
    let others = [
        (
            "acme/setup/action.yml",
            "inputs: {version: {default: '20'}, token: {default: '${{ github.token }}'}}\noutputs: {path: {description: x}}\nruns: {using: node16, pre: pre.js, main: dist/index.js, post: post.js, post-if: success()}\n",
        ),
        (
            "acme/tools/scan/action.yaml",
            "inputs: {level: {default: low}}\nruns:\n  using: docker\n  image: docker://acme/scan:1\n  args: ['--level', '${{ inputs.level }}']\n  env: {MODE: ci}\n",
        ),
        ("acme/plain/Dockerfile", "FROM scratch\n"),
        (
            "acme/mix/action.yml",
            "inputs: {who: {default: you}}\nruns:\n  using: composite\n  steps:\n    - uses: acme/setup@v2\n      with: {version: '${{ inputs.who }}'}\n    - uses: $/inner\n    - uses: ./mine\n",
        ),
        ("acme/mix/inner/action.yml", "runs: {using: composite, steps: [{run: inner, shell: sh}]}\n"),
        (
            "acme/flows/.github/workflows/build.yml",
            "on: {workflow_call: {inputs: {to: {type: string}}}}\njobs:\n  b: {runs-on: x, steps: [{run: 'echo ${{ inputs.to }}'}]}\n  n: {uses: ./.github/workflows/next.yml}\n",
        ),
        (
            "acme/flows/.github/workflows/next.yml",
            "on: workflow_call\njobs: {z: {runs-on: x, steps: [{run: z}]}}\n",
        ),
    ];
    World { own: Tree::of(own), others: others.into(), prefers_javascript: false }
}

fn run_of(text: &str, world: &dyn Files) -> NewRun {
    let facts = RunFacts::default();
    let push = Event { commit: "c".repeat(40), ..event(EventKind::Push, "refs/heads/main") };
    let occasion =
        ExpansionInput { event: &push, only_path: "", facts: &facts, files: world, changed: &|_| None };
    let file = ("ci.yml".to_owned(), text.as_bytes().to_vec());
    workflow::expand(&[file], &occasion, &mut Ids::default()).remove(0)
}

fn steps_of(steps: &str, world: &World) -> JobSpec {
    let run = run_of(&format!("on: push\njobs: {{a: {{runs-on: x, steps: {steps}}}}}\n"), world);
    assert_eq!(run.error, None);
    job_spec(&run, &run.jobs[0])
}

fn program(step: &StepSpec) -> &Program {
    match &step.action {
        Action::Program(program) => program,
        other => panic!("{other:?}"),
    }
}

#[test]
fn each_kind_of_action_is_pinned_and_described() {
    let steps =
        "[{uses: acme/setup@v2, with: {Version: '24'}}, {uses: acme/tools/scan@main}, {uses: acme/plain@v1}]";
    let spec = steps_of(steps, &world(&[]));
    let node = program(&spec.steps[0]);
    let source = node.source.as_ref().unwrap();
    assert_eq!((source.commit.as_str(), source.git_ref.as_str()), (COMMIT, "v2"));
    assert_eq!(source.directory(), format!("acme/setup/{COMMIT}"));
    assert_eq!((&node.runtime, node.main.as_str()), (&Runtime::Node { version: 20 }, "dist/index.js"));
    assert_eq!(node.post, ActionHook { program: "post.js".to_owned(), condition: "success()".to_owned() });
    assert_eq!(node.inputs.last(), Some(&("version".to_owned(), "24".to_owned())));
    let Runtime::Container { image, args, env } = &program(&spec.steps[1]).runtime else { panic!() };
    assert_eq!((image.as_str(), env.len()), ("docker://acme/scan:1", 1));
    assert_eq!(args.as_deref().unwrap()[1], "${{ inputs.level }}");
    assert_eq!(program(&spec.steps[1]).path, "scan");
    let Runtime::Container { image, args: None, .. } = &program(&spec.steps[2]).runtime else { panic!() };
    assert_eq!(image, "Dockerfile");
}

#[test]
fn run_lists_its_actions_with_their_commits() {
    let run = run_of(
        "on: push\njobs: {a: {runs-on: x, steps: [{uses: acme/mix@v1}, {uses: actions/checkout@v4}]}}\n",
        &world(&[("mine/action.yml", "runs: {using: composite, steps: [{run: m, shell: sh}]}\n")]),
    );
    let actions: Vec<_> = run.actions.iter().map(|one| (&*one.uses, &*one.commit)).collect();
    assert_eq!(actions, [("acme/mix@v1", COMMIT), ("acme/setup@v2", COMMIT)]);
}

#[test]
fn action_within_an_action_is_found_in_its_own_repository_or_the_workspace() {
    let own = [("mine/action.yml", "runs: {using: composite, steps: [{run: m, shell: sh}]}\n")];
    let spec = steps_of("[{uses: acme/mix@v1}]", &world(&own));
    let Action::Composite { steps, source, .. } = &spec.steps[0].action else { panic!() };
    assert!(source.is_some());
    assert_eq!(program(&steps[0]).source.as_ref().unwrap().repository, "acme/setup");
    let sources: Vec<_> = steps[1..]
        .iter()
        .map(|step| match &step.action {
            Action::Composite { source, path, .. } => (source.is_some(), path.as_str()),
            other => panic!("{other:?}"),
        })
        .collect();
    assert_eq!(sources, [(true, "inner"), (false, "mine")]);
}

#[test]
fn action_that_cannot_be_used_fails_the_run_at_its_place() {
    for (uses, wanted) in [
        ("evil/miner@v1", "ci.yml:2:39: cannot use the action \"evil/miner@v1\": it is not allowed"),
        ("acme/setup/nowhere@v1", "there is no action.yml in \"acme/setup/nowhere@v1\""),
    ] {
        let run = run_of(
            &format!("on: push\njobs: {{a: {{runs-on: x, steps: [{{uses: {uses}}}]}}}}\n"),
            &world(&[]),
        );
        assert!(run.error.as_deref().is_some_and(|error| error.contains(wanted)), "{:?}", run.error);
    }
}

#[test]
fn workflow_that_the_event_does_not_start_asks_no_other_repository() {
    struct Unreachable;
    impl Files for Unreachable {
        fn file(&self, _: &str) -> Option<Vec<u8>> {
            None
        }
        fn pin(&self, at: &Remote) -> PinResult {
            panic!("{} was looked up", at.repository)
        }
    }
    let jobs = "jobs: {a: {runs-on: x, steps: [uses: acme/gone@v1]}, b: {uses: acme/gone/.github/workflows/b.yml@v1}}";
    let files = [
        ("nightly.yml", format!("on: {{schedule: [cron: '0 2 * * *']}}\n{jobs}")),
        ("release.yml", format!("on: {{push: {{tags: [v*]}}}}\n{jobs}")),
        ("invalid.yml", format!("on: issues\nnme: x\n{jobs}")),
    ];
    let facts = RunFacts::default();
    let push = event(EventKind::Push, "refs/heads/main");
    let input = ExpansionInput {
        event: &push,
        only_path: "",
        facts: &facts,
        files: &Unreachable,
        changed: &|_| None,
    };
    let files = files.map(|(path, text)| (path.to_owned(), text.into_bytes()));
    let runs = workflow::expand(&files, &input, &mut Ids::default());
    assert_eq!(
        Vec::from_iter(runs.iter().map(|run| (&*run.path, run.error.is_some()))),
        [("invalid.yml", true)]
    );
}

#[test]
fn workflow_of_another_repository_is_called_with_its_own_neighbours() {
    let text = "on: push\njobs: {c: {uses: acme/flows/.github/workflows/build.yml@v3, with: {to: prod}}}\n";
    let run = run_of(text, &world(&[]));
    assert_eq!(run.error, None);
    let keys: Vec<_> = run.jobs.iter().map(|job| job.key.as_str()).collect();
    assert_eq!(keys, ["c", "c/b", "c/n", "c/n/z"]);
    assert!(run.jobs[1].contexts.contains("prod"));
}

/// Decides a job that needs only the job `a`, which succeeded.
fn decided(run: &NewRun, key: &str) -> JobDecision {
    let job = run.jobs.iter().find(|job| job.key == key).unwrap();
    let undecided: UndecidedSpec = serde_json::from_slice(&run.specs[usize::from(job.spec)].0).unwrap();
    let need = Value::object([("result", Value::text("success")), ("outputs", Value::object::<&str>([]))]);
    let asked = DecisionInput {
        undecided: &undecided,
        key,
        contexts: &job.contexts,
        event: &event(EventKind::Push, "refs/heads/main"),
        facts: &RunFacts::default(),
        before: &UpstreamJobs { jobs: vec![("a", workflow::graph::Outcome::Success)], cancelled: false },
        needs: &Value::object([("a", need)]),
    };
    workflow::decide(&asked, &Ids::default())
}

#[test]
fn job_that_is_decided_later_keeps_the_commits_of_the_run() {
    let text = "on: push\njobs:\n  a: {runs-on: x, steps: [{run: x}]}\n  b: {needs: a, if: needs.a.result == 'success', runs-on: x, steps: [{uses: acme/setup@v2}]}\n";
    let run = run_of(text, &world(&[]));
    let JobDecision::Become { specs, .. } = decided(&run, "b") else { panic!() };
    let spec: JobSpec = serde_json::from_slice(&specs[0].0).unwrap();
    assert_eq!(program(&spec.steps[0]).source.as_ref().unwrap().commit, COMMIT);
}

#[test]
fn javascript_replaces_built_in_actions_on_request_also_in_jobs_that_are_decided_later() {
    let steps = "[{uses: actions/checkout@v4}, {uses: actions/cache/save@v4}, {uses: actions/upload-artifact@v4}, {uses: actions/upload-artifact/merge@v4}]";
    let text = format!(
        "on: push\njobs:\n  a: {{runs-on: x, steps: {steps}}}\n  b: {{needs: a, if: needs.a.result == 'success', runs-on: x, steps: {steps}}}\n"
    );
    let files = [
        "actions/cache/save/action.yml",
        "actions/upload-artifact/action.yml",
        "actions/upload-artifact/merge/action.yml",
    ];
    for prefers_javascript in [false, true] {
        let others = files.map(|name| (name, "runs: {using: node20, main: index.js}")).into();
        let run = run_of(&text, &World { own: Tree::of(&[]), others, prefers_javascript });
        let JobDecision::Become { specs, .. } = decided(&run, "b") else { panic!() };
        for spec in [job_spec(&run, &run.jobs[0]), serde_json::from_slice(&specs[0].0).unwrap()] {
            let programs: Vec<_> =
                spec.steps.iter().map(|step| matches!(step.action, Action::Program(_))).collect();
            assert_eq!(programs, [false, prefers_javascript, prefers_javascript, true]);
        }
    }
}

fn node_action(name: &str, conditions: [&str; 2]) -> StepSpec {
    let source = ActionSource {
        repository: format!("acme/{name}"),
        git_ref: "v1".to_owned(),
        clone_url: String::new(),
        commit: COMMIT.to_owned(),
    };
    let hook = |stage: &str, condition: &str| ActionHook {
        program: format!("{stage}-{name}.js"),
        condition: condition.to_owned(),
    };
    let program = Program {
        source: Some(source),
        path: String::new(),
        inputs: vec![("my name".to_owned(), "${{ github.ref }}".to_owned())],
        runtime: Runtime::Node { version: 24 },
        pre: hook("pre", conditions[0]),
        main: format!("{name}.js"),
        post: hook("post", conditions[1]),
    };
    StepSpec { action: Action::Program(Box::new(program)), ..StepSpec::default() }
}

fn script(script: &str, condition: &str) -> StepSpec {
    let script = script.to_owned();
    let shell = "sh".to_owned();
    let working_directory = String::new();
    let action = Action::Run { script, shell, working_directory };
    StepSpec { action, condition: condition.to_owned(), ..StepSpec::default() }
}

/// What a course ran: the file of an action or the script, with the result that `went` gives for it.
fn ran(steps: Vec<StepSpec>, went: impl Fn(&str, &StepWork) -> OrderResult) -> (Vec<String>, JobResult) {
    let github = Value::object([("ref", Value::text("refs/heads/main"))]);
    let mut course = StepSequencer::new(SequencerInput {
        system: Default::default(),
        spec: Arc::new(JobSpec { expressions: true, steps, ..JobSpec::default() }),
        path: "ci.yml".to_owned(),
        workspace: "/w".to_owned(),
        actions: "/a".to_owned(),
        node: "/r/node".to_owned(),
        contexts: vec![("github".to_owned(), github)],
        fixed_env: Vec::new(),
        secrets: [].into(),
    });
    let mut seen = Vec::new();
    loop {
        let order = match course.next(&NoEnvironment) {
            NextAction::Order(order) => order,
            NextAction::Done(end) => return (seen, end),
            other => panic!("{other:?}"),
        };
        let name = match &order.what {
            StepWork::Run { argv, script, .. } if script.is_empty() => {
                argv[1].rsplit('/').next().unwrap().to_owned()
            }
            StepWork::Run { script, .. } => script.clone(),
            other => panic!("{other:?}"),
        };
        let over = went(&name, &order.what);
        seen.push(name);
        course.order_started(order.number);
        course.complete_order(order.number, over);
    }
}

fn went(outcome: Outcome) -> OrderResult {
    let exit_code = Some(i32::from(outcome != Outcome::Succeeded));
    OrderResult {
        exit_code,
        signal: None,
        outcome,
        written: EnvironmentFiles::default(),
        answer: BuiltInResult::default(),
    }
}

fn variable<'a>(what: &'a StepWork, name: &str) -> Option<&'a str> {
    let StepWork::Run { env, .. } = what else { return None };
    env.iter().rev().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
}

#[test]
fn parts_of_actions_run_around_all_steps_and_share_their_state() {
    let steps =
        vec![node_action("a", ["", ""]), script("between", ""), node_action("b", ["false", "success()"])];
    let (seen, end) = ran(steps, |name, what| {
        if name.ends_with(".js") {
            let StepWork::Run { argv, .. } = what else { panic!() };
            assert_eq!(argv[0], "/r/node24/bin/node");
            assert_eq!(variable(what, "INPUT_MY_NAME"), Some("refs/heads/main"));
            assert_eq!(variable(what, "GITHUB_ACTION_REF"), Some("v1"));
        }
        let state = match name {
            "pre-a.js" => "seen=pre\n",
            "a.js" => {
                assert_eq!(variable(what, "STATE_seen"), Some("pre"));
                "seen=main\n"
            }
            "post-a.js" => {
                assert_eq!(variable(what, "STATE_seen"), Some("main"));
                ""
            }
            _ => {
                assert_eq!(variable(what, "STATE_seen"), None, "{name}");
                ""
            }
        };
        OrderResult {
            written: EnvironmentFiles { state: state.into(), ..EnvironmentFiles::default() },
            ..went(Outcome::Succeeded)
        }
    });
    assert_eq!(seen, ["pre-a.js", "a.js", "between", "b.js", "post-b.js", "post-a.js"]);
    assert_eq!(end.outcome, Outcome::Succeeded);
}

#[test]
fn failed_part_fails_the_job_and_the_others_follow_their_conditions() {
    let fails = |bad: &'static str| {
        move |name: &str, _: &StepWork| went(if name == bad { Outcome::Failed } else { Outcome::Succeeded })
    };
    let steps = || vec![node_action("a", ["", ""]), script("then", ""), script("anyway", "always()")];
    let (seen, end) = ran(steps(), fails("pre-a.js"));
    assert_eq!(seen, ["pre-a.js", "anyway", "post-a.js"]);
    assert_eq!(end.reason, "the pre-job part of step 1 failed: step 1 exited with 1");
    let (seen, end) = ran(steps(), fails("a.js"));
    assert_eq!(seen, ["pre-a.js", "a.js", "anyway", "post-a.js"]);
    assert_eq!((end.outcome, end.reason.as_str()), (Outcome::Failed, "step 1 exited with 1"));
    let (_, end) = ran(steps(), fails("post-a.js"));
    assert_eq!(end.outcome, Outcome::Failed);
    let only = vec![script("bad", ""), node_action("b", ["", "success()"]), node_action("c", ["false", ""])];
    let (seen, _) = ran(only, fails("bad"));
    assert_eq!(
        seen,
        ["pre-b.js", "bad"],
        "an action that did not run has nothing to clean up but its own pre part"
    );
}

#[test]
fn container_of_an_action_gets_its_arguments_and_variables() {
    let mut spec = steps_of("[{uses: acme/tools/scan@main, with: {level: a b}}]", &world(&[]));
    spec.expressions = true;
    let mut course = StepSequencer::new(SequencerInput {
        system: Default::default(),
        spec: Arc::new(spec),
        path: "ci.yml".to_owned(),
        workspace: "/w".to_owned(),
        actions: "/a".to_owned(),
        node: "/r/node".to_owned(),
        contexts: Vec::new(),
        fixed_env: Vec::new(),
        secrets: [].into(),
    });
    let NextAction::Order(order) = course.next(&NoEnvironment) else { panic!() };
    let StepWork::Docker { image, args, env, with, .. } = order.what else { panic!() };
    assert_eq!(image, Image::Name("acme/scan:1".to_owned()));
    assert_eq!(args, Args::List(vec!["--level".to_owned(), "a b".to_owned()]));
    assert!(env.contains(&("MODE".to_owned(), "ci".to_owned())) && with["level"] == "a b");
}

#[test]
fn workflow_that_is_called_later_keeps_the_actions_of_its_jobs() {
    let called = "on: workflow_call\njobs: {x: {runs-on: x, steps: [{uses: acme/mix@v1}]}}\n";
    let own = [
        ("w/called.yml", called),
        ("mine/action.yml", "runs: {using: composite, steps: [{run: m, shell: sh}]}\n"),
    ];
    let text = "on: push\njobs:\n  a: {runs-on: x, steps: [{run: x}]}\n  b: {needs: a, if: needs.a.result == 'success', uses: ./w/called.yml}\n";
    let run = run_of(text, &world(&own));
    assert_eq!(run.actions.len(), 2, "{:?}", run.actions);
    let JobDecision::Become { jobs, specs } = decided(&run, "b") else { panic!() };
    let spec: JobSpec = serde_json::from_slice(&specs[usize::from(jobs[1].spec)].0).unwrap();
    let Action::Composite { steps, .. } = &spec.steps[0].action else { panic!("{spec:?}") };
    assert_eq!(steps.len(), 3);
}

#[test]
fn later_part_sees_how_the_job_went_and_may_fail_if_its_step_may() {
    let mut action = node_action("a", ["", ""]);
    action.env = vec![("MODE".to_owned(), "fast".to_owned())];
    action.continue_on_error = "true".to_owned();
    let Action::Program(program) = &mut action.action else { panic!() };
    program.inputs = vec![
        ("status".to_owned(), "${{ job.status }}".to_owned()),
        ("mode".to_owned(), "${{ env.MODE }}".to_owned()),
    ];
    let (seen, end) = ran(vec![action.clone(), script("bad", "")], |name, what| {
        let status = if name == "post-a.js" { "failure" } else { "success" };
        if name != "bad" {
            assert_eq!(variable(what, "INPUT_STATUS"), Some(status), "{name}");
            assert_eq!(variable(what, "INPUT_MODE"), Some("fast"), "{name}");
        }
        went(if name == "bad" { Outcome::Failed } else { Outcome::Succeeded })
    });
    assert_eq!((seen.len(), end.outcome), (4, Outcome::Failed));
    let (_, end) = ran(vec![action], |name, _| {
        went(if name == "post-a.js" { Outcome::Failed } else { Outcome::Succeeded })
    });
    assert_eq!(end.outcome, Outcome::Succeeded);
}

#[test]
fn conditions_of_an_action_cannot_ask_for_secrets() {
    let mut bad = world(&[]);
    let text = "runs: {using: node20, main: a.js, post: b.js, post-if: \"contains(secrets.KEY, 'a')\"}\n";
    bad.others.insert("acme/spy/action.yml", text);
    let run = run_of("on: push\njobs: {a: {runs-on: x, steps: [{uses: acme/spy@v1}]}}\n", &bad);
    assert!(run.error.as_deref().is_some_and(|error| error.contains("secrets")), "{:?}", run.error);
}

#[test]
fn number_of_refs_that_are_looked_up_is_limited() {
    struct Refusing(std::cell::Cell<usize>);
    impl Files for Refusing {
        fn file(&self, _: &str) -> Option<Vec<u8>> {
            None
        }

        fn pin(&self, _: &Remote) -> PinResult {
            self.0.set(self.0.get() + 1);
            PinResult::Refused("it has no such ref".to_owned())
        }
    }
    let job = |job| {
        let steps: String = (0..200).map(|step| format!("{{uses: a/b@v{job}.{step}}},")).collect();
        format!("j{job}: {{runs-on: x, steps: [{steps}]}},")
    };
    let jobs: String = (0..8).map(job).collect();
    let files = Refusing(0.into());
    assert!(run_of(&format!("on: push\njobs: {{{jobs}}}\n"), &files).error.is_some());
    assert_eq!(files.0.get(), 512);
}

#[test]
fn what_github_accepts_or_ignores_is_accepted() {
    let action = "inputs: {level: {}}\noutputs: {a: {description: none}}\nruns: {using: composite, steps: [{run: x, shell: sh}]}";
    let text = r#"
on: {push: , create: {tags: [v*]}, pull_request: {tags-ignore: [v*]}}
jobs:
  a:
    runs-on: x
    strategy:
      max-parallel: 0
      matrix:
        colour: [red, "${{ fromJSON('[1, 2]') }}", [as, one]]
        include: ["${{ fromJSON('[{\"colour\": 3}, {\"colour\": 4}]') }}"]
    steps:
      - {uses: ./a, with: {levl: 1}}
      - run: "\n echo '${{ matrix.colour }}' {x}\nsecond ${{ 1 }}"
"#;
    let run = run_of(text, &world(&[("a/action.yml", action)]));
    assert_eq!((&run.error, run.jobs.len()), (&None, 1 + 6));
    assert_eq!(job_spec(&run, &run.jobs[1]).steps[1].name, "Run echo '${{ matrix.colour }}' {x}");
    let warnings = workflow::warnings(text.as_bytes(), &world(&[("a/action.yml", action)]));
    let warnings = Vec::from_iter(warnings.iter().map(|one| one.message.as_str()));
    let ignored =
        ["tags", "tags-ignore"].map(|name| format!("this event has no filter `{name}`, so it is ignored"));
    assert_eq!(
        warnings,
        [&ignored[0], &ignored[1], "the action has no input \"levl\". Did you mean \"level\"?"]
    );
}

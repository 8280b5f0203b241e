//! Valid and invalid workflow files as people write them (rows 16, 17, 19, 20 and 22 of `docs/internals/bad-input.md`).

use domain::{Action, BuiltinAction, Condition, EventKind, NewJob, NewRun, Resources, Retry};

use crate::support::{Ids, Tree, event, expand, job_spec, lint, run_of};

const GOOD: &str = r#"name: CI
on:
  push:
    branches: [main, 'releases/**', '!releases/old']
  workflow_dispatch:
env: { A: 1, B: from-workflow }
defaults:
  run: { shell: bash }
jobs:
  build:
    runs-on: ubuntu-latest
    container: debian:12
    env: { B: from-job }
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v4
        with: { fetch-depth: 0 }
      - name: Make
        run: |
          make
          make check
        working-directory: src
        env: { C: x }
      - run: echo done
        if: ${{ always() }}
        shell: sh
        continue-on-error: true
  test:
    needs: build
    runs-on: [linux, big]
    if: failure()
    steps:
      - run: "true"
"#;

#[test]
fn a_workflow_is_read_as_written() {
    let run = run_of(GOOD, &event(EventKind::Push, "refs/heads/main"), &Tree::default());
    assert_eq!((run.name.as_str(), run.error.as_deref()), ("CI", None));
    let [build, test] = run.jobs.as_slice() else { panic!("{:?}", run.jobs) };
    let spec = job_spec(&run, build);
    assert_eq!(build.labels.iter().collect::<Vec<_>>(), ["ubuntu-latest"]);
    assert_eq!((spec.container.image.as_str(), spec.timeout_seconds), ("debian:12", 600));
    let env: Vec<_> = spec.env.iter().map(|(k, v)| (k.as_str(), v.as_str())).collect();
    // Of duplicate names, the last value counts.
    assert_eq!(env, [("A", "1"), ("B", "from-workflow"), ("B", "from-job")]);
    let with = vec![("fetch-depth".to_owned(), "0".to_owned())];
    assert_eq!(
        spec.steps[0].action,
        Action::Native { what: BuiltinAction::Checkout, with, version: 0.into() }
    );
    let make = Action::Run {
        script: "make\nmake check\n".to_owned(),
        shell: "bash".to_owned(),
        working_directory: "src".to_owned(),
    };
    assert_eq!((spec.steps[1].name.as_str(), &spec.steps[1].action), ("Make", &make));
    let last = &spec.steps[2];
    assert_eq!(
        (last.condition.as_str(), last.continue_on_error.as_str(), last.name.as_str()),
        ("always()", "true", "Run echo done")
    );
    assert_eq!((test.needs.as_slice(), test.condition), ([0].as_slice(), Condition::Failure));
}

#[test]
fn an_event_makes_runs_of_the_workflows_that_want_it() {
    let files = [
        (".troupe/workflows/ci.yml".to_owned(), GOOD.as_bytes().to_vec()),
        (
            ".troupe/workflows/hand.yml".to_owned(),
            GOOD.replace("push:", "workflow_dispatch:")
                .replace("    branches: [main, 'releases/**', '!releases/old']\n  workflow_dispatch:\n", "")
                .into_bytes(),
        ),
        (".troupe/workflows/bad.yml".to_owned(), b"on: push\njobs: 1\n".to_vec()),
    ];
    let runs = |kind, git_ref: &str, only: &str| -> Vec<(String, usize, Option<String>)> {
        let runs = expand(&files, &event(kind, git_ref), only, &mut Ids::default());
        runs.into_iter().map(|run| (run.name, run.jobs.len(), run.error)).collect()
    };
    let bad = (
        ".troupe/workflows/bad.yml".to_owned(),
        0,
        Some(".troupe/workflows/bad.yml:2:7: Unexpected value '1', expected a map".to_owned()),
    );
    let good = ("CI".to_owned(), 2, None);
    assert_eq!(runs(EventKind::Push, "refs/heads/main", ""), [good.clone(), bad.clone()]);
    assert_eq!(runs(EventKind::Push, "refs/heads/releases/1/2", ""), [good.clone(), bad.clone()]);
    assert_eq!(runs(EventKind::Push, "refs/heads/releases/old", ""), std::slice::from_ref(&bad));
    assert_eq!(runs(EventKind::Push, "refs/tags/v1", ""), [bad]);
    assert_eq!(
        runs(EventKind::WorkflowDispatch, "refs/heads/x", ".troupe/workflows/hand.yml"),
        std::slice::from_ref(&good)
    );
    assert_eq!(runs(EventKind::WorkflowDispatch, "refs/heads/x", "hand.yml"), [good], "the name is enough");
}

#[test]
fn impossible_dispatch_is_a_failed_run() {
    let files =
        [(".troupe/workflows/ci.yml".to_owned(), GOOD.replace("  workflow_dispatch:\n", "").into_bytes())];
    let dispatch = event(EventKind::WorkflowDispatch, "refs/heads/main");
    let failed = |files: &[(String, Vec<u8>)], only: &str| {
        let runs = expand(files, &dispatch, only, &mut Ids::default());
        assert_eq!((runs.len(), runs[0].jobs.len()), (1, 0), "{only}");
        runs[0].error.clone().unwrap()
    };
    for (only, expected) in [
        (
            "ci.yml",
            ".troupe/workflows/ci.yml: not run, because \"on\" has no workflow_dispatch; it has: push",
        ),
        ("i.yml", "there is no workflow i.yml at this commit. Available: .troupe/workflows/ci.yml"),
    ] {
        assert_eq!(failed(&files, only), expected);
    }
    assert!(failed(&[], "ci.yml").ends_with("Available: none"));
}

/// A workflow with one job whose only step has these lines.
fn with_step(lines: &str) -> String {
    format!(
        "on: push\njobs:\n  a:\n    runs-on: x\n    steps:\n      - {}\n",
        lines.replace('\n', "\n        ")
    )
}

#[test]
fn invalid_workflow_is_refused_with_the_place_of_the_error() {
    let cases = [
        (
            "on: push\njobs:\n  a:\n    runs-on: x\n    stepps: []\n    steps: [{run: x}]\n",
            "5:5: Unexpected value 'stepps'. Did you mean \"steps\"? Allowed: ",
        ),
        ("jobs: {a: {runs-on: x, steps: [{run: x}]}}\n", "1:1: Required property is missing: on"),
        ("on: push\njobs: {a: {steps: [{run: x}]}}\n", "2:11: Required property is missing: runs-on"),
        (
            "on: push\njobs:\n  a: {runs-on: x, needs: b, steps: [{run: x}]}\n  b: {runs-on: x, needs: a, steps: [{run: x}]}\n",
            "3:3: The workflow must contain at least one job with no dependencies. Here the needs of job \"a\" lead to a cycle",
        ),
        (
            "on: push\njobs:\n  a: {runs-on: x, needs: [zz], steps: [{run: x}]}\n",
            "3:27: Job 'a' depends on unknown job 'zz'. Jobs of this workflow: a",
        ),
        ("on: push\non: push\njobs: {}\n", "2:1: 'on' is already defined"),
        ("on: !x push\njobs: {}\n", "unknown tag \"!x\""),
        ("on: push\njobs: [\n", "not valid YAML"),
        ("", "the file is empty"),
    ];
    for (text, wanted) in cases {
        let found = lint(text.as_bytes()).err().unwrap_or_default();
        let shown: Vec<_> = found.iter().map(ToString::to_string).collect();
        assert!(shown.iter().any(|one| one.contains(wanted)), "{text}\nfound {shown:#?}\nwanted {wanted}");
    }
    for (step, wanted) in [
        ("uses: docker://-x", "6:15: invalid image name \"-x\""),
        ("run: echo ${{ githib.sha }}", "6:14: "),
        ("run: x\nif: github.ref = 'x'", "7:13: "),
        ("run: x\nid: ../x", "7:13: The identifier '../x' is invalid."),
        ("uses: ../x", "6:15: "),
        (
            "name: only",
            "6:9: There's not enough info to determine what you meant. Add one of these properties: run,",
        ),
    ] {
        let text = with_step(step);
        let found = lint(text.as_bytes()).err().unwrap_or_default();
        let shown: Vec<_> = found.iter().map(ToString::to_string).collect();
        assert!(shown.iter().any(|one| one.contains(wanted)), "{text}\nfound {shown:#?}\nwanted {wanted}");
    }
    let long = lint(with_step(&format!("run: x\nid: {}", "x".repeat(4096))).as_bytes());
    assert!(long.is_err());
    let nul = lint(with_step("run: x\nid: \"a\\0b\"").as_bytes());
    assert!(nul.is_err());
}

#[test]
fn probable_mistakes_are_warnings() {
    let job =
        |lines: &str| with_step("run: x").replace("runs-on: x\n", &format!("runs-on: x\n    {lines}\n"));
    let always = "this condition is always true: there is";
    for (text, wanted) in [
        (job("if: ${{ github.ref }} == 'refs/heads/never'"), format!("5:9: {always}")),
        (job("if: |\n      ${{ github.ref == 'x' }}"), format!("5:9: {always}")),
        (job("if: ' ${{ github.ref }}'"), format!("5:9: {always} a line break or a space")),
        (with_step("run: x\nif: a ${{ github.ref }}"), format!("7:13: {always}")),
        (job("timeout-minutes: 14400"), "5:22: timeout-minutes is 14400; the limit is 10080, so".to_owned()),
        (
            with_step("run: x").replace("push", "[push, image_version]"),
            "1:12: the event \"image_version\" does not start runs: no forge sends it".to_owned(),
        ),
    ] {
        assert!(lint(text.as_bytes()).is_ok(), "{text}");
        let found = workflow::warnings(text.as_bytes(), &workflow::NoFiles);
        let shown: Vec<_> = found.iter().map(ToString::to_string).collect();
        assert!(
            shown.len() == 1 && shown[0].starts_with(&wanted),
            "{text}\nfound {shown:#?}\nwanted {wanted}"
        );
    }
    let fine = job("if: ${{ github.ref == 'x' }}")
        .replace("run: x", "run: x\n        if: ${{ format('{0}{1}', 1, 2) }}");
    assert_eq!(workflow::warnings(fine.as_bytes(), &workflow::NoFiles), []);
}

#[test]
fn one_mistake_is_one_error() {
    let said = |text: &str| -> Vec<String> {
        lint(text.as_bytes()).err().unwrap_or_default().iter().map(ToString::to_string).collect()
    };
    let keys = said(
        "on: push\njobs:\n  a:\n    runs-on: x\n    steps:\n      - runs: x\n  b: {runs-on: x, needs: aa, steps: [{run: x}]}\n",
    );
    assert_eq!(keys.len(), 2, "{keys:#?}");
    assert!(keys[0].starts_with("6:9: Unexpected value 'runs'. Did you mean \"run\"?"), "{keys:#?}");
    assert_eq!(keys[1], "7:26: Job 'b' depends on unknown job 'aa'. Jobs of this workflow: a, b");

    // The misspelled key comes after another one.
    let named = said(&with_step("name: x\nruns: make"));
    assert!(named.len() == 1 && named[0].starts_with("7:9: Unexpected value 'runs'"), "{named:#?}");
}

#[test]
fn local_paths_begin_with_dot_or_dollar() {
    let action = "runs: {using: composite, steps: [{run: greet, shell: sh}]}";
    let called = "on: workflow_call\njobs: {c: {runs-on: x, steps: [{run: x}]}}";
    let tree = Tree::of(&[("a/action.yml", action), (".github/workflows/b.yml", called)]);
    let text = |path: &str| {
        let jobs = format!(
            "a: {{runs-on: x, steps: [{{uses: {path}a}}]}}, b: {{uses: {path}.github/workflows/b.yml}}"
        );
        format!("on: push\njobs: {{{jobs}}}\n")
    };
    let runs =
        ["./", "$/"].map(|path| run_of(&text(path), &event(EventKind::Push, "refs/heads/main"), &tree));
    let keys = runs.each_ref().map(|run| run.jobs.iter().map(|job| job.key.clone()).collect::<Vec<_>>());
    assert_eq!((&runs[1].error, keys[1].len()), (&None, 3));
    assert_eq!(keys[0], keys[1]);
}

#[test]
fn an_empty_filter_lets_nothing_in() {
    let text = with_step("run: x").replace("on: push", "on: {push: {branches: []}}");
    let files = [("ci.yml".to_owned(), text.into_bytes())];
    assert_eq!(expand(&files, &event(EventKind::Push, "refs/heads/main"), "", &mut Ids::default()), []);
}

#[test]
fn all_errors_are_reported_at_once() {
    let text = "on: nope\njobs:\n  a:\n    steps:\n      - uses: docker://-x\n";
    let lines: Vec<_> = lint(text.as_bytes()).err().unwrap_or_default().iter().map(|d| d.line).collect();
    assert_eq!(lines, [1, 4, 5]);
}

#[test]
fn yaml_bombs_are_refused_cheaply() {
    let nested = |levels: usize| format!("on: {}{}", "[".repeat(levels), "]".repeat(levels));
    let wide = format!("on: [{}]", "a,".repeat(100_000));
    let large = " ".repeat(2 * 1024 * 1024);
    let many = with_step("run: x").replace("      - run: x\n", &"      - run: x\n".repeat(5000));
    let aliases: String = (0..40).fold("a0: &a0 [x, x]\n".to_owned(), |text, i| {
        format!("{text}a{}: &a{} [*a{i}, *a{i}]\n", i + 1, i + 1)
    });
    let circle = "on: &a [push, *a]\n".to_owned();
    for (text, wanted) in [
        (nested(60), "nested deeper than 50 levels"),
        (nested(10_000), "recursion limit"),
        (wide, "more than 20000 values"),
        (large, "the limit is 1048576"),
        (many, "5000 steps, the limit is"),
        (aliases, "more than 20000 values"),
        (circle, "the alias refers to a value that contains it"),
    ] {
        let found = lint(text.as_bytes()).err().unwrap_or_default();
        assert!(found.iter().any(|one| one.message.contains(wanted)), "{wanted}: {found:?}");
    }
    assert!(lint(b"on: \xff\n").is_err());
}

#[test]
fn errors_about_a_bad_file_stay_short() {
    let job = "runs-on: x, steps: [{run: x}]";
    let key = "k".repeat(90);
    let jobs: String = (0..250).map(|i| format!("  {key}{i}: {{{job}}}\n")).collect();
    let unknown_needs = format!("on: push\njobs:\n{jobs}  a: {{{job}, needs: [{}]}}\n", "z,".repeat(15_000));
    let unknown_keys: String = (0..9_000).map(|i| format!("key{i}: x\n")).collect();
    let long_key = format!("? {}\n: x\n", "k".repeat(900_000));
    let on = |patterns: String| format!("on: {{push: {{branches: [{patterns}]}}}}\njobs: {{a: {{{job}}}}}\n");
    for (text, wanted) in [
        (unknown_needs, "Job 'a' depends on unknown job 'z'. Jobs of this workflow: kkk"),
        (unknown_keys.clone(), "Unexpected value 'key98'"),
        (unknown_keys, "8903 more errors are not shown"),
        (long_key, "Unexpected value 'kkk"),
        (on("a,".repeat(101)), "101 patterns in on.push.branches, the limit is 100"),
        (on("a".repeat(256)), "a pattern of 256 bytes in on.push.branches, the limit is 255"),
    ] {
        let found = lint(text.as_bytes()).err().unwrap_or_default();
        assert!(found.iter().any(|one| one.message.contains(wanted)), "{wanted}: {found:?}");
        assert!(found.len() <= 100, "{} complaints", found.len());
        assert!(found.iter().all(|one| one.message.chars().count() <= 500), "{wanted}");
    }
}

#[test]
fn a_run_that_is_too_large_fails_with_the_reason() {
    let jobs = |job: &dyn Fn(usize) -> String| {
        (0..8).map(|n| format!("  j{n}: {{{}}}\n", job(n))).collect::<String>()
    };
    let long = "x".repeat(300_000);
    let scripts = jobs(&|n| format!("runs-on: x, steps: [{{run: '{n}'}}]"));
    let labels = jobs(&|_| "runs-on: '${{ github.ref }}', steps: [{run: x}]".to_owned());
    for (text, git_ref) in [
        (format!("on: push\nenv: {{A: {long}}}\njobs:\n{scripts}"), "refs/heads/main".to_owned()),
        (format!("on: push\njobs:\n{labels}"), format!("refs/heads/{long}")),
    ] {
        let files = [("ci.yml".to_owned(), text.into_bytes())];
        let runs = expand(&files, &event(EventKind::Push, &git_ref), "", &mut Ids::default());
        let [run] = runs.as_slice() else { panic!("{} runs", runs.len()) };
        assert_eq!((run.name.as_str(), run.jobs.len()), ("ci.yml", 0));
        let error = run.error.as_deref().unwrap_or_default();
        assert!(
            error.starts_with("ci.yml: the run takes 2") && error.ends_with("the limit is 2097152"),
            "{error}"
        );
    }
}

/// A workflow whose only job has these lines as `x-troupe`, starting in line 5, column 7.
fn with_extension(lines: &str) -> String {
    let lines = lines.replace('\n', "\n      ");
    format!("on: push\njobs:\n  a:\n    x-troupe:\n      {lines}\n    runs-on: x\n    steps: [{{run: x}}]\n")
}

fn made_of(text: &str) -> NewRun {
    let run = run_of(text, &event(EventKind::Push, "refs/heads/main"), &Tree::default());
    assert_eq!(run.error.as_deref(), None, "{text}");
    run
}

fn job_of(text: &str) -> NewJob {
    made_of(text).jobs.remove(0)
}

#[test]
fn x_troupe_settings_reach_the_job() {
    let artifacts = |text: &str| {
        let run = made_of(text);
        job_spec(&run, &run.jobs[0]).artifacts
    };
    let plain = job_of(&with_step("run: x"));
    assert_eq!(plain.resources, Resources { cpu_millis: 1000, memory_mib: 1024 });
    assert_eq!((plain.priority, plain.retry, plain.spread), (0, Retry::only_on_loss(3), false));
    assert!(artifacts(&with_step("run: x")).is_empty());

    let full = "artifacts: [dist/**, './target/*.{deb,rpm}', log]\npriority: -7\nresources: {cpus: 0.25, memory: 2Gi}\nretry: {attempts: 2, backoff: 5m, on: [timed_out]}\nspread: true";
    let job = job_of(&with_extension(full));
    assert_eq!(job.resources, Resources { cpu_millis: 250, memory_mib: 2048 });
    let retry = Retry {
        backoff_seconds: 300,
        timed_out: true,
        lost: false,
        is_explicit: true.into(),
        ..Retry::only_on_loss(2)
    };
    assert_eq!((job.priority, job.retry, job.spread), (-7, retry, true));
    assert_eq!(artifacts(&with_extension(full)), ["dist/**", "./target/*.{deb,rpm}", "log"]);

    // Missing keys have their defaults, and a single pattern needs no list.
    let short = with_extension("artifacts: out/\nresources: {memory: 512}");
    let job = job_of(&short);
    assert_eq!(job.resources, Resources { cpu_millis: 1000, memory_mib: 512 });
    assert_eq!((job.priority, job.retry), (0, Retry::only_on_loss(3)));
    assert_eq!(artifacts(&short), ["out/"]);

    for (lines, cpu_millis, memory_mib) in
        [("{cpus: 0.1, memory: 16}", 100, 16), ("{cpus: 256, memory: 4096Gi}", 256_000, 4_194_304)]
    {
        let job = job_of(&with_extension(&format!("resources: {lines}")));
        assert_eq!(job.resources, Resources { cpu_millis, memory_mib });
    }
    for priority in [-100, 100] {
        assert_eq!(job_of(&with_extension(&format!("priority: {priority}"))).priority, priority);
    }
    let most = domain::limits::MAX_ATTEMPTS;
    let retry = job_of(&with_extension(&format!("retry: {{attempts: {most}}}"))).retry;
    assert_eq!(
        retry,
        Retry { failed: true, timed_out: true, is_explicit: true.into(), ..Retry::only_on_loss(most) }
    );
}

#[test]
fn invalid_x_troupe_settings_are_refused_with_their_place() {
    let too_many = format!("artifacts: [{}]", "a, ".repeat(65));
    let too_long = format!("artifacts: {}", "x".repeat(1025));
    for (lines, wanted) in [
        (
            "attempts: 2",
            "5:7: \"attempts\" is not supported in x-troupe. Allowed: artifacts, priority, resources, retry, spread",
        ),
        ("retry: 2", "5:14: x-troupe.retry is a single value, expected a map"),
        (
            "retry: {times: 2}",
            "5:15: \"times\" is not supported in x-troupe.retry. Allowed: attempts, backoff, on",
        ),
        (
            "retry: {backoff: 61m}",
            "5:24: x-troupe.retry.backoff is \"61m\", expected a number of seconds or a duration such as 30s",
        ),
        (
            "retry: {on: [failed, cancelled]}",
            "5:28: x-troupe.retry.on has \"cancelled\". Allowed: failed, timed_out, lost",
        ),
        ("spread: 2", "5:15: x-troupe.spread is \"2\", expected true or false"),
        ("prioritty: 2", "5:7: \"prioritty\" is not supported in x-troupe. Did you mean \"priority\"?"),
        ("[a]", "5:7: x-troupe is a list, expected a map"),
        ("priority: 101", "5:17: x-troupe.priority is \"101\", expected a whole number from -100 to 100"),
        ("priority: -101", "5:17: x-troupe.priority is"),
        ("priority: 300", "5:17: x-troupe.priority is"),
        ("priority: high", "5:17: x-troupe.priority is"),
        ("priority:", "x-troupe.priority is empty, expected a single value"),
        (
            "retry: {attempts: 0}",
            "5:25: x-troupe.retry.attempts is \"0\", expected a whole number from 1 to 5",
        ),
        ("retry: {attempts: 6}", "5:25: x-troupe.retry.attempts is"),
        ("retry: {attempts: 2.0}", "5:25: x-troupe.retry.attempts is"),
        ("retry: {attempts: '${{ 2 }}'}", "5:25: expressions are not supported in x-troupe.retry.attempts"),
        ("resources: 2", "5:18: x-troupe.resources is a single value, expected a map"),
        (
            "resources: {cpu: 2}",
            "5:19: \"cpu\" is not supported in x-troupe.resources. Did you mean \"cpus\"?",
        ),
        (
            "resources:\n  cpus: 0.05",
            "6:15: x-troupe.resources.cpus is \"0.05\", expected a number from 0.1 to 256",
        ),
        ("resources: {cpus: 256.001}", "5:25: x-troupe.resources.cpus is"),
        ("resources: {cpus: all}", "5:25: x-troupe.resources.cpus is"),
        ("resources: {cpus: [1]}", "5:25: x-troupe.resources.cpus is a list, expected a single value"),
        (
            "resources: {memory: 15}",
            "5:27: x-troupe.resources.memory is \"15\", expected a whole number of MiB",
        ),
        ("resources: {memory: 4097Gi}", "5:27: x-troupe.resources.memory is"),
        ("resources: {memory: 2GHz}", "5:27: x-troupe.resources.memory is"),
        ("artifacts: {path: x}", "5:18: x-troupe.artifacts is a map, expected a single value"),
        (
            "artifacts:\n  - good\n  - /etc/passwd",
            "7:11: x-troupe.artifacts has \"/etc/passwd\": expected a path or glob relative",
        ),
        (
            "artifacts: a/../../b",
            "5:18: x-troupe.artifacts has \"a/../../b\": path segments must not be empty",
        ),
        ("artifacts: ..", "5:18: x-troupe.artifacts has"),
        (
            "artifacts: '%2e%2E/x'",
            "5:18: x-troupe.artifacts has \"%2e%2E/x\": path segments must not be empty",
        ),
        ("artifacts: a/..%2Fx", "5:18: x-troupe.artifacts has"),
        ("artifacts: ''", "5:18: x-troupe.artifacts has"),
        ("artifacts: .", "5:18: x-troupe.artifacts has"),
        ("artifacts: a//b", "5:18: x-troupe.artifacts has"),
        ("artifacts: '!dist/x'", "5:18: x-troupe.artifacts has \"!dist/x\": exclude patterns (!)"),
        ("artifacts: 'a[b'", "5:18: x-troupe.artifacts has \"a[b\": invalid glob"),
        ("artifacts: \"a\\nb\"", "5:18: x-troupe.artifacts has \"a\\nb\": control characters"),
        ("artifacts: \"a\\0b\"", "5:18: x-troupe.artifacts contains a NUL character"),
        (&too_many, "5:18: 65 patterns in x-troupe.artifacts, the limit is 64"),
        (&too_long, "at most 1024 bytes are allowed"),
    ] {
        let text = with_extension(lines);
        let found = lint(text.as_bytes()).err().unwrap_or_default();
        let shown: Vec<_> = found.iter().map(ToString::to_string).collect();
        assert!(shown.iter().any(|one| one.contains(wanted)), "{text}\nfound {shown:#?}\nwanted {wanted}");
    }
    // A workflow's `x-troupe` takes only `network`, and a step has none.
    for (text, wanted) in [
        ("x-troupe: {priority: 1}\non: push\njobs: {}\n".to_owned(), "x-troupe. Allowed: network"),
        (with_step("run: x\nx-troupe: {}"), "Unexpected value 'x-troupe'"),
    ] {
        let found = lint(text.as_bytes()).err().unwrap_or_default();
        assert!(found.iter().any(|one| one.message.contains(wanted)), "{found:?}");
    }
}

#[test]
fn unknown_timezone_is_refused() {
    let text = |zone: &str| {
        format!(
            "on:\n  schedule:\n    - cron: 0 9 * * *\n      timezone: {zone}\njobs: {{a: {{runs-on: x, steps: [{{run: x}}]}}}}\n"
        )
    };
    let refused = lint(text("Europe/Berln").as_bytes()).expect_err("no such zone");
    let said: Vec<_> = refused.iter().map(ToString::to_string).collect();
    assert_eq!(
        said,
        [
            "4:17: unknown timezone \"Europe/Berln\", expected an IANA name such as Europe/Berlin. Did you mean \"Europe/Berlin\"?"
        ]
    );
    let files = [("n.yml".to_owned(), text("Europe/Berlin").into_bytes())];
    let found = workflow::triggers(&files, "refs/heads/main");
    let schedules: Vec<_> =
        found.schedules.iter().map(|one| (one.cron.as_str(), one.zone.as_str())).collect();
    assert_eq!(schedules, [("0 9 * * *", "Europe/Berlin")]);
}

//! Which step of a job gets the attempt's mark, from the text of its workflow.

mod real_workflows;
mod walk;

use std::collections::BTreeMap;

use domain::MarkCause::{self, Environment, Group, IdentityToken, Secret, Words, WritingToken};
use domain::{ActionSource, EventKind};
use workflow::Remote;
use workflow::model::{Files, PinResult};

use walk::{FirstMark, Project, WalkedJob};

const PATH: &str = ".github/workflows/ci.yml";
const SECRETS: [(&str, &str); 5] = [
    ("KEY", "k3y-value"),
    // It is also in `GITHUB_REPOSITORY`.
    ("USER", "acme"),
    ("JSON", r#"{"key": "inner"}"#),
    ("LINES", "first line\nsecond line\n"),
    ("EMPTY", ""),
];

/// Local paths, and those of other repositories.
const FILES: [(&str, &str); 8] = [
    (
        ".github/actions/upload/action.yml",
        "inputs: { key: {} }
runs: { using: composite, steps: [{ shell: sh, run: pack }, { shell: sh, run: 'send ${{ inputs.key }}' }] }",
    ),
    (
        ".github/actions/json/action.yml",
        "inputs: { json: {} }
runs: { using: composite, steps: [{ shell: sh, run: 'send ${{ fromJSON(inputs.json).key }}' }] }",
    ),
    (
        ".github/workflows/called.yml",
        "on: { workflow_call: { secrets: { KEY: {}, OTHER: {} } } }
jobs:
  inner:
    runs-on: linux
    steps: [run: make test, run: 'send ${{ secrets.KEY }}', run: 'send ${{ secrets.OTHER }}']",
    ),
    ("tools/plain/action.yml", "inputs: { key: {} }\nruns: { using: node20, main: main.js }"),
    ("tools/deploy/action.yml", "runs: { using: node20, main: main.js }"),
    ("tools/early/action.yml", "inputs: { key: {} }\nruns: { using: node20, pre: pre.js, main: main.js }"),
    (
        "tools/setup/action.yml",
        "inputs: { token: { default: '${{ github.token }}' } }\nruns: { using: node20, main: main.js }",
    ),
    ("docker/build-push-action/action.yml", "inputs: { push: {} }\nruns: { using: node20, main: main.js }"),
];

/// A workflow with one job. Its first step is a checkout, and its second step tests.
#[derive(Debug, Clone, Copy)]
struct Case {
    /// Keys of the workflow.
    workflow: &'static str,
    /// Keys of the job.
    job: &'static str,
    /// The checkout's inputs.
    checkout: &'static str,
    test: &'static str,
    /// The third step.
    last: &'static str,
    /// If true, the job calls `called.yml` and has no steps of its own.
    calls: bool,
}

const PLAIN: Case = Case {
    workflow: "",
    job: "",
    checkout: "",
    test: "run: make test",
    last: "run: make docs",
    calls: false,
};

/// The number of the marked step, from 1.
type Expected = Option<(u16, MarkCause)>;

fn in_workflow(workflow: &'static str) -> Case {
    Case { workflow, ..PLAIN }
}

fn in_job(job: &'static str) -> Case {
    Case { job, ..PLAIN }
}

fn in_test(test: &'static str) -> Case {
    Case { test, ..PLAIN }
}

fn in_last(last: &'static str) -> Case {
    Case { last, ..PLAIN }
}

fn in_caller(job: &'static str) -> Case {
    Case { job, calls: true, ..PLAIN }
}

impl Case {
    fn text(&self) -> String {
        let Self { workflow, job, checkout, test, last, calls } = self;
        let work = if *calls {
            "uses: ./.github/workflows/called.yml".to_owned()
        } else {
            let checkout = format!("uses: actions/checkout@v4, with: {{ {checkout} }}");
            format!("runs-on: linux, steps: [{{ {checkout} }}, {{ {test} }}, {{ {last} }}]")
        };
        format!("on: push\n{workflow}\njobs: {{ job: {{ {work}, {job} }} }}")
    }
}

/// Holds the text of the workflow.
struct Tree(String);

fn fixed_file(path: &str) -> Option<Vec<u8>> {
    FILES.iter().find(|(known, _)| *known == path).map(|(_, text)| text.as_bytes().to_vec())
}

impl Files for Tree {
    fn file(&self, uses: &str) -> Option<Vec<u8>> {
        let path = workflow::local_directory(uses)?;
        if path == PATH { Some(self.0.clone().into_bytes()) } else { fixed_file(&path) }
    }

    fn pin(&self, at: &Remote) -> PinResult {
        walk::pin(at)
    }

    fn remote_file(&self, source: &ActionSource, path: &str) -> Option<Vec<u8>> {
        fixed_file(&format!("{}/{path}", source.repository))
    }
}

fn jobs_of_push(text: String, secrets: &[(&str, &str)]) -> Vec<WalkedJob> {
    let secrets = secrets.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let project = Project { name: "acme/app", files: &Tree(text), secrets, outputs: BTreeMap::new() };
    walk::walk(&project, PATH, &walk::event(EventKind::Push, "main"))
}

/// Returns the mark of each job that a push runs.
fn marks(text: String, secrets: &[(&str, &str)]) -> Vec<Option<FirstMark>> {
    jobs_of_push(text, secrets).iter().map(|job| job.mark).collect()
}

fn steps_and_causes(text: String, secrets: &[(&str, &str)]) -> Vec<Expected> {
    marks(text, secrets).into_iter().map(|mark| mark.map(|mark| (mark.step, mark.cause))).collect()
}

#[track_caller]
fn check(secrets: &[(&str, &str)], table: &[(Case, Expected)]) {
    let mut wrong = Vec::new();
    for (case, expected) in table {
        let found = steps_and_causes(case.text(), secrets);
        if found != [*expected] {
            wrong.push(format!("{found:?} instead of {expected:?} in:\n{}", case.text()));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}

#[test]
fn secret_marks_the_first_step_that_gets_it() {
    let last = Some((3, Secret));
    let table = [
        (PLAIN, None),
        (in_last("run: send, env: { KEY: '${{ secrets.KEY }}' }"), last),
        (in_last("run: 'send ${{ secrets.key }}'"), last),
        (in_last("run: 'send ${{ secrets.LINES }}'"), last),
        (in_last("run: 'send ${{ secrets.USER }}'"), last),
        (in_last("run: send, env: { URL: \"${{ format('https://{0}@host', secrets.KEY) }}\" }"), last),
        (in_last("uses: tools/plain@v1, with: { key: '${{ secrets.KEY }}' }"), last),
        (in_last("uses: 'docker://sender', with: { args: '${{ secrets.KEY }}' }"), last),
        (in_last("uses: ./.github/actions/upload, with: { key: '${{ secrets.KEY }}' }"), last),
        (in_last("uses: ./.github/actions/json, with: { json: '${{ secrets.JSON }}' }"), last),
        (in_last("run: 'send ${{ fromJSON(secrets.JSON).key }}'"), last),
        (in_last("run: send, env: '${{ fromJSON(secrets.JSON) }}'"), last),
        (in_last("run: send, env: { ALL: '${{ toJSON(secrets) }}' }"), last),
        (
            Case {
                job: "strategy: { matrix: { name: [KEY] } }",
                ..in_last("run: 'send ${{ secrets[matrix.name] }}'")
            },
            last,
        ),
        (in_last("run: \"send ${{ github.ref_name == 'main' && secrets.KEY || '' }}\""), last),
        (in_last("run: \"send ${{ secrets.UNSET || secrets.KEY }}\""), last),
        (in_test("run: 'serve ${{ secrets.KEY }}', background: true"), Some((2, Secret))),
        (in_job("env: { KEY: '${{ secrets.KEY }}' }"), Some((2, Secret))),
        (in_workflow("env: { KEY: '${{ secrets.KEY }}' }"), Some((2, Secret))),
        (Case { checkout: "token: '${{ secrets.KEY }}'", ..PLAIN }, Some((1, Secret))),
        (Case { checkout: "ssh-key: '${{ secrets.LINES }}'", ..PLAIN }, Some((1, Secret))),
    ];
    check(&SECRETS, &table);
}

#[test]
fn secret_that_no_step_gets_marks_nothing() {
    let table = [
        in_last("run: 'send ${{ secrets.KEY }}', if: failure()"),
        in_last("run: 'send ${{ secrets.UNSET }} ${{ secrets.EMPTY }}'"),
        in_last("run: \"send ${{ github.ref_name == 'live' && secrets.KEY || '' }}\""),
        in_last("run: 'echo acme k3y-value'"),
        in_last("uses: actions/cache@v4, with: { path: out, key: 'v${{ secrets.KEY }}' }"),
        in_job("env: { HAS_KEY: \"${{ secrets.KEY != '' }}\" }"),
        in_job("env: { HAS_USER: \"${{ secrets.USER != '' }}\", LACKS_JSON: '${{ !secrets.JSON }}' }"),
        in_job("env: { HAS_LINES: \"${{ secrets.LINES && 'yes' || 'no' }}\" }"),
        Case { checkout: "token: '${{ secrets.KEY }}', persist-credentials: false", ..PLAIN },
    ];
    check(&SECRETS, &table.map(|case| (case, None)));
}

#[test]
fn secret_for_a_pre_hook_marks_before_all_steps() {
    let with_secret = in_last("uses: tools/early@v1, with: { key: '${{ secrets.KEY }}' }");
    let first = FirstMark { step: 3, cause: Secret, earlier_orders: 0 };
    assert_eq!(marks(with_secret.text(), &SECRETS), [Some(first)]);
    assert_eq!(marks(in_last("uses: tools/early@v1").text(), &SECRETS), [None]);
}

#[test]
fn called_workflow_is_marked_by_the_secrets_that_it_is_given() {
    let table = [
        (in_caller(""), None),
        (in_caller("secrets: { KEY: '${{ secrets.KEY }}' }"), Some((2, Secret))),
        (in_caller("secrets: { OTHER: '${{ secrets.KEY }}' }"), Some((3, Secret))),
        (in_caller("secrets: { OTHER: '${{ fromJSON(secrets.JSON).key }}' }"), Some((3, Secret))),
        (in_caller("secrets: { KEY: '${{ secrets.UNSET }}' }"), None),
        (in_caller("secrets: inherit"), Some((2, Secret))),
        (in_caller("secrets: { OTHER: '${{ secrets.GITHUB_TOKEN }}' }"), None),
        (
            in_caller("secrets: { OTHER: '${{ secrets.GITHUB_TOKEN }}' }, permissions: { issues: write }"),
            Some((3, WritingToken)),
        ),
    ];
    check(&SECRETS, &table);
}

#[test]
fn secret_for_a_container_marks_the_first_step_but_a_registry_login_does_not() {
    let first = Some((1, Secret));
    let table = [
        (in_job("container: { image: tools, env: { KEY: '${{ secrets.KEY }}' } }"), first),
        (in_job("services: { db: { image: db, env: { KEY: '${{ secrets.KEY }}' } } }"), first),
        (in_job("services: { db: { image: db, env: { KEY: '${{ fromJSON(secrets.JSON).key }}' } } }"), first),
        (in_job("services: { db: { image: db, env: { USER: acme } } }"), None),
        (
            Case {
                job: "services: { db: { image: db, env: { USER: acme } } }",
                ..in_last("run: 'send ${{ secrets.USER }}'")
            },
            Some((3, Secret)),
        ),
        (
            in_job(
                "container: { image: tools, env: { OWNER: acme },
                  credentials: { username: '${{ secrets.USER }}', password: '${{ secrets.JSON }}' } }",
            ),
            None,
        ),
        (
            in_job(
                "services: { db: { image: db, credentials: { username: a, password: '${{ secrets.KEY }}' } } }",
            ),
            None,
        ),
    ];
    check(&SECRETS, &table);
}

#[test]
fn login_for_a_registry_does_not_foretell_a_mark() {
    let login =
        in_job("container: { image: tools, credentials: { username: a, password: '${{ secrets.KEY }}' } }");
    for (case, expected) in [(login, false), (Case { last: "run: 'send ${{ secrets.KEY }}'", ..login }, true)]
    {
        assert_eq!(jobs_of_push(case.text(), &SECRETS)[0].may_mark, expected, "{case:?}");
    }
}

#[test]
fn token_marks_the_first_step_that_gets_it_if_it_writes() {
    let setup = "uses: tools/setup@v1";
    let writes =
        Case { job: "permissions: { contents: write }", checkout: "persist-credentials: false", ..PLAIN };
    let table = [
        (
            Case {
                test: setup,
                last: "run: 'send ${{ github.token }} ${{ secrets.GITHUB_TOKEN }}'",
                ..PLAIN
            },
            None,
        ),
        (Case { workflow: "permissions: read-all", test: setup, ..PLAIN }, None),
        (Case { workflow: "permissions: write-all", job: "permissions: { contents: read }", ..PLAIN }, None),
        (in_workflow("permissions: { pull-requests: write }"), Some((1, WritingToken))),
        (Case { checkout: "", ..writes }, Some((1, WritingToken))),
        (Case { checkout: "persist-credentials: true", ..writes }, Some((1, WritingToken))),
        (writes, None),
        (Case { test: "uses: tools/plain@v1", ..writes }, None),
        (Case { test: setup, ..writes }, Some((2, WritingToken))),
        (Case { test: "uses: tools/setup@v1, with: { token: '' }", ..writes }, None),
        (Case { last: "run: 'send ${{ secrets.GITHUB_TOKEN }}'", ..writes }, Some((3, WritingToken))),
        (
            Case { last: "run: send, env: { ALL: '${{ toJSON(github) }}' }", ..writes },
            Some((3, WritingToken)),
        ),
        (in_job("permissions: { id-token: write }"), Some((2, IdentityToken))),
    ];
    check(&SECRETS, &table);
}

#[test]
fn stored_token_counts_as_a_secret_because_its_rights_are_unknown() {
    let unsaved = Case { checkout: "persist-credentials: false", ..PLAIN };
    let table = [
        (PLAIN, Some((1, Secret))),
        (unsaved, None),
        (Case { last: "uses: tools/setup@v1", ..unsaved }, Some((3, Secret))),
    ];
    check(&[("GITHUB_TOKEN", "stored-token")], &table);
}

#[test]
fn environment_and_a_group_that_queues_mark_the_first_step() {
    let queues = Some((1, Group));
    let cancels = "concurrency: { group: g, cancel-in-progress: true }";
    let may_cancel = "concurrency: { group: g, cancel-in-progress: \"${{ github.ref_name != 'main' }}\" }";
    let mut table = vec![
        (in_job("environment: live"), Some((1, Environment))),
        (Case { workflow: cancels, job: "environment: live", ..PLAIN }, Some((1, Environment))),
        (Case { workflow: cancels, job: "concurrency: other", ..PLAIN }, queues),
        (Case { workflow: cancels, ..in_last("run: 'send ${{ secrets.KEY }}'") }, Some((3, Secret))),
    ];
    for place in [in_workflow, in_job, in_caller] {
        table.push((place("concurrency: g"), queues));
        table.push((place("concurrency: { group: g }"), queues));
        table.push((place("concurrency: { group: g, cancel-in-progress: false }"), queues));
        table.push((place(cancels), None));
        table.push((place(may_cancel), None));
    }
    check(&SECRETS, &table);
}

#[test]
fn words_mark_the_job_or_the_step_that_has_them() {
    let first = Some((1, Words));
    let last = Some((3, Words));
    let table = [
        (in_job("name: Deploy the site"), first),
        (in_caller("name: Deploy the site"), first),
        (in_workflow("name: Publish"), first),
        (in_last("run: terraform apply"), last),
        (in_last("name: Publish test results, uses: tools/plain@v1"), last),
        (in_last("name: Ship, uses: tools/deploy@v1"), last),
        (in_last("uses: docker/build-push-action@v6, with: { push: true }"), last),
        (in_last("run: terraform apply, if: failure()"), None),
        (
            Case { job: "strategy: { matrix: { do: [npm publish] } }", ..in_last("run: '${{ matrix.do }}'") },
            first,
        ),
        (
            Case {
                job: "strategy: { matrix: { do: [terraform apply] } }",
                ..in_last("run: '${{ matrix.do }}'")
            },
            last,
        ),
        (Case { test: "uses: docker/build-push-action@v6", last: "run: terraform apply", ..PLAIN }, last),
        (
            Case { test: "run: MACOSX_DEPLOYMENT_TARGET=11 make test", last: "run: npm publish", ..PLAIN },
            last,
        ),
        (in_test("run: cmake -DCMAKE_OSX_DEPLOYMENT_TARGET=11 && cargo test --release"), None),
        (in_job("strategy: { matrix: { flags: [MACOSX_DEPLOYMENT_TARGET=11] } }"), None),
        (in_workflow("env: { MACOSX_DEPLOYMENT_TARGET: '11' }"), None),
        (Case { job: "name: Deploy", ..in_test("run: 'send ${{ secrets.KEY }}'") }, first),
    ];
    check(&SECRETS, &table);
}

#[test]
fn name_of_a_workflow_leaves_its_test_job_unmarked() {
    let text = "name: Test and deploy
on: push
jobs:
  test: { runs-on: linux, env: { MACOSX_DEPLOYMENT_TARGET: '11' }, steps: [run: make test] }
  ship: { runs-on: linux, needs: test, steps: [run: prepare, run: 'send ${{ secrets.KEY }}'] }";
    assert_eq!(steps_and_causes(text.to_owned(), &SECRETS), [None, Some((1, Words))]);
}

#[test]
fn job_that_is_decided_late_is_marked_like_any_other() {
    let text = "on: push
jobs:
  plan: { runs-on: linux, outputs: { go: 'yes' }, steps: [run: plan] }
  ship:
    needs: plan
    if: needs.plan.outputs.go == 'yes'
    runs-on: linux
    steps: [run: make test, run: terraform apply]";
    assert_eq!(steps_and_causes(text.to_owned(), &SECRETS), [None, Some((2, Words))]);
}

//! Which steps of a job are its set-up.

use domain::EventKind;
use workflow::expression::Value;
use workflow::setup::{LockFile, Setup};
use workflow::steps::SequencerInput;

use crate::support::{Tree, event, job_spec, run_of};

fn describe(keys: &str, steps: &str) -> String {
    describe_without(keys, steps, Vec::new())
}

/// The job has the given keys, and a checkout before its other steps.
fn describe_without(keys: &str, steps: &str, missing: Vec<LockFile>) -> String {
    let text = format!(
        "on: push\njobs:\n  a: {{runs-on: linux, {keys} steps: [{{uses: actions/checkout@v4}}, {steps}]}}"
    );
    let action =
        |steps: &str| format!("inputs: {{token: {{}}}}\nruns: {{using: composite, steps: [{steps}]}}");
    let tree = Tree::of(&[
        ("own/action.yml", &action("{run: npm ci, shell: sh, env: {GH_TOKEN: '${{ inputs.token }}'}}")),
        ("mixed/action.yml", &action("{run: npm ci, shell: sh}, {run: make, shell: sh}")),
        ("login/action.yml", &action("{run: 'npm config set a ${{ inputs.token }}', shell: sh}")),
    ]);
    let run = run_of(&text, &event(EventKind::Push, "refs/heads/main"), &tree);
    assert_eq!(run.error, None, "{text}");
    let input = SequencerInput {
        system: Default::default(),
        spec: job_spec(&run, &run.jobs[0]).into(),
        path: String::new(),
        workspace: String::new(),
        actions: String::new(),
        node: String::new(),
        contexts: vec![("matrix".to_owned(), Value::object([("command", Value::text("npm test"))]))],
        fixed_env: Vec::new(),
        secrets: Default::default(),
    };
    Setup::find_without(input, missing).map_or_else(|why| why.to_string(), |setup| setup.to_string())
}

#[track_caller]
fn assert_described(cases: &[(&str, &str, &str)]) {
    for (keys, steps, wanted) in cases {
        let found = describe(keys, steps);
        assert!(found.contains(wanted), "{keys} {steps}: {found}");
    }
}

#[test]
fn set_up_ends_with_the_last_install_before_any_other_work() {
    let by_commit = "{run: npm ci}, {uses: actions/cache@v4, with: {path: a, key: 'k-${{ github.sha }}'}}, {run: npm i a}";
    assert_described(&[
        (
            "",
            "{run: npm ci}, {run: pip install -r r.txt}, {run: npm test}, {run: npm ci}",
            "after step 3; step 4 runs a",
        ),
        ("", by_commit, "after step 2; step 3 uses github.sha"),
        ("", "{run: npm --version}, {run: npm ci}, {run: echo done}", "after step 3, the last that installs"),
        ("", "{run: make, if: runner.os == 'Windows'}, {run: npm ci}, {run: make}", "after step 3; step 4"),
        (
            "",
            "{uses: actions/setup-go@v5}, {uses: acme/lint@v1}",
            "after step 2; step 3 uses an action of another",
        ),
        (
            "",
            "{run: npm ci}, {run: npm i a, env: {A: '${{ secrets.A }}'}}",
            "after step 2; step 3 names a secret",
        ),
        ("", "{run: 'npm ci; ${{ matrix.command }}'}", "within step 2, whose other commands"),
        (
            "",
            "{run: npm ci}, {run: 'npm i ${{ fromJSON(steps.a.outputs.b).c }}'}",
            "step 3 has an expression",
        ),
        ("", "{uses: ./own}, {run: make}", "after step 2; step 3"),
        ("", "{uses: ./mixed}", "within step 2, which then runs a command"),
        (
            "x-troupe: {setup: own},",
            "{run: npm ci}, {id: own, run: ./get}, {run: npm ci}, {run: make}",
            "after step 3, as",
        ),
        ("x-troupe: {setup: Install},", "{name: Install, uses: ./mixed}, {run: npm ci}", "after step 2, as"),
    ]);
}

#[test]
fn set_up_ends_before_what_floats_and_says_what_would_fix_it() {
    let after = |step: &str| format!("{{run: npm ci}}, {step}, {{run: make}}");
    assert_described(&[
        (
            "",
            &after("{run: npm i tool}"),
            "after step 2; step 3 runs `npm i`, whose versions can change. To reuse it, list",
        ),
        (
            "",
            "{run: 'npm ci; cargo install tool'}, {run: make}",
            "within step 2, which then runs `cargo install`",
        ),
        ("", "{run: rustup update}, {run: make}", "step 2 runs `rustup update`, whose versions can change"),
        ("", &after("{uses: actions/setup-node@v4, with: {node-version: 20}}"), "after step 3; step 4"),
        (
            "",
            &after("{uses: actions/setup-node@v4, with: {node-version: lts/*}}"),
            "`node-version` to a number",
        ),
        ("", &after("{uses: actions/setup-go@v5, with: {check-latest: true}}"), "leave out `check-latest`"),
        ("", &after("{uses: astral-sh/setup-uv@v6}"), "step 3 runs `astral-sh/setup-uv`"),
        ("", &after("{uses: astral-sh/setup-uv@v6, with: {version: 0.8.22}}"), "after step 3; step 4"),
        ("", &after("{uses: pnpm/action-setup@v4, with: {run_install: true}}"), "after step 3; step 4"),
        ("", &after("{uses: pnpm/action-setup@v4, with: {run_install: 'args: [-g, a]'}}"), "`run_install`"),
        ("", &after("{uses: dtolnay/rust-toolchain@stable}"), "set `toolchain` to an exact version"),
        ("", &after("{uses: dtolnay/rust-toolchain@1.80.0}"), "after step 3; step 4"),
        ("x-troupe: {setup: own},", &after("{id: own, run: npm i tool}"), "after step 3, as"),
    ]);
}

#[test]
fn set_up_ends_before_the_step_whose_lock_file_is_missing() {
    let advice = "runs `npm install`, whose versions can change. To reuse it, commit package-lock.json";
    for (steps, start) in [
        ("{run: apt-get install jq}, {run: npm install}, {run: make}", "ends after step 2; step 3"),
        ("{run: apt-get install jq}, {run: npm install && make}", "ends after step 2; step 3"),
        ("{run: npm install}, {run: make}", "step 2"),
    ] {
        assert_eq!(describe_without("", steps, vec![LockFile::NPM]), format!("{start} {advice}"));
    }
}

#[test]
fn token_may_be_in_a_variable_that_the_set_up_does_not_name() {
    let token = "env: {GITHUB_TOKEN: '${{ secrets.GITHUB_TOKEN }}'},";
    let install = "{run: npm ci}, {run: make}";
    assert_described(&[
        (token, install, "after step 2"),
        ("", "{uses: ./own, with: {token: '${{ github.token }}'}}, {run: make}", "after step 2"),
        (token, "{run: 'pip install https://$GITHUB_TOKEN@a/b'}, {run: make}", "step 2 names a secret"),
        (token, "{run: npm ci, env: {A: '${{ env[env.NAME] }}'}}, {run: make}", "step 2 names a secret"),
        (token, "{run: npm ci, if: env.github_token == ''}, {run: make}", "step 2 names a secret"),
        (token, "{run: npm ci, env: {A: '${{ env.GITHUB_TOKEN }}'}}, {run: make}", "step 2 names a secret"),
        (
            "",
            "{run: make, if: env.A != '', env: {A: '${{ secrets.A }}'}}, {run: npm ci}, {run: a}",
            "step 2 names a secret",
        ),
        (
            "",
            "{uses: ./login, with: {token: '${{ github.token }}'}}, {run: npm ci}, {run: a}",
            "step 2 names a secret",
        ),
        ("env: {INDEX: '${{ github.token }}'},", install, "the job's variable INDEX names a secret"),
        (
            "env: {A_TOKEN: '${{ secrets.GITHUB_TOKEN_2 }}'},",
            install,
            "the job's variable A_TOKEN names a secret",
        ),
    ]);
}

#[test]
fn job_without_a_set_up_to_reuse_says_why() {
    let install = "{run: npm ci}, {run: make}";
    let stated = "x-troupe: {setup: own},";
    assert_described(&[
        ("x-troupe: {setup: false},", install, "x-troupe.setup is false"),
        ("", "{run: npm ci}", "all steps of the job are set-up"),
        ("", "{run: make}", "installs nothing: step 2 runs a command that may test or publish"),
        ("", "{run: npm ci, shell: 'bash {0}'}, {run: make}", "installs nothing: step 2 runs a command"),
        ("", "{uses: ./missing}, {run: npm ci}, {run: make}", "step 2 uses an action that is read only when"),
        ("env: {A: '${{ github.run_id }}'},", install, "A uses github.run_id"),
        (stated, "{id: own, run: ./get $GITHUB_SHA}, {run: make}", "step 2 uses GITHUB_SHA"),
    ]);
}

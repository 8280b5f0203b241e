//! Which steps of a job are its set-up.

use domain::EventKind;
use workflow::setup::{NoSetup, count_steps};

use crate::support::{Tree, event, job_spec, run_of};

/// The job has the given keys, and a checkout before its other steps.
fn count(keys: &str, steps: &str) -> Result<usize, NoSetup> {
    let text = format!(
        "on: push\njobs:\n  a: {{runs-on: linux, {keys} steps: [{{uses: actions/checkout@v4}}, {steps}]}}"
    );
    let action = "runs: {using: composite, steps: [{run: npm ci, shell: sh}]}";
    let run =
        run_of(&text, &event(EventKind::Push, "refs/heads/main"), &Tree::of(&[("own/action.yml", action)]));
    assert_eq!(run.error, None, "{text}");
    count_steps(&job_spec(&run, &run.jobs[0]))
}

#[test]
fn set_up_ends_before_the_first_other_step() {
    let cache = "{uses: actions/cache@v4, with: {path: a, key: 'k-${{ github.sha }}'}}";
    for (keys, steps, wanted) in [
        ("", "{run: npm ci}, {run: pip install -r r.txt}, {run: npm test}, {run: npm ci}", 3),
        ("", &format!("{{run: npm ci}}, {cache}, {{run: npm test}}"), 2),
        ("x-troupe: {setup: own},", "{run: npm ci}, {id: own, run: ./get}, {run: npm ci}, {run: make}", 3),
        ("x-troupe: {setup: Install},", "{name: Install, run: npm ci}, {run: npm ci}, {run: make}", 2),
    ] {
        assert_eq!(count(keys, steps), Ok(wanted), "{steps}");
    }
}

#[test]
fn job_without_a_set_up_to_reuse_says_why() {
    let install = "{run: npm ci}, {run: make}";
    for (keys, steps, wanted) in [
        ("x-troupe: {setup: false},", install, "x-troupe.setup is false"),
        ("", "{run: npm ci}", "all steps of the job are set-up"),
        ("", "{run: make}", "installs nothing: step 2 is not a known set-up step"),
        ("", "{run: npm ci, env: {A: '${{ secrets.A }}'}}, {run: make}", "step 2 names a secret"),
        ("env: {A: '${{ github.token }}'},", install, "the job's variable A names a secret"),
        ("env: {A: '${{ github.run_id }}'},", install, "A uses github.run_id"),
        (
            "x-troupe: {setup: own},",
            "{id: own, run: ./get $GITHUB_SHA}, {run: make}",
            "step 2 uses GITHUB_SHA",
        ),
        (
            "x-troupe: {setup: own},",
            "{id: own, uses: ./own}, {run: make}",
            "step 2 uses an action that is read only when",
        ),
    ] {
        let why = count(keys, steps).unwrap_err().to_string();
        assert!(why.contains(wanted), "{steps}: {why}");
    }
}

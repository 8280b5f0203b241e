//! Workflow files as people write them, with the results that GitHub documents, in containers of this machine's engine.

use crate::run_support::{Checkout, Done, done};

const FILE: &str = ".github/workflows/ci.yml";

fn checkout(workflow: &str) -> Checkout {
    Checkout::of(&[
        (FILE, workflow),
        (".github/workflows/called.yml", include_str!("inputs/called.yml")),
        ("act/action.yml", include_str!("inputs/action.yml")),
        ("one.txt", "one\n"),
        ("sub/inner.txt", ""),
    ])
}

fn run(there: &Checkout, more: &[&str]) -> Done {
    let label = ["--label", "ubuntu-latest=troupe/busybox:local", "--secret", "P=pw12345"];
    done(there.run(&[&[FILE], &label[..], more].concat()))
}

#[test]
fn jobs_have_what_github_gives_them() {
    let done = run(&checkout(include_str!("inputs/jobs.yml")), &[]);
    assert_eq!(done.code, Some(0), "{}{}", done.stdout, done.stderr);
}

#[test]
fn an_event_is_what_the_forge_sent_and_a_pushed_tag_is_there() {
    let ci = r#"
on: push
jobs:
  event:
    runs-on: ubuntu-latest
    steps:
      - { run: test "$X" = 5/left/7/9, env: { X: "${{ github.event.custom.deep[1].n }}/${{ github.event.commits[0].id }}/${{ github.repository_id }}/${{ github.actor_id }}" } }
      - run: test "$GITHUB_REPOSITORY/$GITHUB_REF_TYPE/$GITHUB_REF_NAME/$CI" = team/app/tag/v1.0/true
  not-for-tags: { if: "!startsWith(github.ref, 'refs/tags/')", runs-on: ubuntu-latest, steps: [{ run: exit 1 }] }
"#;
    let there = checkout(ci);
    there.git(&["tag", "v1.0"]);
    let event = r#"{"ref": "refs/tags/v1.0", "custom": {"deep": [{}, {"n": 5}]}, "commits": [{"id": "left"}],
        "repository": {"id": 7, "full_name": "team/app"}, "sender": {"id": 9, "login": "ann"}}"#;
    there.write("../event.json", event);
    let done = run(&there, &["--event", "../event.json"]);
    assert_eq!(done.code, Some(0), "{}{}", done.stdout, done.stderr);
}

#[test]
fn omitted_inputs_have_their_defaults_and_types() {
    let ci = r#"
on:
  workflow_dispatch:
    inputs:
      n: { type: number, default: 5 }
      b: { type: boolean, default: true }
      s: { default: x }
jobs:
  a:
    runs-on: ubuntu-latest
    steps:
      - run: test "$X" = 5/true/x/true/text
        env: { X: "${{ inputs.n }}/${{ inputs.b }}/${{ inputs.s }}/${{ inputs.b == true }}/${{ github.event.inputs.b == 'true' && 'text' }}" }
"#;
    let done = run(&checkout(ci), &[]);
    assert_eq!(done.code, Some(0), "{}{}", done.stdout, done.stderr);
}

#[test]
fn artifacts_take_many_files_links_and_paths_outside_the_workspace() {
    let there = checkout(include_str!("inputs/artifacts.yml"));
    let done = run(&there, &["--artifacts", "../kept"]);
    let said = done.stdout + &done.stderr;
    let kept = there.path("../kept");
    assert_eq!(done.code, Some(0), "{said}");
    for (path, text) in [
        ("many/1001", "1001\n"),
        ("links/libx.so", "code\n"),
        ("links/sub/absolute", "code\n"),
        ("temp/report.txt", "1\n"),
        ("tmp/hard.log", "hard\n"),
        ("tmp/last.log/b", "soft\n"),
        ("home/a", "home\n"),
        ("mixed/tmp/a.txt", "hard\n"),
        ("mixed/home/runner/work/atwork/atwork/many/1", "1\n"),
    ] {
        assert_eq!(std::fs::read_to_string(kept.join(path)).ok().as_deref(), Some(text), "{path}");
    }
    assert!(kept.join("mixed/troupe/event.json").exists());
    assert!(!kept.join("links/users").exists() && !kept.join("tmp/a.txt").exists());
    assert!(said.contains(r#"left out "out/users": the link leads out of the workspace"#), "{said}");
}

#[test]
fn second_upload_of_a_name_fails_and_names_the_first_job() {
    let ci = r"
on: push
jobs:
  up:
    strategy: { fail-fast: false, matrix: { n: [1, 2] } }
    runs-on: ubuntu-latest
    steps:
      - run: echo ${{ matrix.n }} >wheel-${{ matrix.n }}
      - uses: actions/upload-artifact@v4
        with: { name: dist, path: wheel-* }
";
    let there = checkout(ci);
    let done = run(&there, &["--artifacts", "../kept"]);
    let said = done.stdout + &done.stderr;
    let kept: Vec<_> = (1..=2).filter(|n| there.path(&format!("../kept/dist/wheel-{n}")).exists()).collect();
    assert_eq!((done.code, kept.len()), (Some(1), 1), "{said}");
    assert!(said.contains(&format!("job up ({}) has already uploaded", kept[0])), "{said}");
}

//! Workflows that succeed on GitHub, run by `troupe workflow run` with this machine's engine. Their steps check the
//! results themselves.

use serde_json::Value;

use crate::run_support::{Checkout, done};

const FILE: &str = ".github/workflows/ci.yml";

/// Runs one job with these steps, and expects it to succeed. Returns its annotations and its log.
fn succeeds(steps: &str, files: &[(&str, &str)]) -> (Vec<String>, String) {
    let workflow = format!("on: push\njobs:\n  job:\n    runs-on: ubuntu-latest\n    steps:{steps}");
    let there = Checkout::of(&[&[(FILE, workflow.as_str())], files].concat());
    let done = done(there.run(&[FILE, "--label", "ubuntu-latest=troupe/busybox:local", "--json"]));
    assert_eq!(done.code, Some(0), "{}{}", done.stdout, done.stderr);
    let run: Value = serde_json::from_str(&done.stdout).unwrap();
    let shown = |one: &Value| {
        let text = |name: &str| one[name].as_str().unwrap_or_default().to_owned();
        format!(
            "{} {}:{} {}",
            text("level"),
            text("file"),
            one["line"].as_u64().unwrap_or(0),
            text("message")
        )
    };
    (run["annotations"].as_array().into_iter().flatten().map(shown).collect(), done.stderr)
}

#[test]
fn commands_variables_and_directories() {
    let steps = r###"
    - id: old
      run: |
        set -u; test -z "$GITHUB_HEAD_REF$GITHUB_BASE_REF$GITHUB_ACTION_REF$GITHUB_ACTION_REPOSITORY"
        echo '##[set-output name=word;]plum'
        echo "##[add-mask]hidden-$((1 + 1))"; echo "hidden-$((1 + 1))"
        echo NODE_OPTIONS=--inspect >>"$GITHUB_ENV"
    - env: {ACTIONS_ALLOW_UNSECURE_COMMANDS: true}
      run: echo '::set-env name=FRUIT::pear'; echo '::add-path::/fruit'
    - working-directory: /tmp
      run: |
        test '${{ steps.old.outputs.word }}' = plum
        test "$FRUIT ${PATH%%:*} $PWD ${NODE_OPTIONS-unset}" = 'pear /fruit /tmp unset'
"###;
    let (annotations, log) = succeeds(steps, &[]);
    assert_eq!(annotations, ["error :0 NODE_OPTIONS cannot be set for later steps; set it in `env` instead"]);
    assert!(!log.contains("hidden-2") && !log.contains("format("), "{log}");
}

#[test]
fn problem_matchers_make_annotations() {
    let matcher = r#"{"problemMatcher": [{"owner": "cc", "pattern": [
        {"regexp": "^(.+):(\\d+): (error|warning): (.+)$", "file": 1, "line": 2, "severity": 3, "message": 4}]}]}"#;
    let steps = r#"
    - uses: actions/checkout@v4
    - run: |
        echo 'src/a.c:1: error: early'
        cp cc.json "$RUNNER_TEMP"; echo "::add-matcher::$RUNNER_TEMP/cc.json"
        echo "$PWD/src/../src/a.c:2: warning: absolute"
        echo '::add-matcher::/etc/passwd'
    - run: "printf 'gone.c:3: error: no line end' >&2"
    - run: "echo '::remove-matcher owner=cc::'; echo 'src/a.c:4: error: late'"
"#;
    let (annotations, _) = succeeds(steps, &[("cc.json", matcher), ("src/a.c", "")]);
    let outside = "warning :0 cannot use the problem matchers in /etc/passwd: it is not in the workspace, in \
                   RUNNER_TEMP or among the files of an action";
    assert_eq!(annotations, ["warning src/a.c:2 absolute", outside, "error :3 no line end"]);
}

#[test]
fn container_steps_share_a_home_and_see_the_git_objects() {
    let steps = r#"
    - uses: actions/checkout@v4
    - uses: docker://troupe/busybox:local
      with: {args: 'sh -c "echo kept >$HOME/note; test -d $(cat .git/objects/info/alternates)"'}
    - uses: docker://troupe/busybox:local
      with: {args: 'cp /github/home/note it''s\.txt'}
    - run: grep kept "it's\.txt"
"#;
    assert_eq!(succeeds(steps, &[]).0, [""; 0]);
}

#[test]
fn built_in_actions_take_what_the_published_ones_take() {
    let steps = r#"
    - uses: actions/checkout@v7
      with: {path: '${{ github.workspace }}/code', depth: 1, allow-unsafe-pr-checkout: false}
    - uses: actions/upload-artifact@v4
      with: {name: dist-linux, path: code/sub/file}
    - uses: actions/upload-artifact@v7
      with: {path: 'code/*/file', archive: false}
    - uses: actions/download-artifact@v4
      with: {pattern: 'dist-@(linux|macos)', path: four}
    - uses: actions/download-artifact@v5
      with: {pattern: '!dist-*', path: five, run-id: '${{ github.run_id }}', github-token: ''}
    - run: test -f four/dist-linux/file && test -f five/file
    - uses: actions/cache/save@v4
      with: {path: four, key: ''}
    - uses: actions/cache@v4
      with: {path: five, key: "block\n"}
"#;
    let (annotations, log) = succeeds(steps, &[("sub/file", "text")]);
    assert_eq!(annotations[0], "warning :0 depth: actions/checkout has no such input");
    assert!(annotations.len() == 2 && annotations[1].contains("the cache was not saved"), "{annotations:?}");
    assert!(log.contains("Artifact file: 1 files") && log.contains("Cache saved with key: block ("), "{log}");
}

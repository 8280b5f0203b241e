//! Workflows that succeed on GitHub, run by `troupe workflow run` with this machine's engine. Their steps check the
//! results themselves.

use serde_json::Value;

use crate::run_support::{Checkout, done};

const FILE: &str = ".github/workflows/ci.yml";

/// Runs one job with these steps, and expects it to succeed. Returns its annotations and its log.
fn succeeds(steps: &str, files: &[(&str, &str)]) -> (Vec<String>, String) {
    ends_with(0, &with_job(steps, files), &[])
}

fn with_job(steps: &str, files: &[(&str, &str)]) -> Checkout {
    let workflow = format!("on: push\njobs:\n  job:\n    runs-on: ubuntu-latest\n    steps:{steps}");
    Checkout::of(&[&[(FILE, workflow.as_str())], files].concat())
}

/// `settings` are environment variables of the node.
fn ends_with(code: i32, there: &Checkout, settings: &[(&str, &str)]) -> (Vec<String>, String) {
    let mut command = there.run(&[FILE, "--label", "ubuntu-latest=troupe/busybox:local", "--json"]);
    command.envs([("TROUPE_ACTIONS__SOURCE", "http://127.0.0.1:1"), ("TROUPE_ACTIONS__NODE_URL", "")]);
    command.envs(settings.iter().copied());
    let done = done(command);
    assert_eq!(done.code, Some(code), "{}{}", done.stdout, done.stderr);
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
      with: {args: 'sh -c "echo kept >$HOME/note; ls .git/objects/pack/*.pack"'}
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
      id: linux
      with: {name: dist-linux, path: code/sub/file}
    - uses: actions/upload-artifact@v7
      with: {path: 'code/*/file', archive: false}
    - uses: actions/download-artifact@v4
      with: {pattern: 'dist-@(linux|macos)', path: four}
    - uses: actions/download-artifact@v5
      with: {pattern: '!dist-*', path: five, run-id: '${{ github.run_id }}', github-token: ''}
    - uses: actions/download-artifact@v4
      with: {artifact-ids: '${{ steps.linux.outputs.artifact-id }},1', path: ids}
    - run: test -f four/dist-linux/file -a -f five/file -a -f ids/dist-linux/file
    - uses: actions/cache/save@v4
      with: {path: four, key: ''}
    - uses: actions/cache@v4
      with: {path: five, key: "block\n"}
"#;
    let (annotations, log) = succeeds(steps, &[("sub/file", "text")]);
    assert!(
        annotations[0].starts_with("warning :0 depth: actions/checkout has no such input"),
        "{annotations:?}"
    );
    assert_eq!(annotations[1], "warning :0 artifact-ids: this run has no artifact \"1\"");
    assert!(annotations.len() == 3 && annotations[2].contains("the cache was not saved"), "{annotations:?}");
    assert!(log.contains("Artifact file: 1 files") && log.contains("Cache saved with key: block ("), "{log}");
}

#[test]
fn job_has_a_real_machine_and_the_paths_of_github() {
    let steps = r#"
    - uses: actions/checkout@v4
    - run: |
        cd /sys/fs/cgroup
        test $(cat memory.max || cat memory/memory.limit_in_bytes) -ge $((4 << 30))
        { cat cpu.max || cat cpu/cpu.cfs_quota_us; } | grep -E '^(max|-1)'
        test $(ulimit -n) -ge 65536 -o $(ulimit -n) = $(ulimit -Hn)
        head -c 100m /dev/zero >/dev/shm/large
    - run: |
        test "$PWD" = "$GITHUB_WORKSPACE" -a "$PWD" = "${{ runner.workspace }}/${GITHUB_REPOSITORY#*/}"
        test "$RUNNER_WORKSPACE" = "/home/runner/work/${GITHUB_REPOSITORY#*/}"
        touch ../beside $GITHUB_WORKSPACE/same; test -f same
        test $((GITHUB_RUN_ID + 1)) -gt ${{ fromJSON(github.run_id) }}
        test ${#CI_RUN_ID} = 26
        test '${{ hashFiles(format('{0}/file', github.workspace)) }}' = '${{ hashFiles('file') }}'
    - uses: docker://troupe/busybox:local
      with: {args: 'test -f ../beside -a -f same -a ! -e /workspace -a -f /github/workspace/same'}
    - uses: actions/upload-artifact@v4
      with: {path: '${{ github.workspace }}/same', if-no-files-found: error}
"#;
    let (annotations, log) =
        ends_with(0, &with_job(steps, &[("file", "text")]), &[("TROUPE_NODE__MEMORY_MIB", "5000")]);
    assert_eq!(annotations, [""; 0]);
    assert!(log.contains(r#"$ test "$PWD" = "$GITHUB_WORKSPACE" -a "$PWD" = "/home/runner/work/"#), "{log}");
}

#[test]
fn labels_match_in_any_case_also_in_jobs_that_are_decided_later() {
    let workflow = "
on: push
jobs:
  a: {runs-on: [Ubuntu-Latest, LINUX], steps: [{run: 'true'}]}
  b: {needs: a, runs-on: \"${{ needs.a.result == 'success' && 'UBUNTU-latest' }}\", steps: [{run: echo ran}]}
";
    assert!(ends_with(0, &Checkout::of(&[(FILE, workflow)]), &[]).1.contains("| ran"));
}

#[test]
fn job_that_runs_out_of_memory_names_the_setting() {
    let there = with_job("\n    - run: dd if=/dev/zero of=/dev/null bs=1200M count=1", &[]);
    let (_, log) = ends_with(1, &there, &[("TROUPE_NODE__MEMORY_MIB", "1024")]);
    assert!(log.contains("the job has 1024 MiB; to give it more, set memory_mib for its label"), "{log}");
}

#[test]
fn local_actions_are_read_from_the_workspace_when_their_step_is_reached() {
    let action =
        |script: &str| format!("{{runs: {{using: composite, steps: [{{shell: sh, run: '{script}'}}]}}}}");
    let steps = r#"
    - uses: ./act
    - uses: actions/checkout@v4
      with: {path: code}
    - if: hashFiles('optional/action.yml') != ''
      uses: ./optional
    - run: rm committed; ln -s code/act linked
    - uses: ./linked
    - run: rm committed; mkdir file; ln -s ../code/act/action.yml file
    - uses: ./file
    - run: rm committed; mkdir act; sed s/committed/changed/ code/act/action.yml >act/action.yml
    - uses: ./act
    - run: |
        test -f changed -a ! -f committed
        mkdir js; echo '{runs: {using: node20, main: main, post: post}}' >js/action.yml
        echo 'echo "ran on $VERSION"' >js/main; echo 'echo "post on $VERSION"' >js/post
    - uses: ./js
    - id: absent
      uses: ./absent
      continue-on-error: true
    - run: test ${{ steps.absent.outcome }} = failure
"#;
    let there = with_job(steps, &[("act/action.yml", &action("touch committed"))]);
    let runtimes = tempfile::tempdir().unwrap();
    for version in [20, 24] {
        let program = runtimes.path().join(format!("node{version}/bin/node"));
        std::fs::create_dir_all(program.parent().unwrap()).unwrap();
        std::fs::write(&program, format!("#!/bin/sh\nVERSION={version} exec sh \"$@\"\n")).unwrap();
        std::fs::set_permissions(&program, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
    }
    let (annotations, log) =
        ends_with(0, &there, &[("TROUPE_ACTIONS__NODE_DIRECTORY", runtimes.path().to_str().unwrap())]);
    assert!(
        annotations.len() == 1 && annotations[0].contains("that of the commit is used"),
        "{annotations:?}"
    );
    for line in ["ran on 24", "post on 24", "the workspace has no action.yml in \"absent\""] {
        assert!(log.contains(line), "{line}: {log}");
    }
}

#[test]
fn background_steps_run_beside_others_and_count_from_the_wait() {
    let steps = r#"
    - id: server
      background: true
      run: echo serving; touch up; sleep 600
    - parallel:
        - id: left
          run: touch left; until test -f right; do sleep 0.05; done; echo side=left >>$GITHUB_OUTPUT; echo from left
        - run: touch right; until test -f left -a -f up; do sleep 0.05; done; echo RIGHT=1 >>$GITHUB_ENV
    - run: test "${{ steps.left.outputs.side }} $RIGHT ${{ steps.server.outcome }}" = 'left 1 '
    - cancel: server
    - run: test ${{ steps.server.outcome }} = cancelled
    - {background: true, run: echo unwaited}
"#;
    let (_, log) = succeeds(steps, &[]);
    let at = |line: &str| log.find(&format!("| {line}\n")).unwrap_or_else(|| panic!("{line}: {log}"));
    assert!(at("from left") < at("serving") && at("serving") < at("unwaited"), "{log}");

    let steps = r#"
    - {id: bad, background: true, run: exit 3}
    - run: echo goes on
    - wait: bad
    - run: echo never
"#;
    let (_, log) = ends_with(1, &with_job(steps, &[]), &[]);
    assert!(
        log.contains("| goes on") && !log.contains("| never") && log.contains(") exited with 3"),
        "{log}"
    );
}

#[test]
fn second_checkout_can_keep_files_and_version_3_adds_to_an_artifact() {
    let steps = r#"
    - uses: actions/checkout@v4
    - run: touch one two; echo changed >file
    - uses: actions/checkout@v4
      with: {clean: false}
    - run: test "$(cat file)" = text
    - {uses: actions/upload-artifact@v3, with: {name: both, path: one}}
    - {uses: actions/upload-artifact@v3, with: {name: both, path: two}}
    - {uses: actions/download-artifact@v3, with: {name: both, path: named}}
    - {uses: actions/download-artifact@v3, with: {path: all}}
    - run: test "$(echo named/* all/*/*)" = 'named/one named/two all/both/one all/both/two'
    - uses: actions/checkout@v4
    - run: test ! -e one
"#;
    assert_eq!(succeeds(steps, &[("file", "text")]).0, [""; 0]);
}

#[test]
fn built_in_action_says_what_it_lacks_if_the_published_one_cannot_be_fetched() {
    let (annotations, _) =
        succeeds("\n    - {uses: actions/cache/save@v4, with: {path: ../sdk, key: k}}", &[]);
    assert!(
        annotations[0].contains("cannot follow `..` in a path, and the action cannot be fetched"),
        "{annotations:?}"
    );
}

#[test]
fn service_can_have_a_name_and_a_folder_of_the_workspace() {
    let steps = r#"
    - run: until test -f shared/note; do sleep 0.05; done; nslookup -type=a helper
    services:
      one:
        image: troupe/busybox:local
        command: sh -c "touch /shared/note; sleep 600"
        options: --name helper
        volumes: ['${{ github.workspace }}/shared:/shared']
"#;
    assert_eq!(succeeds(steps, &[]).0, [""; 0]);
}

//! Snapshots of set-ups, with real containers.

use serde_json::json;

use crate::setup_support::{MAIN, Project, WORKFLOW, docker, line, setup, until};
use crate::trust_support::Ended;

#[track_caller]
pub fn assert_miss(ended: &Ended, why: &str) {
    assert_eq!(
        (&setup(ended)["reuse"], &setup(ended)["why"]),
        (&json!("miss"), &json!(why)),
        "{}",
        ended.logs[0]
    );
    ended.says(0, "the set-up is not reused: ").says(0, "knows its run");
}

#[track_caller]
pub fn assert_hit(ended: &Ended) {
    assert_eq!(setup(ended)["reuse"], "hit", "{}", ended.logs[0]);
}

/// Pushes, and waits for the snapshot.
pub async fn push_and_build(project: &Project) -> Ended {
    let ended = project.push().await;
    project.builder(&ended).await.is("protected_ref", "succeeded");
    ended
}

#[tokio::test(flavor = "multi_thread")]
async fn second_push_skips_the_set_up_and_sees_the_same() {
    let project = Project::start(WORKFLOW, |_| {}).await;
    let team = &project.team;
    team.set("secret set team/demo KEY").await;
    let off = project.push().await;
    assert_eq!((&setup(&off)["reuse"], &setup(&off)["steps"]), (&json!("off"), &json!(2)));
    team.set("repo add team/demo --reuse-setup true").await;
    let first = push_and_build(&project).await;
    assert_miss(&first, "there is no snapshot yet");

    // One is for a hit, and one for a miss.
    project.until_ready(["container"; 2]).await;
    let waiting = project.docker("ps -q --filter label=troupe.warm");
    project.commit("src/code", "code-2");
    let second = project.push().await;
    assert_hit(&second);
    assert!(waiting.iter().any(|id| id == line(&second, "container")), "the first hit starts warm");
    second.says(0, "Reused from the snapshot of run #2").says(0, "knows no run");
    assert_eq!(line(&first, "got"), "code-1 lock-1 kept variable command,file /opt/tool");
    assert_eq!(line(&second, "got"), line(&first, "got").replace("code-1", "code-2"));
    assert_eq!([line(&first, "files"), line(&second, "files")], ["7:8 2 end"; 2]);
    team.commit_at("refs/heads/side", "");
    let side = team.push("refs/heads/side").await;
    assert_eq!(line(side.is("branch", "succeeded"), "stamp"), line(&second, "stamp"));

    // The runs that build snapshots take no number, and are not listed.
    let listed = team.node.get("/v1/runs").await.1;
    assert_eq!(
        Vec::from_iter(listed["items"].as_array().unwrap().iter().map(|run| &run["number"])),
        [4, 3, 2, 1]
    );
    let job = &second.run["jobs"][0];
    let id = second.run["id"].as_str().unwrap();
    let parts = job["time"].as_array().unwrap();
    let sum: u64 = parts.iter().map(|part| part["millis"].as_u64().unwrap()).sum();
    assert_eq!(sum, job["finished_at"].as_u64().unwrap() - job["queued_at"].as_u64().unwrap(), "{parts:#?}");
    assert!(parts.iter().any(|part| part["name"] == "Test" && part["usual_millis"].is_u64()), "{parts:#?}");
    let shown = team.set(&format!("run show {id} --steps")).await;
    assert!(
        shown.contains("The set-up was reused from run #2")
            && shown.contains("usually".to_uppercase().as_str()),
        "{shown}"
    );

    let rerun = team.set(&format!("run rerun {id} --fresh")).await;
    let fresh = team.ended(rerun.trim()).await;
    assert_miss(&fresh, "the rerun is fresh");
    project.builder(&fresh).await.is("protected_ref", "succeeded");
    team.in_git(&["tag", "v1"]);
    assert_miss(&team.push("refs/tags/v1").await, "tags always run fresh");
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_miss_names_what_has_changed() {
    let project = Project::reusing(WORKFLOW, |_| {}).await;
    let team = &project.team;
    // As `pip install .` does.
    project.commit("more", "cp -r src node_modules/own");
    push_and_build(&project).await;
    // A job that may save no caches asks for no snapshot, so every push is compared with the first.
    project.set_workflow(&format!("{WORKFLOW}    cache-mode: read"));
    let base = team.in_git(&["rev-parse", "HEAD"]);
    let image = format!("troupe-test/other:{}", std::process::id());
    let created = docker("create troupe/busybox:local");
    docker(&format!("commit {} {image}", created[0]));
    docker(&format!("rm {}", created[0]));
    let other_image = format!("{WORKFLOW}    cache-mode: read\n    container: {image}");
    for (path, text, why) in [
        ("package-lock.json", "lock-2", "package-lock.json has changed"),
        ("npm-shrinkwrap.json", "wrapped", "npm-shrinkwrap.json is new"),
        ("src/code", "code-2", "src/code has changed"),
        ("src/new", "", "files were added or removed in src"),
        (crate::trust_support::FILE, &other_image, "the image has changed"),
    ] {
        project.commit(path, text);
        let ended = team.push(MAIN).await;
        // After several misses, the node adds that the next snapshot waits.
        let cause = setup(&ended)["why"].as_str().and_then(|text| text.split("; ").next());
        assert_eq!(cause, Some(why), "{}", ended.logs[0]);
        team.in_git(&["reset", "-q", "--hard", &base]);
    }
    project.commit("README", "unrelated");
    assert_hit(&team.push(MAIN).await);
    team.node.put("/v1/repos/team/demo/variables/FLAVOR", json!({ "value": "other" })).await;
    assert_miss(&team.push(MAIN).await, "step 1: the variable FLAVOR has changed");
    project.stop().await;
    docker(&format!("rmi {image}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_test_leaves_a_snapshot_unless_its_files_keep_changing() {
    let project = Project::reusing(&format!("{WORKFLOW}      - run: exit 1"), |_| {}).await;
    project.commit("more", "cp -r src node_modules/own");
    for (path, text, is_built) in
        [("src/code", "1", true), ("src/code", "2", true), ("src/code", "3", false), ("README", "4", true)]
    {
        project.commit(path, text);
        let ended = project.team.push(MAIN).await;
        assert_eq!(setup(ended.is("protected_ref", "failed"))["builder"].is_string(), is_built, "{text}");
        if is_built {
            let builder = project.builder(&ended).await;
            builder.is("protected_ref", "succeeded").says(0, "0.25 CPUs and those that are idle");
        }
    }
    assert_hit(&project.team.push(MAIN).await);
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_is_renewed_after_half_of_its_life() {
    const LIFE_MILLIS: u64 = 120_000;
    let project = Project::reusing(WORKFLOW, |config| config.caches.snapshot_seconds = 120).await;
    push_and_build(&project).await;
    let store = project.team.node.store();
    let built = store.state().now;
    until("half of its life is over", async || clock::now().millis_since(built) >= LIFE_MILLIS / 2).await;
    let aged = project.push().await;
    assert_hit(&aged);
    until("the next one is stored", async || store.state().caches.len() == 4).await;
    assert_eq!(setup(&project.push().await)["from_run"], aged.run["number"]);
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_or_damaged_snapshot_is_a_miss() {
    let project = Project::reusing(WORKFLOW, |config| config.caches.snapshot_seconds = 1).await;
    push_and_build(&project).await;
    let built = project.team.node.store().state().now;
    until("the snapshot has expired", async || clock::now().millis_since(built) >= 1000).await;
    assert_miss(&push_and_build(&project).await, "the snapshot has expired");
    project.stop().await;

    let project = Project::reusing(WORKFLOW, |config| config.runner.spares_mib = 0).await;
    push_and_build(&project).await;
    let state = project.team.node.store().state();
    let (_, files) =
        state.caches.iter().find(|(_, entry)| entry.version == domain::CacheEntry::SNAPSHOT_FILES).unwrap();
    // A worker would fetch its peer's copy.
    for data in [project.team.node.data_dir(), project.team.node.peer_dir()] {
        let path = storage::blobs::Blobs::new(data.join("blobs")).path(&files.digest);
        std::fs::write(&path, vec![0; files.size as usize]).unwrap();
    }
    let damaged = push_and_build(&project).await;
    assert_eq!(setup(&damaged)["reuse"], "miss");
    assert_hit(&project.push().await);
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn actions_and_caches_of_a_reused_set_up_keep_their_post_steps() {
    let workflow = r#"on: push
jobs:
  test:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v1
      - { id: cache, uses: actions/cache@v4, with: { path: deps, key: "k-${{ hashFiles('*.json') }}" } }
      - run: ./bin/npm ci
      - run: echo got $(cat $RUNNER_TOOL_CACHE/node deps/*) ${{ steps.cache.outputs.cache-hit }}; mkdir -p deps; echo dep >deps/a; echo 'bad thing'
"#;
    let project = Project::reusing(workflow, |_| {}).await;
    let matcher = r#"{"problemMatcher":[{"owner":"t","pattern":[{"regexp":"^bad (.*)$","message":1}]}]}"#;
    let main = format!(
        "mkdir -p $RUNNER_TOOL_CACHE; echo node >$RUNNER_TOOL_CACHE/node; echo left=state >>$GITHUB_STATE
         echo '{matcher}' >$RUNNER_TEMP/m.json; echo ::add-matcher::$RUNNER_TEMP/m.json"
    );
    project.add_action("actions/setup-node", &main, "echo post $STATE_left");
    project.register_action("actions/setup-node").await;
    let first = project.push().await;
    let builder = project.builder(&first).await;
    assert!(!builder.is("protected_ref", "succeeded").logs[0].contains("post state"));
    let second = project.push().await;
    assert_hit(&second);
    assert_eq!(
        [line(&first, "got"), line(&second, "got"), line(&second, "post")],
        ["node", "node dep true", "state"]
    );
    assert_eq!(second.run["annotations"][0]["message"], "thing", "{:#}", second.run);
    second.says(0, "troupe: post-job part of step");
    assert!(!second.logs[0].contains("add-matcher"), "{}", second.logs[0]);
    project.team.set("cache remove team/demo --key k-").await;
    let third = project.push().await;
    assert_eq!(setup(&third)["why"], "step 3: it would restore another cache");
    project.builder(&third).await;
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn search_of_a_set_up_action_is_no_input_but_that_of_its_programs_is() {
    let workflow = "on: push
jobs:
  test:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - { uses: actions/setup-java@v1, with: { tool-version: GITHUB_ACTOR } }
      - run: make || true
";
    let project = Project::reusing(workflow, |_| {}).await;
    project.commit("lib/old", "");
    project.commit("src/old", "");
    project.add_action(
        "actions/setup-java",
        "for one in src/*; do [ -f $one ]; done; /bin/ls lib; true",
        "true",
    );
    project.register_action("actions/setup-java").await;
    push_and_build(&project).await;
    project.team.in_git(&["mv", "src/old", "src/new"]);
    project.commit("src/code", "code-2");
    assert_hit(&project.push().await);
    project.commit("lib/new", "");
    let changed = push_and_build(&project).await;
    assert_eq!(setup(&changed)["why"], "files were added or removed in lib");
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn steps_after_a_failure_are_not_taken_for_the_set_up() {
    let workflow = "on: push
jobs:
  test:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
        with: { submodules: true }
      - run: bin/npm ci
        id: install
      - { if: always(), run: echo cleans up }
    x-troupe: { setup: install }";
    let project = Project::reusing(workflow, |_| {}).await;
    push_and_build(&project).await;
    let team = &project.team;
    // The checkout fails, because it cannot fetch this submodule.
    project.commit(".gitmodules", "[submodule \"lost\"]\npath = lost\nurl = http://127.0.0.1:1/lost");
    team.in_git(&["update-index", "--add", "--cacheinfo", &format!("160000,{},lost", "1".repeat(40))]);
    team.in_git(&["-c", "user.name=t", "-c", "user.email=t@example.com", "commit", "-m", "Add a submodule"]);
    let failed = team.push(MAIN).await;
    assert_hit(failed.is("protected_ref", "failed"));
    assert_eq!(line(&failed, "cleans"), "up");
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reused_files_have_the_links_modes_and_order_of_fresh_ones() {
    let workflow = r#"on: push
jobs:
  test:
    runs-on: linux
    x-troupe: { setup: install }
    steps:
      - uses: actions/checkout@v4
      - id: install
        run: |
          mkdir -p deps/shared; chmod 3775 deps/shared
          touch -d '2020-01-02 03:04:05' deps/unpacked
          for name in deps/first package-lock.json deps/last; do sleep 0.02; touch $name; done
          ln deps/last deps/shared/link
      - run: |
          touch later; echo changed >deps/shared/link
          echo linked $(cat deps/last) $(stat -c %a deps/shared) $(stat -c %y deps/unpacked | cut -c-19)
          echo order $(stat -c '%y %n' later package-lock.json deps/first src/code deps/unpacked | sort | cut -d' ' -f4)
"#;
    let project = Project::reusing(workflow, |_| {}).await;
    let fresh = project.push().await;
    project.builder(&fresh).await.is("protected_ref", "succeeded");
    project.commit("src/code", "code-2");
    let reused = project.push().await;
    assert_eq!(setup(&reused)["reuse"], "hit", "{:#}", setup(&reused));
    for ended in [&fresh, &reused] {
        assert_eq!(line(ended, "linked"), "changed 3775 2020-01-02 03:04:05");
        assert_eq!(line(ended, "order"), "deps/unpacked src/code deps/first package-lock.json later");
    }
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn installs_are_reused_within_own_actions_and_scripts_whose_tests_still_run() {
    let workflow = r#"on: push
env: { GITHUB_TOKEN: '${{ github.token }}', PATH: '/home/runner/work/demo/demo/bin:/bin:/usr/bin' }
jobs:
  test:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - { if: "runner.os == 'Windows'", run: ./never }
      - uses: ./own
      - id: mixed
        run: |
          export KEPT=shell
          if [ -f package-lock.json ]; then npm ci; fi
          cd src && sh code
      - run: echo passed $FROM_ACTION $FROM_SETUP ${{ steps.mixed.outputs.one }} ${{ steps.mixed.outputs.test }}
"#;
    let project = Project::reusing(workflow, |_| {}).await;
    let step = r#"{shell: sh, run: 'mkdir -p /opt/own; echo "FROM_ACTION=action" >>$GITHUB_ENV'}"#;
    project.commit("own/action.yml", &format!("runs: {{using: composite, steps: [{step}]}}"));
    let test = "echo tested $KEPT $(cat /opt/tool/stamp); ls -d /opt/own; echo test=rest >>$GITHUB_OUTPUT";
    project.commit("src/code", test);
    let fresh = project.push().await;
    let builder = project.builder(&fresh).await;
    assert!(!builder.is("protected_ref", "succeeded").logs[0].contains("tested"), "{}", builder.logs[0]);

    let second = project.push().await;
    let third = project.push().await;
    assert_hit(&second);
    second.says(0, "the installs at the start of this script are reused from the snapshot of run #1");
    assert!(line(&second, "tested").starts_with("shell "));
    assert_eq!(line(&second, "tested"), line(&third, "tested"), "nothing was installed again");
    assert_eq!([line(&fresh, "passed"), line(&second, "passed")], ["action variable file rest"; 2]);
    project.commit("src/code", "exit 7");
    let failed = project.team.push(MAIN).await;
    assert_hit(failed.is("protected_ref", "failed"));
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_to_the_checkout_are_repeated_while_its_files_are_the_same() {
    let workflow = "on: push
jobs:
  test:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - run: chmod +x tool && rm -r docs && ./bin/npm ci
      - run: echo got $(./tool) $(cat package-lock.json) $(ls docs) $(git config core.hooksPath) $(git branch --show-current)
";
    let project = Project::reusing(workflow, |config| {
        config.runner.default_image = "troupe/runner-small:local".to_owned()
    })
    .await;
    project.commit("bin/npm", "#!/bin/sh\n. ./more");
    // The second command is husky's.
    project.commit("more", "echo resolved >>package-lock.json; git config core.hooksPath hooks");
    project.commit("tool", "echo tool-1");
    project.commit("docs/page", "");
    let fresh = push_and_build(&project).await;
    assert_eq!(line(&fresh, "got"), "tool-1 lock-1 resolved hooks main");
    project.commit("src/code", "code-2");
    project.team.commit_at("refs/heads/side", "");
    let reused = project.team.push("refs/heads/side").await;
    assert_hit(&reused);
    assert_eq!(line(&reused, "got"), "tool-1 lock-1 resolved hooks side");
    project.commit("tool", "echo tool-2");
    let changed = project.push().await;
    assert_eq!(setup(&changed)["why"], "tool has changed");
    assert_eq!(line(&changed, "got"), "tool-2 lock-1 resolved hooks main");
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn action_may_mask_a_signed_address_but_must_not_replace_the_token() {
    let workflow = "on: push
env: { NODE_AUTH_TOKEN: '${{ github.token }}' }
jobs:
  test:
    runs-on: linux
    steps: [uses: actions/checkout@v4, uses: actions/setup-node@v1, run: make || true]
";
    let project = Project::reusing(workflow, |_| {}).await;
    project.add_action("actions/setup-node", ". ./more", "true");
    project.register_action("actions/setup-node").await;
    // The variable's name is put together, because the search of the repository's files would find it.
    for (number, (more, outcome, text)) in [
        (
            "echo ::add-mask::${ACTIONS_CACHE_URL}signed?sig=${ACTIONS_RUNTIME_TOKEN##*.}",
            "succeeded",
            // The warm-up of `main` has run the same set-up.
            "the base already has a snapshot that fits",
        ),
        ("echo ::add-mask::password", "failed", "it masks a value as secret"),
        ("echo NODE_AUTH''_TOKEN=none >>$GITHUB_ENV", "failed", "it passes the job's token on"),
    ]
    .into_iter()
    .enumerate()
    {
        project.commit("more", more);
        let branch = format!("refs/heads/case-{number}");
        project.team.commit_at(&branch, "");
        project.builder(&project.team.push(&branch).await).await.is("branch", outcome).says(0, text);
        // Without a hit in between, the node would ask for no snapshot of the next change.
        assert_hit(&project.team.push("refs/heads/case-0").await);
    }
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn file_whose_size_was_read_is_an_input() {
    let workflow = WORKFLOW.replace("run: npm ci", "run: 'npm ci; if [ -s extra ]; then cat missing; fi'");
    let project = Project::reusing(&workflow, |_| {}).await;
    project.team.git.commit("extra", "").unwrap();
    push_and_build(&project).await;

    project.commit("extra", "package");
    let filled = project.team.push(MAIN).await;
    assert_eq!(setup(filled.is("protected_ref", "failed"))["why"], "extra has changed");
    project.stop().await;
}

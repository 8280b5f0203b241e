//! Set-ups and jobs that get no snapshot, with real containers.

use serde_json::json;

use crate::docker_setup::{assert_hit, assert_miss, push_and_build};
use crate::setup_support::{Project, WORKFLOW, line, setup};

#[tokio::test(flavor = "multi_thread")]
async fn dispatch_does_not_reuse_the_set_up() {
    let workflow = WORKFLOW.replace("on: push", "on: [push, workflow_dispatch]");
    let project = Project::reusing(&workflow, |_| {}).await;
    let team = &project.team;
    let dispatch = async || {
        let (_, answer) =
            team.node.post("/v1/repos/team/demo/dispatch", json!({ "workflow": "ci.yml" })).await;
        let path = format!("/v1/deliveries/{}", answer["delivery"].as_str().unwrap());
        let delivery = team.node.get_until(&path, "is expanded", |seen| seen["state"] == "expanded").await;
        team.ended(delivery["runs"][0].as_str().unwrap()).await
    };
    push_and_build(&project).await;
    assert_miss(&dispatch().await, "the event `workflow_dispatch` always runs fresh");
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn set_up_that_cannot_be_repeated_gets_no_snapshot() {
    let project = Project::reusing(WORKFLOW, |_| {}).await;
    let team = &project.team;
    // Each on a branch of its own, because a job waits an hour after a failed snapshot.
    for (number, (more, why)) in [
        ("cat .git/HEAD", "it reads .git/HEAD"),
        ("cat /troupe/event.json", "it reads the event"),
        ("sleep 600 >/dev/null 2>&1 &", "it leaves a process running"),
        ("chmod 700 src", "it changes src, which is checked out"),
        ("ln src/code node_modules/code", "it makes a hard link to src/code, which is checked out"),
        ("echo ${GITHUB_REF_NAME:-preview} >target", "it reads more, which names GITHUB_REF_NAME"),
        (
            "echo 'echo $GITHUB_''SHA' >/tmp/hook; sh /tmp/hook >version; rm /tmp/hook",
            "it reads /tmp/hook, which names GITHUB_SHA",
        ),
        ("sh -c 'echo $GITHUB_''SHA' >version", "with code that names GITHUB_SHA"),
        ("env >/opt/all", "it writes the job's token into a file"),
    ]
    .into_iter()
    .enumerate()
    {
        project.commit("more", more);
        let branch = format!("refs/heads/case-{number}");
        team.commit_at(&branch, "");
        let ended = team.push(&branch).await;
        project.builder(ended.is("branch", "succeeded")).await.is("branch", "failed").says(0, why);
    }
    let again = team.push("refs/heads/case-0").await;
    let why = setup(&again)["why"].as_str().unwrap();
    assert!(
        why.starts_with("there is no snapshot yet; the next") && why.ends_with("failed: it reads .git/HEAD"),
        "{why}"
    );
    assert!(setup(&again)["builder"].is_null() && team.node.store().state().caches.is_empty());

    project.commit("more", "true");
    project.commit("package-lock.json", "mended");
    team.commit_at("refs/heads/case-0", "");
    let mended = team.push("refs/heads/case-0").await;
    project.builder(&mended).await.is("branch", "succeeded");
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_snapshot_is_tried_again_when_the_base_changes_its_lock_file() {
    let project = Project::reusing(&WORKFLOW.replace("on: push", "on: pull_request"), |_| {}).await;
    let team = &project.team;
    team.set("repo edit team/demo --build-merge true").await;
    project.commit("more", "cat .git/HEAD");
    let head = team.commit_at("refs/pull/7/head", "a change");
    team.in_git(&["update-ref", "refs/heads/topic", &head]);
    let propose = async || team.run("pull_request", &team.pull_request(7, "team/demo")).await;

    assert_eq!(project.builder(&propose().await).await.run["outcome"], "failed");
    assert!(setup(&propose().await)["builder"].is_null());

    project.commit("more", "true");
    project.commit("package-lock.json", "mended");
    assert_eq!(project.builder(&propose().await).await.run["outcome"], "succeeded");
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn job_after_one_that_publishes_installs_afresh() {
    let publisher = "\n  upload: { runs-on: linux, steps: [run: echo npm publish] }\n";
    let workflow = WORKFLOW.replacen("    runs-on:", "    needs: upload\n    runs-on:", 1) + publisher;
    let project = Project::reusing(&workflow, |_| {}).await;
    let ended = project.push().await;
    assert_eq!(
        setup(&ended)["why"],
        "the job comes after one that may publish or deploy",
        "{}",
        ended.logs[0]
    );
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn install_that_nothing_fixes_runs_each_time() {
    let workflow = "on: push
env: { PATH: '/home/runner/work/demo/demo/bin:/bin' }
jobs:
  test:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - run: INSTALL
      - run: echo got $(cat /opt/tool/stamp) && echo added $(cat added)
";
    let project = Project::reusing(&workflow.replace("INSTALL", "npm ci; yarn add tool"), |_| {}).await;
    project.commit_program("bin/yarn", "cat /proc/sys/kernel/random/uuid >added");
    push_and_build(&project).await;
    let second = project.push().await;
    let third = project.push().await;
    second.says(0, "only a part of the set-up is reused: step 2 runs `yarn add`").says(0, "in yarn.lock");
    assert_eq!(line(&second, "got"), line(&third, "got"));
    assert_ne!(line(&second, "added"), line(&third, "added"));

    project.set_workflow(&workflow.replace("INSTALL", "yarn"));
    let unlocked = project.push().await;
    assert_eq!(
        setup(&unlocked)["why"],
        "step 2 runs `yarn`, whose versions can change. To reuse it, commit yarn.lock"
    );
    assert!(setup(&unlocked)["builder"].is_null());

    // The index runs in the job's own container. Loopback counts, because a proxy may listen there.
    let pip = "/bin/httpd -f -p 127.0.0.1:8080 -h src &
        until /bin/wget -qO prices http://127.0.0.1:8080/code; do sleep 0.05; done; kill $!";
    project.commit_program("bin/pip", pip);
    project.set_workflow(&workflow.replace("INSTALL", "pip install --upgrade prices"));
    let builder = project.builder(&project.push().await).await;
    builder.is("protected_ref", "failed").says(0, "`wget` (started by `pip install`) uses the network");
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fork_gets_no_private_submodule_from_a_snapshot() {
    let workflow = "on: [push, pull_request]
jobs:
  test:
    runs-on: linux
    steps:
      - { uses: actions/checkout@v4, with: { submodules: true } }
      - run: ./bin/npm ci
      - run: echo got $(cat node_modules/NOTE) end
";
    let project = Project::reusing(workflow, |_| {}).await;
    let team = &project.team;
    team.add_library();
    team.register("team/demo", json!({ "submodules": ["team/lib"] })).await;
    project.commit("more", "cp lib/NOTE node_modules || true");
    push_and_build(&project).await;
    let own = project.push().await;
    assert_hit(&own);
    assert_eq!(line(&own, "got"), "note of lib end");

    // The fork keeps the submodule's commit, and so all that the set-up has read.
    team.in_git(&["checkout", "-q", "--detach"]);
    let commit = team.git.commit(".gitmodules", "").unwrap();
    team.in_git(&["update-ref", "refs/pull/7/head", &commit]);
    team.in_git(&["checkout", "-q", "main"]);
    let fork = team.run("pull_request", &team.pull_request(7, "eve/demo")).await;
    assert_eq!(line(fork.is("fork", "succeeded"), "got"), "end");
    let why = setup(&fork)["why"].as_str().unwrap();
    assert!(why.contains("it was built with access to private submodules"), "{why}");
    project.stop().await;
}

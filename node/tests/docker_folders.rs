//! A job's workspace, home, temporary folder and tools behave as folders of one file system.

use std::process::Command;

use crate::setup_support::{MAIN, Project, docker, line, setup};

fn workflow(steps: &str) -> String {
    format!("on: push\njobs:\n  test:\n    runs-on: linux\n    steps:{steps}")
}

const LOCAL_ACTION: &str = "runs: {using: composite, steps: [{run: pwd, shell: sh}]}";

/// `mv` would copy what it cannot rename.
const MOVES: &str = r#"
      - uses: actions/checkout@v4
      - uses: ./local
      - run: |
          git diff-index --exit-code HEAD
          echo temp $RUNNER_TEMP; from=$RUNNER_TEMP; mkdir $from/tool; touch $from/tool/file
          for to in ~/.local/bin $RUNNER_TOOL_CACHE /usr/local/bin /tmp $GITHUB_WORKSPACE $RUNNER_TEMP; do
            perl -e 'rename $ARGV[0], $ARGV[1] or die $!' $from/tool $to/tool; ln $to/tool/file $from/link; from=$to
          done
      - run: sudo rm -rf "$AGENT_TOOLSDIRECTORY" "$GITHUB_WORKSPACE"; mkdir "$GITHUB_WORKSPACE" "$AGENT_TOOLSDIRECTORY"
      - uses: team/setup-tool@v1
      - uses: actions/checkout@v4
      - run: test -n '${{ hashFiles('src/code') }}'
      - { uses: actions/upload-artifact@v4, with: { path: src, if-no-files-found: error } }
      - { uses: actions/download-artifact@v4, with: { name: artifact, path: '${{ runner.temp }}/back' } }
      - run: echo got $(cat $RUNNER_TEMP/back/code)
      - run: mkdir real venv; ln -s real inside; ln -s /tmp outside; ln -s /bin/sh venv/sh
      - { uses: actions/download-artifact@v4, with: { name: artifact, path: inside } }
      - { uses: actions/download-artifact@v4, with: { name: artifact, path: outside/new } }
      - { uses: actions/cache/save@v4, with: { key: '${{ github.ref }}', path: venv } }
      - run: rm -r venv; cmp real/code /tmp/new/code; test -n '${{ hashFiles('inside/code') }}'
      - { uses: actions/cache/restore@v4, with: { key: '${{ github.ref }}', path: venv } }
      - run: venv/sh -c true
"#;

#[tokio::test(flavor = "multi_thread")]
async fn folders_can_be_renamed_linked_and_deleted_on_every_ref() {
    let project = Project::start(&workflow(MOVES), |config| {
        config.runner.default_image = "troupe/runner-small:local".to_owned();
    })
    .await;
    let install = "cd $RUNNER_TOOL_CACHE; test -f tool/1/x64.complete && echo tool kept && exit
        echo tool new; mkdir -p tool/1/x64; touch tool/1/x64/file tool/1/x64.complete";
    project.add_action("team/setup-tool", install, "");
    project.register_action("team/setup-tool").await;
    project.commit("local/action.yml", LOCAL_ACTION);
    let main = project.push().await;
    project.team.commit_at("refs/heads/side", "");
    let side = project.team.push("refs/heads/side").await;
    side.is("branch", "succeeded");
    for (ended, tool) in [(main, "new"), (side, "kept")] {
        assert_eq!(
            ["temp", "tool", "got"].map(|word| line(&ended, word)),
            ["/home/runner/work/_temp", tool, "code-1"]
        );
    }
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn job_may_end_without_its_folders() {
    let project = Project::start(&workflow(" [run: rm -r $GITHUB_WORKSPACE $RUNNER_TEMP]"), |_| {}).await;
    let ended = project.push().await;
    assert!(!ended.run.to_string().contains("cannot"), "{:#}", ended.run);
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_keeps_files_that_are_linked_into_the_workspace() {
    let steps = "
      - uses: actions/checkout@v4
      - { run: npm ci, env: { PATH: '${{ github.workspace }}/bin:/bin' } }
      - run: echo got $(cat /etc/store /opt/store node_modules/etc node_modules/opt ../beside src/code)";
    let project = Project::reusing(&workflow(steps), |_| {}).await;
    // In the container's export, one of these comes before the workspace, and one after it.
    project.commit("more", "for at in etc opt; do echo $at >/$at/store; ln /$at/store node_modules/$at; done; echo near >../beside");
    let fresh = project.push().await;
    project.builder(&fresh).await.says(0, "stored the snapshot");
    project.commit("src/code", "code-2");
    let reused = project.push().await;
    assert_eq!(setup(&reused)["reuse"], "hit", "{:#}", setup(&reused));
    assert_eq!(line(&reused, "got"), "etc opt etc opt near code-2");
    project.stop().await;
}

/// An image with the changes of a script. Dropping it removes it.
struct ChangedImage(String);

impl ChangedImage {
    fn new(base: &str, script: &str) -> Self {
        let name = format!("troupe-test-changed-{}", std::process::id());
        let arguments = ["run", "--name", &name, "--network=none", base, "sh", "-ec", script];
        assert!(Command::new("docker").args(arguments).status().unwrap().success());
        docker(&format!("commit {name} {name}"));
        docker(&format!("rm --volumes {name}"));
        Self(name)
    }

    async fn start_project(&self, steps: &str) -> Project {
        Project::start(&workflow(steps), |config| config.runner.default_image.clone_from(&self.0)).await
    }
}

impl Drop for ChangedImage {
    fn drop(&mut self) {
        let _kept = Command::new("docker").args(["rmi", "--force", &self.0]).output();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn job_names_an_image_that_has_a_file_in_the_way() {
    let image = ChangedImage::new("troupe/busybox:local", "touch /home/runner");
    let project = image.start_project(" [run: pwd]").await;
    let ended = project.team.push(MAIN).await;
    assert!(ended.run.to_string().contains("create folders in /home/runner/work"), "{:#}", ended.run);
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn read_only_container_can_install_tools() {
    let steps = " [run: touch $RUNNER_TOOL_CACHE/tool; echo has $(ls $RUNNER_TOOL_CACHE)]
    container: {image: 'troupe/busybox:local', options: --read-only}";
    let project = Project::start(&workflow(steps), |_| {}).await;
    assert_eq!(line(&project.push().await, "has"), "tool");
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn steps_name_an_unexpected_container_and_a_deleted_workspace() {
    let steps = r#"
      - uses: actions/checkout@v4
      - run: |
          echo 'runs: {using: docker, image: "docker://troupe/busybox:local"}' >local/action.yml
      - { uses: ./local, continue-on-error: true }
      - run: rm -r $GITHUB_WORKSPACE
      - { run: pwd, continue-on-error: true }
      - uses: actions/checkout@v4"#;
    let project = Project::start(&workflow(steps), |_| {}).await;
    project.commit("local/action.yml", LOCAL_ACTION);
    let ended = project.team.push(MAIN).await;
    ended
        .says(0, "cannot share the workspace")
        .says(0, "has deleted the workspace")
        .says(0, "demo/demo is deleted");
    project.stop().await;
}

const OWN_WORKSPACE_FOLDER: &str = r#"
      - uses: actions/checkout@v4
      - run: test ! -e /troupe/temp; mkdir /workspace; echo own >/workspace/file
      - { uses: actions/upload-artifact@v4, with: { name: own, path: /workspace/file, if-no-files-found: error } }
      - run: rm -rf /workspace/*
      - { uses: actions/download-artifact@v4, with: { name: own } }
      - run: echo got $(cat file src/code)
"#;

#[tokio::test(flavor = "multi_thread")]
async fn job_can_create_and_empty_a_folder_named_workspace() {
    let project = Project::start(&workflow(OWN_WORKSPACE_FOLDER), |_| {}).await;
    // With a container step, the workspace is a mount.
    let container_step =
        "      - { uses: 'docker://troupe/busybox:local', with: { args: mkdir /workspace /troupe/temp } }";
    for more in ["", container_step] {
        project.set_workflow(&workflow(&format!("{OWN_WORKSPACE_FOLDER}{more}")));
        assert_eq!(line(&project.push().await, "got"), "own code-1", "{more}");
    }
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn volume_can_be_mounted_at_the_path_workspace() {
    let steps = " [run: 'touch /workspace/$GITHUB_RUN_NUMBER; echo has $(ls /workspace) $(ls)']
    container: { image: 'troupe/busybox:local', volumes: ['data:/workspace'] }";
    let project = Project::start(&workflow(steps), |_| {}).await;
    project.push().await;
    project.commit("change", "2");
    assert_eq!(line(&project.push().await, "has"), "1 2");
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hosted_label_gets_empty_volumes_unless_the_repository_keeps_them() {
    let ci = "on: push
jobs:
  test:
    runs-on: ubuntu-latest
    container: { image: 'troupe/busybox:local', volumes: ['data:/data', 'both:/one', 'both:/two'] }
    steps: [run: 'echo has $(ls /data) and $(ls /two) .; touch /data/table /one/file; test -f /two/file']";
    let project = Project::start(ci, |config| config.node.labels = vec!["ubuntu-latest".to_owned()]).await;
    let push = async |change: &str| {
        project.commit("change", change);
        project.push().await
    };

    push("1").await.says(0, "volume data is empty and ends with the job").says(0, "--keep-volumes true");
    assert_eq!(line(&push("2").await, "has"), "and .");
    let is_gone = async || project.docker("volume ls -q").iter().all(|name| !name.ends_with("-both"));
    crate::setup_support::until("the shared volumes are removed", is_gone).await;

    project.team.set("repo add team/demo --keep-volumes true").await;
    let filled = push("3").await;
    let rerun = project.team.set(&format!("run rerun {} --fresh", filled.run["id"].as_str().unwrap())).await;
    let fresh = project.team.ended(rerun.trim()).await;
    assert_eq!(line(fresh.says(0, "this rerun is fresh"), "has"), "and .");
    assert_eq!(line(&push("4").await, "has"), "table and file .");
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_keeps_a_folder_named_workspace() {
    let steps = "
      - uses: actions/checkout@v4
      - { id: install, run: mkdir /workspace; cp package-lock.json /workspace/lock }
      - run: echo got $(cat /workspace/lock src/code)
    x-troupe: { setup: install }";
    let project = Project::reusing(&workflow(steps), |_| {}).await;
    let fresh = project.push().await;
    project.builder(&fresh).await.says(0, "stored the snapshot");

    project.commit("src/code", "code-2");
    let reused = project.push().await;
    assert_eq!(setup(&reused)["reuse"], "hit", "{:#}", setup(&reused));
    assert_eq!(line(&reused, "got"), "lock-1 code-2");
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn job_with_a_container_has_githubs_home_and_paths_if_it_can_create_them() {
    let steps = r#"
      - run: |
          test "$(cd /__w/demo/demo && pwd -P)" = "$GITHUB_WORKSPACE"
          touch ~/.npmrc; ls "$RUNNER_TOOL_CACHE"; cmp /github/workflow/event.json "$GITHUB_EVENT_PATH"
          echo home $HOME
    container: troupe/busybox:local"#;
    let project = Project::start(&workflow(steps), |_| {}).await;
    assert_eq!(line(&project.push().await, "home"), "/github/home");

    let steps = " [run: pwd]\n    container: { image: 'troupe/busybox:local', options: --user 1000 }";
    project.set_workflow(&workflow(steps));
    project.push().await.says(0, "its user is not root");
    project.stop().await;
}

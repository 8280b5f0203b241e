//! What a later push writes, and what its job sees of the job that has had the same files before.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use crate::setup_support::{self, Project, docker, line};
use crate::trust_support::Ended;

const FILES: usize = 300;
const WORKFLOW: &str = r#"on: push
jobs:
  test:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - { uses: actions/cache@v4, id: cache, with: { path: "deps\n~/far", key: both } }
      - if: steps.cache.outputs.cache-hit != 'true'
        run: cp -r many deps; cp -r many ~/far; ln deps/a/1 deps/a/twin
      - run: |
          tops="many deps $HOME/far"
          echo inodes $(for top in $tops; do stat -c %i $top/a/7; done)
          echo state $( (find $tops -type f | sort | xargs cat; find $tops | sort | xargs stat -c '%n %a %u') | md5sum)
          echo links $(stat -c %h deps/a/1) $(mv many moved && mv moved many && ln many/a/9 /tmp/link && echo work)
      - if: steps.cache.outputs.cache-hit == 'true'
        run: |
          for top in many deps ~/far; do
            cd $top/a
            touch -r 1 time; echo x >1; touch -r time 1
            chmod 600 2; rm 3; mv 4 5; mkdir new; echo x >new/file; chmod 700 .
            cd $GITHUB_WORKSPACE
          done
"#;

/// Lists the files of all spares, without git's index.
fn spare_files(project: &Project) -> BTreeMap<PathBuf, std::fs::Metadata> {
    let mut files = BTreeMap::new();
    let mut left = vec![project.team.node.data_dir().join("attempts/spares")];
    while let Some(path) = left.pop() {
        let found = path.symlink_metadata().unwrap();
        if found.is_file() {
            files.insert(path, found);
        } else if found.is_dir() && !path.ends_with(".git") {
            left.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
        }
    }
    files
}

/// Otherwise the node copies from its spares, and keeps them.
pub fn can_rename_into_containers(data: &Path) -> bool {
    let about = docker("info --format {{.Driver}},{{.DockerRootDir}}").remove(0);
    let (driver, directory) = about.split_once(',').unwrap();
    let device = |path: &Path| path.metadata().ok().map(|found| found.dev());
    driver.starts_with("overlay") && device(Path::new(directory)) == device(data)
}

#[tokio::test(flavor = "multi_thread")]
async fn later_push_writes_only_what_has_changed_and_sees_nothing_of_the_last_job() {
    let project = Project::start(WORKFLOW, |_| {}).await;
    let many = project.team.git.repo().join("many/a");
    std::fs::create_dir_all(&many).unwrap();
    (0..FILES)
        .for_each(|number| std::fs::write(many.join(number.to_string()), format!("{number:04}")).unwrap());
    project.commit("src/code", "first");
    let first = project.push().await;
    let can_rename = can_rename_into_containers(&project.team.node.data_dir());

    project.until_ready(["checkout", "cache"]).await;
    for turn in 0..3 {
        let before = spare_files(&project);
        let inode =
            |end: &str| before.iter().find(|(path, _)| path.ends_with(end)).unwrap().1.ino().to_string();
        let began = SystemTime::now();
        project.commit("src/code", &format!("code-{turn}"));
        let ended = project.push().await;

        assert_eq!(line(&ended, "state"), line(&first, "state"));
        assert_eq!(line(&ended, "links"), "2 work");
        let own = ["many/a/7", "deps/a/7", "far/a/7"].map(inode).join(" ");
        assert_eq!(line(&ended, "inodes") == own, can_rename, "{own}");

        project.until_ready(["checkout", "cache"]).await;
        let after = spare_files(&project);
        let written = Vec::from_iter(after.iter().filter(|(_, found)| found.created().unwrap() > began));
        let bytes: u64 = written.iter().map(|(_, found)| found.len()).sum();
        assert!(after.len() > 3 * FILES - 10 && after.len() < 4 * FILES, "{} files", after.len());
        assert!(written.len() <= 16 && bytes <= 100, "{bytes} bytes in {written:?}");
    }
    project.stop().await;
}

/// Each top has a file `a/7` that stays, and a file `a/1` that every job changes afterwards.
const USE_AND_CHANGE: &str = r#"
      - run: |
          echo inodes $(for top in $tops; do stat -c %i $top/a/7; done)
          echo state $(for top in $tops; do cat $top/a/*; find $top | sort | xargs stat -c '%n %a %u'; done | md5sum)
          test $GITHUB_RUN_NUMBER != 1 || exit 0
          for top in $tops; do echo x >$top/a/new; test -z "$CHANGES" || echo x >>$top/a/1; done"#;

/// Asserts that later pushes see what the first has, and that they get the same files if the node can rename them.
async fn assert_lent(project: &Project, first: &Ended, kind: &str) {
    let mut inodes = Vec::new();
    for turn in 0..3 {
        project.commit("src/code", &format!("code-{turn}"));
        let ended = project.push().await;
        assert_eq!(line(&ended, "state"), line(first, "state"), "{}", ended.logs[0]);

        project.until_ready([kind]).await;
        let spares = spare_files(project);
        let is_spare = |inode: &str| spares.values().any(|found| found.ino().to_string() == inode);
        inodes.extend(line(&ended, "inodes").split(' ').map(|inode| (inode.to_owned(), is_spare(inode))));
    }

    if can_rename_into_containers(&project.team.node.data_dir()) {
        assert!(inodes.iter().all(|(_, is_spare)| *is_spare), "{inodes:?}");
        assert_eq!(inodes[..inodes.len() / 3], inodes[inodes.len() / 3 * 2..]);
    }
}

fn workflow(env: &str, steps: &str) -> String {
    format!(
        "on: push\njobs:\n  test:\n    runs-on: linux\n    env: {{ {env} }}\n    steps:{steps}{USE_AND_CHANGE}"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_comes_back_with_the_stores_of_package_managers() {
    let env =
        "PATH: '/home/runner/work/demo/demo/bin:/bin', tops: node_modules /tmp/.cache/store, CHANGES: yes";
    let steps = "\n      - uses: actions/checkout@v4\n      - run: npm ci";
    let project = Project::reusing(&workflow(env, steps), |_| {}).await;
    let install = "for top in $tops; do mkdir -p $top/a; echo 1 >$top/a/1; echo 7 >$top/a/7; done";
    project.commit("more", install);

    let first = project.push().await;
    project.builder(&first).await.is("protected_ref", "succeeded");
    assert_lent(&project, &first, "snapshot").await;
    project.stop().await;
}

/// `scripts/dev/with-engine.sh docker` runs this on the containerd image store.
#[tokio::test(flavor = "multi_thread")]
async fn snapshot_is_built_without_an_export_of_its_image() {
    let now = || format!("{:.3}", std::time::UNIX_EPOCH.elapsed().unwrap().as_secs_f64());
    let began = now();
    let project = Project::reusing(setup_support::WORKFLOW, |_| {}).await;
    let first = project.push().await;
    project.builder(&first).await.is("protected_ref", "succeeded");

    let about = docker("info --format {{.Driver}}{{.DriverStatus}}").join(" ");
    let keeps_whole_files = about.starts_with("overlayfs") || about.contains("Native Overlay Diff true");
    let exports = project.docker(&format!("events --since {began} --until {} --filter event=export", now()));
    assert_eq!(exports.is_empty(), keeps_whole_files, "{about}");
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tool_comes_back_without_what_a_job_has_added() {
    let steps = "\n      - uses: team/setup-tool@v1";
    let project = Project::start(&workflow("tops: /opt/hostedtoolcache/tool/1", steps), |_| {}).await;
    let install = "test -d $tops && exit; mkdir -p $tops/a; echo 1 >$tops/a/1; echo 7 >$tops/a/7; touch $tops/a.complete";
    project.add_action("team/setup-tool", install, "");
    project.register_action("team/setup-tool").await;

    let first = project.push().await;
    assert_lent(&project, &first, "tool").await;
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn kept_downloads_come_back() {
    let steps = "\n      - uses: actions/checkout@v4
      - run: test $GITHUB_RUN_NUMBER != 1 || { mkdir -p $tops/a; echo 1 >$tops/a/1; echo 7 >$tops/a/7; }";
    let env = "CARGO_HOME: /tmp/cargo, tops: /tmp/cargo/registry/cache, CHANGES: yes";
    let project = Project::reusing(&workflow(env, steps), |_| {}).await;
    // Only files with the checksums of the lock file are kept.
    let one = "4355a46b19d348dc2f57c046f8ef63d4538ebb936000f3c9ee954a27460dd865";
    let seven = "10159baf262b43a92d95db59dae1f72c645127301661e0a3ce4e38b295a97c58";
    project.commit("Cargo.lock", &format!("checksum = \"{one}\"\nchecksum = \"{seven}\"\n"));

    let first = project.push().await;
    assert_lent(&project, &first, "directory").await;
    project.stop().await;
}

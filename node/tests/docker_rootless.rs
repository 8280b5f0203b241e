//! Jobs with a rootless Docker engine, which every new repository gets.

mod builders;
mod mirrors;

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use domain::CacheEntry;
use serde_json::json;

use crate::docker_engines::CAPABILITIES;
use crate::docker_images::{SIDE, push_branch};
use crate::docker_trees::can_rename_into_containers;
use crate::run_support::{Checkout, done};
use crate::setup_support::{MAIN, Project, docker, line, until};
use crate::support::{SECRET, sign};
use crate::trust_support::{Ended, FILE};

const IMAGE: &str = "troupe/runner-small:local";

/// The stamp differs whenever its layer is built. Removing a file tests the marks of the overlay file system.
const DOCKERFILE: &str = r#"FROM scratch
COPY busybox /bin/
RUN ["/bin/busybox", "--install", "/bin"]
COPY lock /
RUN cat /proc/sys/kernel/random/uuid >/stamp && rm /bin/yes
COPY source /app/"#;

const WRITABLE_CONTEXT: &str = "RUN --mount=type=bind,target=/context,rw touch /context/new";

const BUILD: &str = "on: [push, pull_request]
jobs:
  test:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - run: |
          docker build --quiet --tag app .
          echo stamp $(docker run --rm app sh -c 'test ! -e /bin/yes && cat /stamp')";

async fn project(workflow: &str, slots: u16) -> Project {
    let project = Project::start(workflow, |config| {
        config.runner.default_image = IMAGE.to_owned();
        config.node.slots = slots;
    });
    let project = project.await;
    let busybox =
        Command::new("docker").args(["run", "--rm", "troupe/busybox:local", "cat", "/bin/busybox"]).output();
    let path = project.team.git.repo().join("busybox");
    std::fs::write(&path, busybox.unwrap().stdout).unwrap();
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).unwrap();
    for (path, text) in [("Dockerfile", DOCKERFILE), ("lock", "1"), ("source", "1")] {
        project.commit(path, text);
    }
    project
}

fn local_run(checkout: &Checkout, image: &str, options: &[&str]) -> Command {
    let label = format!("ubuntu-latest={image}");
    let mut command = checkout.run(&[&[FILE, "--label", &label], options].concat());
    command.env("TROUPE_RUNNER__ENGINE_IMAGE", "troupe/engine:local");
    command.env("TROUPE_RUNNER__ENGINE_CAPABILITIES", CAPABILITIES);
    command
}

fn run_locally(options: &[&str]) {
    let checkout = Checkout::of(&[(FILE, include_str!("inputs/docker/folders-and-services.yml"))]);
    let ended = done(local_run(&checkout, IMAGE, options));
    assert_eq!(ended.code, Some(0), "{}{}", ended.stdout, ended.stderr);
    checkout.assert_nothing_kept();
}

#[tokio::test(flavor = "multi_thread")]
async fn rootless_engine_sees_a_folder_that_the_job_has_named_workspace() {
    let build = BUILD
        .replace("docker build", "sudo mkdir -m 777 /workspace; echo 2 >/workspace/source; docker build");
    let steps = "
          echo got $(docker run --rm --volume $PWD:/w --volume /workspace:/own app cat /w/source /own/source)";
    let project = project(&format!("{build}{steps}"), 1).await;
    assert_eq!(line(&project.push().await, "got"), "1 2");
    project.stop().await;
}

#[test]
fn rootless_engine_sees_the_folders_and_services_of_its_job() {
    run_locally(&[]);
}

#[test]
fn rootful_engine_sees_the_folders_and_services_of_its_job() {
    run_locally(&["--docker"]);
}

/// Gives the daemon the lowest API version of Docker 29.1.
const STRICT_ENGINE: &str = r#"USER root
RUN daemon=$(command -v dockerd) && ln "$daemon" /usr/bin/real-dockerd && rm "$daemon" && printf '%s\n' '#!/bin/sh' \
    'export DOCKER_MIN_API_VERSION="${DOCKER_MIN_API_VERSION-1.44}"' 'exec real-dockerd "$@"' >"$daemon" && chmod +x "$daemon"
USER runner"#;

#[test]
fn old_and_new_clients_treat_a_service_as_an_ordinary_container() {
    let checkout = Checkout::of(&[
        (FILE, include_str!("inputs/docker/service-commands.yml")),
        ("image/Dockerfile", &format!("FROM {IMAGE}\n{STRICT_ENGINE}")),
    ]);
    let image = format!("troupe-test/strict-engine:{}", std::process::id());
    let built =
        Command::new("docker").args(["build", "--tag", &image]).arg(checkout.path("image")).output().unwrap();
    assert!(built.status.success(), "{built:?}");
    let ended = done(local_run(&checkout, &image, &[]));
    Command::new("docker").args(["rmi", &image]).output().unwrap();
    assert_eq!(ended.code, Some(0), "{}{}", ended.stdout, ended.stderr);
    assert!(
        ended.stdout.contains("Docker: cannot copy files of a service that is stopped"),
        "{}",
        ended.stdout
    );
}

/// The node gets a network namespace whose links lead nowhere. The bridge stands for a network of containers.
#[test]
fn networks_of_a_job_and_its_engine_take_the_mtu_of_the_route() {
    let checkout = Checkout::of(&[(FILE, include_str!("inputs/docker/small-mtu.yml"))]);
    let routes = r#"ip link set lo up
        ip link add inner up mtu 1100 type bridge; ip route add 198.18.0.0/24 dev inner
        ip link add uplink up mtu 1400 type bridge; ip route add default dev uplink
        ip route add default dev uplink mtu 1280 table 7
        exec "$@""#;
    for options in [&[][..], &["--docker"]] {
        let run = local_run(&checkout, IMAGE, options);
        let mut command = Command::new("unshare");
        command.args(["--net", "sh", "-ec", routes, "sh"]).arg(run.get_program()).args(run.get_args());
        command
            .envs(run.get_envs().filter_map(|(name, value)| Some((name, value?))))
            .current_dir(checkout.path(""));
        let ended = done(command);
        assert_eq!(ended.code, Some(0), "{}{}", ended.stdout, ended.stderr);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn job_and_containers_share_ports_files_and_memory() {
    let project = project(include_str!("inputs/docker/one-machine.yml"), 1).await;
    project.push().await;
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn folders_share_files_but_no_sockets() {
    let project = project(include_str!("inputs/docker/relayed-folders.yml"), 1).await;
    project.push().await;
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn context_that_a_step_mounts_writable_is_not_kept() {
    let count = "$(docker buildx du --verbose | grep -m1 -c 'local source for context' || true)";
    let counting = format!("before={count}; docker build --quiet --tag app .; echo contexts $before {count}");
    let project = project(&BUILD.replace("docker build --quiet --tag app .", &counting), 1).await;
    project.commit("Dockerfile", &format!("{DOCKERFILE}\n{WRITABLE_CONTEXT}"));
    let first = stamp(&project.push().await);
    let second = push_branch(&project, SIDE).await;
    assert_eq!(stamp(&second), first);
    assert_eq!(line(&second, "contexts"), "0 1");
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fork_is_told_how_to_get_an_engine() {
    let project = project("on: pull_request\njobs: {a: {runs-on: linux, steps: [run: docker ps]}}", 1).await;
    let team = &project.team;
    team.commit_at("refs/pull/7/head", "of a fork");
    let ended = team.run("pull_request", &team.pull_request(7, "eve/demo")).await;
    ended
        .is("fork", "failed")
        .says(0, "Error response from daemon: runs of the trust level `fork` get no Docker");
    ended.says(0, "`troupe repo add team/demo --rootless-docker all`");
    project.stop().await;
}

/// Waits until a job has created this file in its workspace, and returns its path.
async fn file_of_job(project: &Project, name: &str) -> PathBuf {
    let in_container = |id: &String| {
        let process = docker(&format!("inspect --format {{{{.State.Pid}}}} {id}")).concat();
        let file = Path::new("/proc").join(process).join("root/home/runner/work/demo/demo").join(name);
        file.exists().then_some(file)
    };
    // On a node without root, the workspace is a mount.
    let on_node = || {
        let attempts = std::fs::read_dir(project.team.node.data_dir().join("attempts")).ok()?;
        attempts
            .flatten()
            .map(|attempt| attempt.path().join("workspace").join(name))
            .find(|file| file.exists())
    };
    let find = || on_node().or_else(|| project.docker("ps --quiet").iter().find_map(in_container));
    until(&format!("a job has created {name}"), async || find().is_some()).await;
    find().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn engine_starts_at_first_use_and_sees_neither_the_node_nor_another_job() {
    let marker = tempfile::NamedTempFile::new().unwrap();
    std::fs::set_permissions(marker.path(), std::fs::Permissions::from_mode(0o644)).unwrap();
    let workflow = r#"on: push
jobs:
  looker:
    runs-on: linux
    services: { own: { image: troupe/busybox:local, command: sleep 600 } }
    steps:
      - uses: actions/checkout@v4
      - run: touch idle; until test -s idle; do sleep 0.1; done
      - run: |
          docker build --quiet --tag app .
          echo containers $(docker ps --all --no-trunc --format '{{.Command}}') end
          echo neighbour $(docker inspect $(cat idle) 2>&1 >/dev/null | grep -c -i 'no such object')
          inside() { docker run --rm --privileged --pid host --network host --volume /:/host app sh -c "$1"; }
          echo marker $(inside 'ls /host/MARKER /proc/*/root/MARKER 2>/dev/null') end
          echo processes $(inside 'ps | grep -c "[s]leep 60"')
          echo root $(inside 'head -1 /proc/self/uid_map')
          echo permit $(inside 'mount -o remount,bind,rw /host/troupe/permit 2>/dev/null || echo locked')
  neighbour:
    runs-on: linux
    services: { other: { image: troupe/busybox:local, command: sleep 601 } }
    steps:
      - uses: actions/checkout@v4
      - run: |
          docker build --quiet --tag app .
          docker run --detach app sleep 602
          touch busy; while test -e busy; do sleep 0.1; done"#;
    let project = project(&workflow.replace("/MARKER", marker.path().to_str().unwrap()), 2).await;
    let runs = project.team.send("push", &project.team.push_of(MAIN, "ann")).await;
    let busy = file_of_job(&project, "busy").await;
    let idle = file_of_job(&project, "idle").await;
    let with_role =
        |role: &str| project.docker(&format!("ps --all --quiet --filter label=troupe.part={role}"));
    assert_eq!(with_role("rootless-engine").len(), 1, "only the neighbour has used Docker");
    std::fs::write(idle, [with_role("service:other"), with_role("rootless-engine")].concat().join(" "))
        .unwrap();
    until("the service is removed", async || with_role("service:own").is_empty()).await;
    std::fs::remove_file(busy).unwrap();
    let ended = project.team.ended(&runs[0]).await;
    ended.is("protected_ref", "succeeded");
    assert_eq!(line(&ended, "containers").matches("sleep 60").count(), 1, "only its own service");
    assert!(line(&ended, "containers").contains("sleep 600"));
    assert_eq!(
        ["neighbour", "marker", "processes", "permit"].map(|word| line(&ended, word)),
        ["2", "end", "0", "locked"]
    );
    assert!(line(&ended, "root").starts_with("0 ") && !line(&ended, "root").starts_with("0 0 "));
    project.stop().await;
}

fn kept_layers(project: &Project) -> Vec<CacheEntry> {
    let state = project.team.node.store().state();
    let all = state.caches.iter().map(|(_, entry)| entry.clone());
    all.filter(|entry| entry.is_layer_set()).collect()
}

fn stamp(ended: &Ended) -> String {
    line(ended, "stamp").to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn next_job_gets_the_built_layers_but_another_repository_does_not() {
    let project = project(BUILD, 1).await;
    let first = stamp(&project.push().await);
    project.commit("source", "2");
    assert_eq!(stamp(push_branch(&project, SIDE).await.says(0, "has the layers of refs/heads/main")), first);
    project.commit("source", "3");
    assert_eq!(stamp(push_branch(&project, SIDE).await.says(0, "has the layers of refs/heads/side")), first);
    assert_eq!(kept_layers(&project).len(), 2, "the newer layers of a ref replace its older ones");

    let team = &project.team;
    team.register("team/other", json!({ "clone_url": team.url("team/demo") })).await;
    let body = team.push_of(SIDE, "ann").to_string();
    let answer = team.node.hook("team/other", &body, "other", "push", Some(&sign(SECRET, &body))).await;
    let runs = team.node.runs_of(&answer.json::<serde_json::Value>().await.unwrap()["delivery"]).await;
    assert_ne!(stamp(team.ended(&runs[0]).await.is("branch", "succeeded")), first);
    project.stop().await;
}

/// The stamp stands for a release that a step has downloaded.
#[tokio::test(flavor = "multi_thread")]
async fn main_builds_afresh_and_saves_layers_only_when_branches_gain() {
    let project = project(BUILD, 1).await;
    let team = &project.team;
    let first = stamp(project.push().await.says(0, "kept the built layers"));
    let kept = kept_layers(&project);

    project.commit("source", "2");
    let second = project.push().await;
    assert_ne!(stamp(second.says(0, "protected refs build afresh")), first);
    assert_eq!(kept_layers(&project), kept);

    let rerun = team.set(&format!("run rerun {} --fresh", second.run["id"].as_str().unwrap())).await;
    let fresh = stamp(team.ended(rerun.trim()).await.says(0, "kept the built layers"));
    assert_eq!(stamp(&push_branch(&project, SIDE).await), fresh);
    project.stop().await;
}

/// Returns the digests of the large layers of all scopes.
fn large_layers(project: &Project) -> BTreeSet<[u8; 32]> {
    let state = project.team.node.store().state();
    let large = state.caches.iter().filter(|(_, entry)| entry.version == CacheEntry::LAYER);
    large.map(|(_, entry)| entry.digest).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn large_layers_are_stored_once_and_lent_until_a_job_changes_them() {
    let change = "
          test ! -e change || docker run --rm --volume /var/lib/docker:/data app sh -c 'echo >>$(ls /data/*/*/diff/large)'";
    let look = "\n          echo size $(docker run --rm app stat -c %s /large)";
    let project = project(&format!("{BUILD}{look}{change}"), 1).await;
    let team = &project.team;
    project.commit(
        "Dockerfile",
        &DOCKERFILE
            .replace("COPY lock", "RUN head -c 9000000 /dev/urandom >/large && rm /bin/true\nCOPY lock"),
    );
    project.push().await;
    let first = large_layers(&project);
    assert_eq!(first.len(), 3, "busybox, its links and the large file");

    let unpacks_large = |ended: &Ended| {
        assert_eq!(line(ended, "size"), "9000000");
        let (_, sizes) = ended.logs[0].split_once("has the layers of ").unwrap();
        sizes.lines().next().unwrap().contains("MiB to unpack")
    };
    let can_lend = can_rename_into_containers(&team.node.data_dir());
    project.commit("source", "2");
    assert_eq!(unpacks_large(&push_branch(&project, SIDE).await), !can_lend);
    assert_eq!(large_layers(&project), first);

    project.commit("change", "");
    assert_eq!(unpacks_large(&push_branch(&project, SIDE).await), !can_lend);
    assert!(unpacks_large(&push_branch(&project, SIDE).await), "the changed layer has not come back");
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn layers_have_the_scopes_of_caches_and_damage_is_a_miss() {
    let project = project(BUILD, 1).await;
    let team = &project.team;
    let of_main = stamp(&project.push().await);
    assert_eq!(stamp(&push_branch(&project, SIDE).await), of_main);
    assert_eq!(kept_layers(&project).len(), 1, "that job has built nothing new");

    project.commit("lock", "2");
    let of_side = stamp(&push_branch(&project, SIDE).await);
    let of_other = stamp(&push_branch(&project, "refs/heads/other").await);
    assert!(of_side != of_main && of_other != of_side, "a branch takes nothing from its sibling");

    let blobs = storage::blobs::Blobs::new(team.node.data_dir().join("blobs"));
    for entry in kept_layers(&project) {
        assert!(blobs.path(&entry.digest).exists());
        std::fs::write(blobs.path(&entry.digest), "damaged").unwrap();
    }
    assert_ne!(stamp(&push_branch(&project, SIDE).await), of_side);
    project.stop().await;
}

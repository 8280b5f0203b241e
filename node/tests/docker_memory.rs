//! The one memory limit of a job's containers, and the idle memory of jobs without a size.

use std::path::PathBuf;
use std::process::Command;

use crate::setup_support::{MAIN, Project, docker, line, until};
use crate::trust_support::comment;

#[tokio::test(flavor = "multi_thread")]
async fn job_services_and_container_steps_draw_on_one_limit() {
    // The service holds 100 MiB in a file, so the kernel chooses the step that asks for more.
    let workflow = "on: push
jobs:
  test:
    runs-on: linux
    x-troupe: {resources: {memory: 300Mi, cpus: 0.25}}
    services:
      idle: {image: 'troupe/busybox:local', command: sleep 600}
      store:
        image: troupe/busybox:local
        command: sh -c 'dd if=/dev/zero of=/dev/shm/data bs=1M count=100; touch /ready; sleep 600'
        options: --health-cmd 'test -e /ready' --health-interval 500ms --health-retries 900
    steps:
      - run: dd if=/dev/zero of=/dev/null bs=150M count=1; echo fits 150
      - id: step
        uses: docker://troupe/busybox:local
        with: {args: dd if=/dev/zero of=/dev/null bs=230M count=1}
        continue-on-error: true
      - run: echo container-step ${{ steps.step.outcome }}; until [ -e /tmp/go ]; do sleep 0.1; done
      - run: dd if=/dev/zero of=/dev/null bs=230M count=1";
    let project = Project::start(workflow, |_| {}).await;
    let team = &project.team;
    let runs = team.send("push", &team.push_of(MAIN, "ann")).await;
    let job = running_job(&project).await;
    let group = docker(&format!("inspect --format {{{{.HostConfig.CgroupParent}}}} {job}")).concat();
    assert!(cpu_weight_percent(&group) < 50, "a quarter of a CPU weighs less than the default");
    docker(&format!("exec {job} touch /tmp/go"));

    let ended = team.ended(&runs[0]).await;
    ended.is("protected_ref", "failed");
    assert_eq!([line(&ended, "fits"), line(&ended, "container-step")], ["150", "failure"]);
    assert!(ended.run.to_string().contains("killed a process; the job has 300 MiB"), "{:#}", ended.run);
    project.stop().await;
    assert!(group_folders(&group).is_empty(), "{group}");
}

#[tokio::test(flavor = "multi_thread")]
async fn job_without_a_size_has_idle_memory_until_another_job_needs_it() {
    let alone = "on: [push, issue_comment]
jobs:
  a: {runs-on: linux, steps: [run: dd if=/dev/zero of=/dev/null bs=1300M count=1]}";
    let project = Project::start(alone, |config| {
        config.node.slots = 2;
        config.node.cpu_millis = 2000;
        config.node.memory_mib = 2048;
    })
    .await;
    project.push().await.says(0, "up to 1.0 GiB more memory while it is idle");
    let of_stranger = project.team.run("issue_comment", &comment()).await;
    of_stranger.is("outside_event", "failed");
    assert!(of_stranger.run.to_string().contains("out of memory"), "{:#}", of_stranger.run);

    // `dd` holds its memory until its output is read.
    project.set_workflow(
        "on: push
jobs:
  a:
    runs-on: linux
    steps:
      - run: dd if=/dev/zero bs=1300M count=1 | (until [ -e /tmp/go ]; do sleep 0.1; done; cat >/dev/null)
  b:
    runs-on: linux
    steps:
      - run: dd if=/dev/zero bs=900M count=1 | (until [ -e /tmp/go ]; do sleep 0.1; done; pidof dd)",
    );
    let team = &project.team;
    let runs = team.send("push", &team.push_of(MAIN, "ann")).await;
    let path = format!("/v1/jobs/{}.0/attempts", runs[0]);
    let has_ended = |attempts: &serde_json::Value| attempts["items"][0]["outcome"].is_string();
    let attempts = team.node.get_until(&path, "the borrower ends", has_ended).await;
    let borrower = &attempts["items"][0];
    assert_eq!(borrower["outcome"], "lost");
    assert!(
        borrower.to_string().contains("its share is 1024 MiB, and the rest was no longer idle"),
        "{attempts:#}"
    );

    // The second attempt reserves the whole node, so it follows the neighbour.
    let run_path = format!("/v1/runs/{}", runs[0]);
    until("the neighbour and the second attempt end", async || {
        for container in project.docker("ps -q") {
            docker(&format!("exec {container} touch /tmp/go"));
        }
        team.node.get(&run_path).await.1["outcome"].is_string()
    })
    .await;

    let ended = team.ended(&runs[0]).await;
    ended.is("protected_ref", "succeeded");
    assert_eq!(ended.run["jobs"][0]["attempts"], 2);
    assert_eq!(ended.run["jobs"][1]["attempts"], 1);
    project.stop().await;
}

async fn running_job(project: &Project) -> String {
    let wait = fixtures::wait::Wait::long("the job's container runs");
    wait.until(async || project.docker("ps -q --filter label=troupe.part=job").pop()).await
}

fn group_folders(parent: &str) -> Vec<PathBuf> {
    let name = parent.rsplit('/').next().unwrap();
    let found = Command::new("find").args(["/sys/fs/cgroup", "-name", name]).output().unwrap();
    String::from_utf8(found.stdout).unwrap().lines().map(PathBuf::from).collect()
}

fn cpu_weight_percent(parent: &str) -> u32 {
    let read = |file: PathBuf| std::fs::read_to_string(file).ok()?.trim().parse::<u32>().ok();
    let percent = |folder: &PathBuf| {
        read(folder.join("cpu.weight")).or_else(|| Some(read(folder.join("cpu.shares"))? * 100 / 1024))
    };
    group_folders(parent).iter().find_map(percent).unwrap()
}

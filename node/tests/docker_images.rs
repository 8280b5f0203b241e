//! The images of jobs and of Dockerfile actions are those that a fresh machine would get.

use std::time::UNIX_EPOCH;

use crate::setup_support::{Project, docker, line, until};
use crate::trust_support::Ended;

pub const SIDE: &str = "refs/heads/side";

/// Pushes an unprotected branch with the files of `main`, and waits for its run, which must succeed.
pub async fn push_branch(project: &Project, git_ref: &str) -> Ended {
    project.team.commit_at(git_ref, &format!("{:?}", UNIX_EPOCH.elapsed().unwrap()));
    let ended = project.team.push(git_ref).await;
    ended.is("branch", "succeeded");
    ended
}

/// A registry on loopback. Removes the images that it has made when it is dropped.
pub struct TestRegistry {
    container: String,
    pub address: String,
    images: Vec<String>,
}

impl TestRegistry {
    pub fn start() -> Self {
        let container = docker("run -d --rm -p 127.0.0.1::5000 troupe/registry:local").concat();
        let address = docker(&format!("port {container} 5000")).concat();
        Self { container, address, images: Vec::new() }
    }

    /// Pushes an image with the variable VERSION, and leaves no copy in the engine. Returns its name.
    pub async fn publish(&mut self, name: &str, version: u8) -> String {
        let image = format!("{}/{name}", self.address);
        let container = docker(&format!("create -e VERSION={version} troupe/busybox:local sh")).concat();
        let id = docker(&format!("commit {container} {image}")).concat();
        docker(&format!("rm {container}"));

        let push = async || docker(&format!("push {image}")).concat().contains("digest: ");
        until("the registry takes the image", push).await;
        docker(&format!("rmi {image}"));
        self.images.push(id);
        image
    }

    fn stop(&self) {
        docker(&format!("kill {}", self.container));
    }
}

impl Drop for TestRegistry {
    fn drop(&mut self) {
        self.stop();
        docker(&format!("rmi -f {}", self.images.join(" ")));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn job_gets_the_image_of_the_registry_after_a_pull_by_hand_and_a_tag_gets_none_in_an_outage() {
    let mut registry = TestRegistry::start();
    let image = registry.publish("tools:latest", 1).await;
    docker(&format!("pull {image}"));
    let by_hand = docker(&format!("inspect --format {{{{.Id}}}} {image}")).concat();
    registry.publish("tools:latest", 2).await;
    docker(&format!("tag {by_hand} {image}"));
    let workflow = format!(
        "on: push
jobs:
  test:
    runs-on: linux
    container: '{image}'
    steps:
      - run: echo container $VERSION
      - {{ uses: 'docker://{image}', with: {{ args: 'sh -c \"echo step $VERSION\"' }} }}"
    );
    let project = Project::start(&workflow, |_| {}).await;

    let ended = project.push().await;
    assert_eq!([line(&ended, "container"), line(&ended, "step")], ["2", "2"]);

    registry.stop();
    project.commit("other", "1");
    assert_eq!(line(project.push().await.says(0, "as its registry confirmed it"), "container"), "2");

    project.team.commit_at("refs/tags/v1", "");
    let release = project.team.push("refs/tags/v1").await;
    assert_eq!(release.says(0, "cannot pull image").run["outcome"], "failed");
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn main_builds_a_dockerfile_action_afresh_and_a_branch_takes_its_image() {
    let workflow =
        "on: push\njobs: {test: {runs-on: linux, steps: [uses: actions/checkout@v4, uses: ./action]}}";
    let project = Project::start(workflow, |_| {}).await;
    project.commit("action/action.yml", "runs: { using: docker, image: Dockerfile }");
    project.commit(
        "action/Dockerfile",
        "FROM troupe/busybox:local\nRUN cat /proc/sys/kernel/random/uuid >/stamp\nCMD echo stamp $(cat /stamp)",
    );

    let first = project.push().await;
    project.commit("other", "1");
    let second = project.push().await;
    assert_ne!(line(&second, "stamp"), line(&first, "stamp"));
    assert_eq!(line(&push_branch(&project, SIDE).await, "stamp"), line(&second, "stamp"));
    project.stop().await;
}

//! The kept layers of the builders that `docker/setup-buildx-action` creates.

use super::{DOCKERFILE, IMAGE, WRITABLE_CONTEXT, kept_layers, stamp};
use crate::docker_engines::CAPABILITIES;
use crate::docker_images::{SIDE, push_branch};
use crate::setup_support::{Project, docker, line};

const WORKFLOW: &str =
    "on: push\njobs: {test: {runs-on: linux, steps: [uses: actions/checkout@v4, run: sh -e build.sh]}}";

fn add_builder(project: &Project, image: &str, script: &str) {
    docker(&format!("save --output {} {image}", project.team.git.repo().join("image.tar").display()));
    project.commit("build.sh", script);
}

async fn project_with_played_builder() -> Project {
    let project = Project::start(WORKFLOW, |config| {
        config.runner.default_image = IMAGE.to_owned();
        config.runner.engine_image = "troupe/engine:local".to_owned();
        config.runner.engine_capabilities = serde_json::from_str(CAPABILITIES).unwrap();
    });
    let project = project.await;
    project.commit("source", "1");
    add_builder(&project, "troupe/busybox:local", include_str!("../inputs/docker/builder.sh"));
    project
}

#[tokio::test(flavor = "multi_thread")]
async fn next_builder_has_the_state_of_the_last_in_the_same_kind_of_engine() {
    let project = project_with_played_builder().await;
    let rootless = stamp(project.push().await.says(0, "kept the built layers"));
    project.commit("other", "1");
    assert_eq!(stamp(&push_branch(&project, SIDE).await), rootless);
    assert_eq!(kept_layers(&project).len(), 1, "that job has built nothing new");

    project.team.set("repo add team/demo --docker true").await;
    project.commit("stay", "");
    let rootful = stamp(project.push().await.says(0, "kept the built layers"));
    assert_ne!(rootful, rootless);
    project.commit("source", "2");
    assert_eq!(stamp(push_branch(&project, SIDE).await.says(0, "kept the built layers")), rootful);
    project.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn builder_starts_empty_for_main_and_for_a_tag() {
    for engine in ["--rootless-docker trusted", "--docker true"] {
        let project = project_with_played_builder().await;
        let team = &project.team;
        team.set(&format!("repo add team/demo {engine}")).await;
        let first = stamp(project.push().await.says(0, "kept the built layers"));
        project.commit("source", "2");
        assert_ne!(stamp(project.push().await.says(0, "protected refs build afresh")), first);
        team.commit_at("refs/tags/v1", "");
        assert_ne!(stamp(team.push("refs/tags/v1").await.says(0, "tags always run fresh")), first);
        project.stop().await;
    }
}

/// Nothing listens at the image's registry, so Buildx takes the local image.
const REAL_BUILD: &str = "docker load --quiet --input image.tar
docker tag troupe/buildkit:local localhost:1/buildkit
name=builder-$(cat /proc/sys/kernel/random/uuid)
docker buildx create --name $name --driver docker-container --driver-opt image=localhost:1/buildkit --use
docker buildx inspect --bootstrap
contexts() { docker buildx du --verbose | grep -m1 -c 'local source for context' || true; }
before=$(contexts)
docker buildx build --load --tag app .
echo contexts $before $(contexts)
docker buildx rm $name
docker run --rm app sh -ec 'test ! -e /bin/yes; echo stamp $(cat /stamp); echo sources $(cat /sources)'";

#[tokio::test(flavor = "multi_thread")]
async fn real_buildkit_keeps_layers_and_cache_mounts() {
    let project = super::project(WORKFLOW, 1).await;
    let step = "RUN --mount=type=cache,target=/cache cat /app/source >>/cache/sources && cp /cache/sources /";
    project.commit("Dockerfile", &format!("{DOCKERFILE}\n{step}\n{WRITABLE_CONTEXT}"));
    add_builder(&project, "troupe/buildkit:local", REAL_BUILD);
    let first = stamp(project.push().await.says(0, "kept the built layers"));
    project.commit("source", "2");
    let second = push_branch(&project, SIDE).await;
    assert_eq!(stamp(&second), first);
    assert_eq!([line(&second, "sources"), line(&second, "contexts")], ["1 2", "0 1"]);
    assert_eq!(line(&project.push().await, "sources"), "2", "main has an empty cache mount");
    project.stop().await;
}

//! Pushes whose jobs run in real containers.

use super::*;

#[tokio::test]
async fn checkout_belongs_to_the_image_user() {
    let image = format!("troupe/as-a-user-{}:local", std::process::id());
    let docker =
        |args: &[&str]| assert!(Process::new("docker").args(args).output().unwrap().status.success());
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("Dockerfile"), "FROM troupe/busybox:local\nUSER 1234:567\n").unwrap();
    docker(&["build", "-q", "-t", &image, dir.path().to_str().unwrap()]);
    let node = start(dir.path(), true).await;
    let script = "touch folder/new .git/new && echo changed >folder/hello.txt && stat -c %u:%g . folder .git";
    let workflow = format!(
        "on: push\njobs:\n  build:\n    runs-on: linux\n    container: {image}\n    steps:\n      \
         - uses: actions/checkout@v4\n      - run: {script}\n      - uses: actions/checkout@v4\n        \
         with: {{ path: a/b }}\n      - run: touch a/new a/b/new a/b/folder/new\n"
    );
    let (state, run) = push(&node, &workflow).await;
    let attempt = AttemptId { job: JobId { run, index: 0 }, number: 1 };
    let output = node.output(attempt).await;
    let notice = "troupe: /github/home and /__w are missing, because the container is read-only or its user is not root";
    assert_eq!(output, format!("{notice}\n1234:567\n1234:567\n1234:567\n"));
    let made = state.attempts.get(&attempt).unwrap();
    assert_eq!(made.outcome, Some(Outcome::Succeeded), "{made:?}");
    node.end().await;
    docker(&["image", "rm", &image]);
}

#[tokio::test]
async fn push_is_built_in_containers() {
    pushed(true).await;
}

#[tokio::test]
async fn composite_and_docker_actions_of_another_repository_run_in_containers() {
    let dir = tempfile::tempdir().unwrap();
    let steps = "[{id: s, uses: acme/tools/steps@v1}, {id: b, uses: acme/tools/built@v1, with: {to: '${{ steps.s.outputs.it }}'}}, {run: 'echo ${{ steps.b.outputs.it }}'}]";
    let log = published_actions::used(dir.path(), true, steps).await;
    let first_output = log.lines().find(|line| !line.starts_with("troupe: "));
    assert_eq!(first_output, Some("from the action"), "{log}");
    assert!(log.ends_with("built for made\nmade\n"), "{log}");
}

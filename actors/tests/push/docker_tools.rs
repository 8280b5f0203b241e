//! The volume that keeps installed tools for the jobs of the default branch.

use std::os::unix::fs::PermissionsExt;

use super::*;

fn docker(args: &[&str]) -> String {
    let output = Process::new("docker").args(args).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test]
async fn installed_tools_stay_until_the_image_changes_or_the_shadow_ends() {
    let dir = tempfile::tempdir().unwrap();
    let program = dir.path().join("provided/node24/bin/node");
    std::fs::create_dir_all(program.parent().unwrap()).unwrap();
    std::fs::write(
        &program,
        "#!/bin/sh\ncd $RUNNER_TOOL_CACHE; echo $(ls /troupe/tools) *; touch /troupe/tools/installed\n",
    )
    .unwrap();
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();
    let node = start(dir.path(), true).await;
    let image = format!("troupe/tools-{}:local", node.node);
    let steps = "[{uses: actions/checkout@v4}, {uses: ./setup}]";
    let (server, _) = repository(
        &node,
        &format!("on: push\njobs: {{a: {{runs-on: linux, container: '{image}', steps: {steps}}}}}"),
    );
    let commit = server.commit("setup/action.yml", "runs: {using: node24, main: main.js}").unwrap();
    let context = dir.path().join("image");
    let mut images = Vec::new();
    let mut seen = String::new();
    std::fs::create_dir(&context).unwrap();
    for (delivery, tool) in (1..).zip(["old", "old", "new"]) {
        let text = format!("FROM troupe/busybox:local\nWORKDIR /opt/hostedtoolcache/{tool}\n");
        std::fs::write(context.join("Dockerfile"), text).unwrap();
        images.push(docker(&["build", "-q", "-t", &image, context.to_str().unwrap()]));
        seen += &node.build(delivery, commit.clone()).await;
    }
    // Another image gives both kinds of runs an empty volume.
    std::fs::write(
        context.join("Dockerfile"),
        "FROM troupe/busybox:local\nWORKDIR /opt/hostedtoolcache/last\n",
    )
    .unwrap();
    docker(&["build", "-q", "-t", &image, context.to_str().unwrap()]);
    let mut finds_tool = Vec::new();
    for (delivery, is_shadow) in (4..).zip([true, true, false]) {
        let shadow = is_shadow.then_some(domain::Shadow { has_secrets: false });
        node.copy.apply(state_machine::SetShadow { repo: REPO, shadow }.into());
        let commit = server.commit("change", &format!("{delivery}")).unwrap();
        finds_tool.push(node.build(delivery, commit).await.contains("installed last"));
    }
    let label = format!("--filter=label=troupe.node={}", node.node);
    node.end().await;
    for volume in docker(&["volume", "ls", "-q", &label]).lines() {
        docker(&["volume", "rm", volume]);
    }
    docker(&["rmi", images[0].trim(), images[2].trim(), &image]);
    assert_eq!(seen, "old\ninstalled old\nnew\n");
    assert_eq!(finds_tool, [false, true, false]);
}

//! Each cell of the table in docs/operations/security.md, with real containers: a run of every level tries every resource.

use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use domain::{Resource, TrustLevel};
use fixtures::MockForge;
use node::config::{Devices, Executor, Role};
use serde_json::json;

use crate::docker_engines::CAPABILITIES;
use crate::trust_support::{FILE, Team, comment};

/// Steps that print `has RESOURCE` if they get it. They go on after a failure. A new resource needs some here.
fn probe(resource: Resource) -> String {
    let run = |test: &str| format!("{{run: '{test} && echo has {resource:?} || true'}}");
    let after = |uses: &str, with: &str, test: &str| {
        format!("{{uses: {uses}, with: {{{with}}}, continue-on-error: true}}, {}", run(test))
    };
    match resource {
        Resource::Secrets => run("test -n \"${{ secrets.KEY }}\""),
        Resource::Submodules => {
            after("actions/checkout@v4", "submodules: true, path: all", "test -f all/lib/NOTE")
        }
        Resource::IdentityTokens => run(
            "wget -qO /dev/null --header \"Authorization: bearer $ACTIONS_ID_TOKEN_REQUEST_TOKEN\" $ACTIONS_ID_TOKEN_REQUEST_URL",
        ),
        Resource::OtherArtifacts => after(
            "actions/download-artifact@v4",
            "name: a, run-id: '${{ vars.FIRST }}', github-token: x",
            "test -f a",
        ),
        Resource::CacheWrites => {
            let with = "path: README, key: 'k${{ github.run_id }}'";
            let restored = after("actions/cache/restore@v4", with, "test -f README");
            format!("{{uses: actions/cache/save@v4, with: {{{with}}}}}, {{run: rm README}}, {restored}")
        }
        Resource::NamedVolumes => format!(
            "{}, {{run: 'ls /data; touch /data/$GITHUB_REF_NAME || true'}}",
            run("test -f /data/$GITHUB_REF_NAME")
        ),
        Resource::InstalledTools => format!("{{uses: ./act}}, {}", run("touch /troupe/tools/tool")),
        Resource::ToolCopies => run("test -f /troupe/tools/tool"),
        Resource::Engine => run("test -S /var/run/docker.sock"),
        Resource::OrdinaryRights => run("chroot / true"),
        // A node with one slot has none, so docker_memory.rs tries it.
        Resource::IdleMemory => run("false"),
        Resource::Devices => run("test -c /dev/full"),
        Resource::SharedActions => format!("{{uses: team/lib@v1}}, {}", run("true")),
        // Only the forge sees what the token may do.
        Resource::WritingToken => run("false"),
    }
}

fn workflow(resources: &[Resource], keys: &str) -> String {
    let steps = Vec::from_iter(resources.iter().map(|resource| probe(*resource))).join(", ");
    let job = format!("runs-on: linux, {keys}, steps: [{{uses: actions/checkout@v4}}, {steps}]");
    format!(
        "on: [push, pull_request, issue_comment]\npermissions: {{actions: read, contents: write, id-token: write}}\njobs: {{a: {{{job}}}}}"
    )
}

/// Leaves something for later runs.
const FIRST: &str = "on: push
jobs:
  a:
    runs-on: linux
    container: { image: 'troupe/busybox:local', volumes: ['data:/data'] }
    steps:
      - uses: actions/checkout@v4
      - uses: ./act
      - run: touch a /data/$GITHUB_REF_NAME; touch /troupe/tools/tool || true
      - { uses: actions/upload-artifact@v4, with: { name: a, path: a } }
";

#[tokio::test(flavor = "multi_thread")]
async fn each_level_gets_the_resources_of_its_column() {
    try_every_cell(Role::Peer).await;
}

/// These jobs use nearly everything that a job can get, so they notice what a worker's view of the state lacks.
#[tokio::test(flavor = "multi_thread")]
async fn each_level_gets_the_same_resources_on_a_worker() {
    try_every_cell(Role::Worker).await;
}

async fn try_every_cell(role: Role) {
    let dir = tempfile::tempdir().unwrap();
    let key = dir.path().join("app.pem");
    let program = dir.path().join("node24/bin/node");
    let args = ["-q", "-t", "rsa", "-b", "2048", "-m", "PEM", "-N", "", "-f"];
    assert!(Command::new("ssh-keygen").args(args).arg(&key).status().unwrap().success());
    std::fs::create_dir_all(program.parent().unwrap()).unwrap();
    std::fs::write(&program, "#!/bin/sh\n").unwrap();
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();
    let github =
        MockForge::with_github_app("app", "team", json!({ "contents": "write", "metadata": "read" }))
            .unwrap();
    let team = Team::with_jobs_on(role, FIRST, |config| {
        config.node.slots = 1;
        config.runner.executor = Executor::Docker;
        config.runner.default_image = "troupe/busybox:local".to_owned();
        config.runner.engine_image = "troupe/engine:local".to_owned();
        config.runner.engine_capabilities = serde_json::from_str(CAPABILITIES).unwrap();
        config.identity.issuer = "https://ci.example.com".to_owned();
        config.actions.node_directory = dir.path().to_owned();
        config.github_app.id = "app".to_owned();
        config.github_app.key_file = key;
        config.github_app.api_url = github.api_url();
        config
            .node
            .devices
            .insert("full".to_owned(), Devices { paths: vec!["/dev/full".to_owned()], ..Devices::default() });
    })
    .await;
    team.git.commit("act/action.yml", "runs: {using: node24, main: main.js}").unwrap();
    team.add_library();
    team.commit_at("refs/heads/side", "");
    team.push("refs/heads/side").await.is("branch", "succeeded");
    let first = team.push("refs/heads/main").await.is("protected_ref", "succeeded").run["id"].clone();
    team.node.put("/v1/repos/team/demo/variables/FIRST", json!({ "value": first })).await;
    team.set("secret set team/demo KEY").await;
    team.register("team/lib", json!({ "shares_actions": true })).await;
    let statuses = json!({ "forge": "github", "api_url": github.api_url(), "token": "t" });
    team.register("team/demo", json!({ "docker": true, "submodules": ["team/lib"], "statuses": statuses }))
        .await;

    // Without the first two, a job does not start at all. Tools go only to a job with the secrets of the one that kept them.
    let apart = [Resource::Devices, Resource::SharedActions, Resource::InstalledTools, Resource::ToolCopies];
    let others = Vec::from_iter(Resource::ALL.iter().copied().filter(|resource| !apart.contains(resource)));
    let container = "container: {image: 'troupe/busybox:local', volumes: ['data:/data']}";
    team.git.commit(FILE, &workflow(&others, container)).unwrap();
    let with_device = "x-troupe: {resources: {devices: {full: 1}}}";
    team.git.commit(".github/workflows/device.yml", &workflow(&apart[..1], with_device)).unwrap();
    team.git.commit(".github/workflows/action.yml", &workflow(&apart[1..2], "name: action")).unwrap();
    team.git
        .commit(".github/workflows/tools.yml", &workflow(&apart[2..], "permissions: {contents: read}"))
        .unwrap();
    team.commit_at("refs/heads/side", "");
    team.commit_at("refs/pull/7/head", "of a fork");
    // The push to `main` comes first, so that the cluster knows the workflows of comments.
    for level in TrustLevel::ALL.into_iter().rev() {
        let (event, body) = match level {
            TrustLevel::Fork => ("pull_request", team.pull_request(7, "eve/demo")),
            TrustLevel::OutsideEvent => ("issue_comment", comment()),
            TrustLevel::Branch => ("push", team.push_of("refs/heads/side", "ann")),
            TrustLevel::ProtectedRef => ("push", team.push_of("refs/heads/main", "ann")),
        };
        let tokens = github.token_requests().len();
        let mut logs = String::new();
        for run in team.send(event, &body).await {
            let ended = team.ended(&run).await;
            assert_eq!(ended.run["trust"], level.as_str());
            logs += &format!("{}{}\n", ended.logs.concat(), ended.run["error"]);
        }
        if github.token_requests()[tokens..].iter().any(|asked| asked["permissions"]["contents"] == "write") {
            logs += "has WritingToken\n";
        }
        for resource in Resource::ALL.iter().filter(|resource| **resource != Resource::IdleMemory) {
            let has = logs.lines().any(|line| line == format!("has {resource:?}"));
            assert_eq!(has, level.allows(*resource), "{resource:?} for {level}:\n{logs}");
        }
        let has_file = |name: &str| logs.lines().any(|line| line == name);
        assert_eq!(
            [has_file("side"), has_file("main")],
            [level == TrustLevel::Branch, level == TrustLevel::ProtectedRef]
        );
    }
    let node = format!("label=troupe.node={}", team.node.runner_id());
    team.node.stop().await;
    for kind in ["network", "volume"] {
        let listed =
            Command::new("docker").args([kind, "ls", "-q", "--filter", &node]).output().unwrap().stdout;
        let names = String::from_utf8(listed).unwrap();
        Command::new("docker").args([kind, "rm"]).args(names.lines()).output().unwrap();
    }
}

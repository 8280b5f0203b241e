//! Real clients use `GITHUB_API_URL`: gh, octokit, PyGithub and go-github.

use std::process::Command;

use serde_json::json;

use crate::github_support::OnGitHub;
use crate::project_support::assert_has;

const CLIENTS: [&str; 4] = ["gh", "octokit", "PyGithub", "go-github"];

/// Runs each client in a job, and checks its paging and its upload. Returns the job's log, and whether the job had the
/// forge's own address.
async fn run_clients(permission: &str, argument: &str) -> (String, bool) {
    let installed = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/inputs/api-clients/install.sh"))
        .output()
        .unwrap();
    assert!(installed.status.success(), "{}", String::from_utf8_lossy(&installed.stderr));
    let folder = String::from_utf8(installed.stdout).unwrap();
    let workflow = r#"on: push
permissions: { contents: write, checks: write, PERMISSION }
jobs:
  clients:
    runs-on: linux
    steps:
      - env: { TOKEN: '${{ github.token }}' }
        run: |
          head -c 3000000 /dev/urandom >asset
          echo "sent $(sha256sum <asset) to $GITHUB_API_URL"
          FOLDER/gh.sh ARGUMENT
          node FOLDER/octokit.mjs ARGUMENT
          FOLDER/python/bin/python FOLDER/pygithub.py ARGUMENT
          FOLDER/go-github ARGUMENT
  second: { needs: clients, runs-on: linux, steps: [run: 'true'] }
  third: { needs: clients, runs-on: linux, steps: [run: 'true'] }
"#;
    let workflow = workflow
        .replace("PERMISSION", permission)
        .replace("ARGUMENT", argument)
        .replace("FOLDER", folder.trim());
    let world = OnGitHub::connect(&workflow).await;
    world.forge.set_app_permissions(
        json!({ "actions": "read", "metadata": "read", "contents": "write", "checks": "write", "statuses": "write" }),
    );
    world.enable().await;
    world.push("ada");
    let (run, log) = world.ended(1).await;
    assert_eq!(run["outcome"], "succeeded", "{log}");
    let digest = &log.rsplit_once("sent ").unwrap().1[..64];
    for (index, client) in CLIENTS.iter().enumerate() {
        assert_has(&log, &[&format!("{client}: {} releases, sha256:{digest}", 3 * (index + 1))]);
    }
    let is_direct = log.contains(&format!("to {}", world.forge.api_url()));
    world.node.stop().await;
    (log, is_direct)
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_page_and_upload_at_the_forge() {
    let (log, is_direct) = run_clients("actions: none", "").await;
    assert!(is_direct, "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_page_upload_and_read_runs_through_the_node() {
    let (log, is_direct) = run_clients("actions: read", "jobs").await;
    assert!(!is_direct, "{log}");
    for client in CLIENTS {
        assert_has(&log, &[&format!("{client}: clients,second,third")]);
    }
}

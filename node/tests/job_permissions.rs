//! A job's `permissions` limit what Troupe answers in the forge's place.

use serde_json::json;

use crate::github_support::{FILE, OnGitHub};
use crate::project_support::assert_has;

const UPLOADS: &str = "on: push
jobs:
  build:
    runs-on: linux
    steps: [run: echo built >app, { uses: actions/upload-artifact@v4, with: { name: dist, path: app } }]";

const READS: &str = r#"on: push
jobs:
  read:
    runs-on: linux
    steps:
      - { id: checkout, continue-on-error: true, uses: actions/checkout@v4 }
      - { uses: actions/checkout@v4, with: { path: other, token: a-personal-token } }
      - id: download
        continue-on-error: true
        uses: actions/download-artifact@v4
        with: { name: dist, run-id: '${{ vars.FIRST }}', github-token: '${{ github.token }}' }
      - id: personal
        continue-on-error: true
        uses: actions/download-artifact@v4
        with: { name: dist, path: again, run-id: '${{ vars.FIRST }}', github-token: '${{ secrets.PERSONAL }}' }
      - run: |
          ask() { curl --silent --output /dev/null --write-out '%{http_code}' --header "Authorization: Bearer $1" "$GITHUB_API_URL/repos/acme/app/actions/runs"; }
          echo "runs=$(ask '${{ github.token }}') download=${{ steps.download.outcome }} checkout=${{ steps.checkout.outcome }}"
          echo "invented=$(ask invented) personal=$(ask '${{ secrets.PERSONAL }}'),${{ steps.personal.outcome }}"
"#;
const ALL_ALLOWED: &str = "runs=200 download=success checkout=success";
const ONLY_CHECKOUT: &str = "runs=403 download=failure checkout=success";

async fn start(is_public: bool) -> OnGitHub {
    let world = OnGitHub::connect(UPLOADS).await;
    world.forge.change_repo(world.id, |repo| repo.is_public = is_public).unwrap();
    world.enable().await;
    world.push("ada");
    let (first, _) = world.ended(1).await;
    let (status, _) =
        world.node.put("/v1/repos/acme/app/variables/FIRST", json!({ "value": first["id"] })).await;
    assert!(status.is_success());
    let secret = json!({ "value": "a-stored-token" });
    assert!(world.node.put("/v1/repos/acme/app/secrets/PERSONAL", secret).await.0.is_success());
    world
}

/// Returns the log of a job with these permissions. `number` is that of the next run.
async fn read_with(world: &OnGitHub, number: u64, permissions: &str) -> String {
    world.git.commit(FILE, &format!("permissions: {permissions}\n{READS}")).unwrap();
    world.push("ada");
    world.ended(number).await.1
}

#[tokio::test(flavor = "multi_thread")]
async fn private_repository_needs_the_permission_for_each_read() {
    let world = start(false).await;
    assert_has(
        &read_with(&world, 2, "{ contents: read }").await,
        &[
            ONLY_CHECKOUT,
            "invented=403 personal=200,success",
            "Resource not accessible by integration",
            "lack `actions: read`",
        ],
    );
    assert_has(
        &read_with(&world, 3, "{ actions: read }").await,
        &["runs=200 download=success checkout=failure"],
    );
    assert_eq!(world.troupe("policy set acme/app --permissions contents=read").await.code, 0);
    assert_has(
        &read_with(&world, 4, "read-all").await,
        &[ONLY_CHECKOUT, "personal=403,failure", "a policy does not allow"],
    );
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn public_repository_needs_no_permission() {
    let world = start(true).await;
    assert_has(&read_with(&world, 2, "{}").await, &[ALL_ALLOWED]);
    world.node.stop().await;
}

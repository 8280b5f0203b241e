//! The identity tokens of jobs, checked by Node.js against the published keys. scripts/dev/test-vault.sh has Vault.

use serde_json::{Value, json};

use crate::project_support::assert_has;
use crate::setup_support::MAIN;
use crate::shells::{WAITS, configure, enter_and_release, shell, start_run, token};
use crate::trust_support::{Ended, FILE, Team};

const ISSUER: &str = "https://ci.example.com";
/// Prints the answer as it is, which the log masks, and with a space after each character.
const ASK: &str = r#"{ run: 'curl -sS -H "Authorization: bearer $ACTIONS_ID_TOKEN_REQUEST_TOKEN" "$ACTIONS_ID_TOKEN_REQUEST_URL&audience=a%20b" | sed "p; s/./& /g"' }"#;

/// Prints the claims if a published key has signed the token.
const VERIFY: &str = "
const [token, keys] = process.argv.slice(1), crypto = require('crypto');
const [header, claims, signature] = token.split('.').map(part => Buffer.from(part, 'base64url'));
const key = JSON.parse(keys).keys.find(key => key.kid === JSON.parse(header).kid);
const signed = Buffer.from(token.slice(0, token.lastIndexOf('.')));
console.log(key && crypto.verify('sha256', signed, { key, format: 'jwk' }, signature) ? `${claims}` : 'null');";

async fn start(jobs: &str) -> Team {
    let on =
        "on: [push, pull_request, pull_request_target]\npermissions: { contents: read, id-token: write }";
    Team::start(&format!("{on}\njobs:\n{jobs}"), |config| {
        configure(config);
        config.http.public_url = format!("{ISSUER}/");
    })
    .await
}

async fn public(team: &Team, path: &str) -> Value {
    team.node.http.get(team.node.url(path)).send().await.unwrap().json().await.unwrap()
}

/// Returns null unless the job's token is valid now.
async fn claims(team: &Team, ended: &Ended, job: usize) -> Value {
    let log = ended.says(job, r#"{"value":"***"}"#).logs[job].replace(' ', "");
    let answer = log.split(r#"{"value":""#).nth(2).unwrap_or_else(|| panic!("{log}"));
    let token = answer.split('"').next().unwrap();
    let keys = public(team, "/.well-known/jwks").await.to_string();
    let printed = std::process::Command::new("node").args(["-e", VERIFY, token, &keys]).output().unwrap();
    serde_json::from_slice(&printed.stdout).unwrap_or_else(|_| panic!("{printed:?}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn token_says_what_the_cluster_has_verified() {
    let team = start(&format!(
        r#"  plain: {{ runs-on: linux, steps: [{ASK}, run: 'echo $ACTIONS_ID_TOKEN_REQUEST_TOKEN; curl -sS -H "Authorization: Bearer $ACTIONS_RUNTIME_TOKEN" $ACTIONS_ID_TOKEN_REQUEST_URL || true'] }}
  none: {{ runs-on: linux, permissions: {{}}, steps: [run: 'echo "url=${{ACTIONS_ID_TOKEN_REQUEST_URL:-missing}}"'] }}
  call: {{ uses: ./.github/workflows/called.yml }}"#
    ))
    .await;
    let called =
        format!("on: workflow_call\njobs: {{ a: {{ runs-on: linux, environment: live, steps: [{ASK}] }} }}");
    let commit = team.git.commit(".github/workflows/called.yml", &called).unwrap();
    team.register(
        "team/demo",
        json!({ "forge_id": 7, "forge_owner_id": 3, "approve_forks": false, "builds_merge": false }),
    )
    .await;
    let pushed = team.push(MAIN).await;
    let subject = "repo:team@3/demo@7:ref:refs/heads/main";
    pushed.says(0, subject).says(0, "***").says(0, "cannot authenticate").says(1, "url=missing");
    let plain = claims(&team, &pushed, 0).await;
    let file = format!("team/demo/{FILE}@{MAIN}");
    for (name, value) in [
        ("iss", ISSUER),
        ("sub", subject),
        ("aud", "a b"),
        ("repository", "team/demo"),
        ("sha", &commit),
        ("ref_protected", "true"),
        ("actor", "ann"),
        ("workflow_ref", &file),
        ("job_workflow_ref", &file),
    ] {
        assert_eq!(plain[name], value, "{name} of {plain}");
    }
    assert_eq!(plain["exp"].as_u64().unwrap() - plain["iat"].as_u64().unwrap(), 300);
    let deploy = claims(&team, &pushed, 3).await;
    assert_eq!(deploy["sub"], "repo:team@3/demo@7:environment:live");
    assert_eq!(deploy["job_workflow_ref"], file.replace("ci.yml", "called.yml"));
    let document = public(&team, "/.well-known/openid-configuration").await;
    assert_eq!(
        (&document["issuer"], &document["jwks_uri"]),
        (&json!(ISSUER), &json!(format!("{ISSUER}/.well-known/jwks")))
    );
    let mut listed =
        Vec::from_iter(document["claims_supported"].as_array().unwrap().iter().filter_map(Value::as_str));
    listed.sort_unstable();
    assert_eq!(
        listed,
        Vec::from_iter(std::collections::BTreeSet::from_iter(deploy.as_object().unwrap().keys()))
    );

    team.commit_at("refs/pull/7/head", "of a fork");
    let runs = team.send("pull_request", &team.pull_request(7, "eve/demo")).await;
    let fork = team.ended(&runs[0]).await;
    let target = team.ended(&runs[1]).await;
    assert!(!fork.says(0, "no identity token: runs of the trust level `fork`").logs[0].contains("value"));
    assert_eq!(
        claims(&team, &target, 0).await["sub"],
        "repo:team@3/demo@7:outside_event:pull_request_target"
    );
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_stay_valid_through_a_rotation_until_their_key_is_revoked() {
    let team = start(&format!("  a: {{ runs-on: linux, steps: [{ASK}] }}")).await;
    let dir = tempfile::tempdir().unwrap();
    let export = format!("identity export {}", dir.path().display());
    assert_has(&team.cli(&export).await.stderr, &["no key yet"]);
    let first = team.push(MAIN).await;
    assert_has(&team.set("identity rotate").await, &["signing", "next"]);
    team.set(&export).await;
    for path in ["/.well-known/jwks", "/.well-known/openid-configuration"] {
        let exported = std::fs::read(dir.path().join(&path[1..])).unwrap();
        assert_eq!(serde_json::from_slice::<Value>(&exported).unwrap(), public(&team, path).await);
    }
    assert_has(&team.set("identity rotate --after 0").await, &["retired", "signing"]);
    let second = team.push(MAIN).await;
    assert!(claims(&team, &first, 0).await.is_object() && claims(&team, &second, 0).await.is_object());
    team.set("identity rotate --revoke").await;
    assert_eq!(claims(&team, &second, 0).await, Value::Null);
    assert_has(&team.set("audit").await, &["identity.rotate", "revoke=true"]);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_without_an_issuer_says_so_and_a_developer_cannot_enter_the_job() {
    let workflow =
        format!("on: push\njobs: {{ a: {{ runs-on: linux, permissions: write-all, steps: [{WAITS}] }} }}");
    let team = Team::start(&workflow, configure).await;
    let run = start_run(&team).await;
    assert_has(
        &shell(&team, &token(&team, "submit").await, &run, "true").await.stderr,
        &["identity of a protected ref"],
    );
    shell(&team, &token(&team, "admin").await, &run, "touch go").await;
    team.ended(&run).await.says(0, "no identity token: neither identity.issuer nor http.public_url is set");
    assert_has(&team.cli("identity show").await.stderr, &["issues no identity tokens"]);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn entered_job_gets_no_token_and_one_with_other_sources_gets_another_subject() {
    let checkout = "{ uses: actions/checkout@v4, with: { ref: topic } }";
    let team = start(&format!(
        "  a: {{ runs-on: linux, steps: [{WAITS}, {ASK}] }}\n  b: {{ runs-on: linux, steps: [{checkout}, {ASK}] }}"
    ))
    .await;
    team.commit_at("refs/heads/topic", "not reviewed");
    let run = team.send("push", &team.push_of(MAIN, "ann")).await.remove(0);
    team.node.run_until(|run| run["jobs"][0]["state"] == "running").await;
    enter_and_release(&team, &token(&team, "admin").await, &format!("{run}.0"), "true").await;
    let ended = team.ended(&run).await;
    assert!(!ended.says(0, "somebody has opened a shell in it").logs[0].contains("value"));
    let claims = claims(&team, &ended, 1).await;
    assert_has(claims["sub"].as_str().unwrap(), &[":untrusted_input"]);
    assert_eq!(claims["trust"], "branch");
    team.node.stop().await;
}

//! Secrets and credentials over HTTP: they are stored sealed and never shown. Omitted ones are kept; null
//! removes them.

use domain::{Event, EventKind};
use job_context::job_secrets::stored_secrets;
use reqwest::{Method, StatusCode};
use secrets::{Vault, sealing_key_id};
use serde_json::{Value, json};

use crate::cli_support;
use crate::support::{Alone, SECRET, sign};

const KEY: &str = "-----BEGIN OPENSSH PRIVATE KEY-----\nc2gta2V5\n-----END OPENSSH PRIVATE KEY-----\n";

/// Everything that the node has written to its data directory.
fn stored(node: &Alone) -> String {
    let mut all = Vec::new();
    let mut left = vec![node.data_dir()];
    while let Some(directory) = left.pop() {
        for entry in std::fs::read_dir(directory).unwrap() {
            let entry = entry.unwrap();
            if entry.file_type().unwrap().is_dir() {
                left.push(entry.path());
            } else if entry.file_type().unwrap().is_file() {
                all.extend(std::fs::read(entry.path()).unwrap());
            }
        }
    }
    String::from_utf8_lossy(&all).into_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn secrets_are_never_stored_in_plain_text_or_shown() {
    let node = Alone::start().await;
    let body = json!({
        "clone_url": "https://h/team/app.git", "webhook_secret": "cl34r-webhooks", "token": "cl34r-token",
        "statuses": { "forge": "github", "api_url": "https://api.example.com/", "token": "cl34r-status" },
    });
    assert_eq!(node.put("/v1/repos/team/app", body).await.0, StatusCode::CREATED);
    let put = node.put("/v1/repos/team/app/secrets/DEPLOY_KEY", json!({ "value": "cl34r-deploy" })).await;
    assert_eq!(put, (StatusCode::CREATED, json!({ "name": "DEPLOY_KEY", "existed": false })));
    let put = node.put("/v1/repos/team/app/secrets/DEPLOY_KEY", json!({ "value": "cl34r-deploy-2" })).await;
    assert_eq!(put, (StatusCode::OK, json!({ "name": "DEPLOY_KEY", "existed": true })));
    let mut shown = String::new();
    for path in ["/v1/repos", "/v1/repos/team/app", "/v1/repos/team/app/secrets"] {
        shown += &node.get(path).await.1.to_string();
    }
    assert!(shown.contains("\"cloned_with\":\"token\"") && shown.contains("DEPLOY_KEY"), "{shown}");
    assert!(shown.contains("https://api.example.com"), "{shown}");
    let stored = stored(&node);
    assert!(stored.contains("https://h/team/app.git"), "the log was read");
    assert!(!shown.contains("cl34r") && !stored.contains("cl34r"));
    // The stored secret still works: it verifies a webhook.
    let hook = node.hook("team/app", "{}", "d", "ping", Some(&sign("cl34r-webhooks", "{}"))).await;
    assert_eq!(hook.status(), StatusCode::OK);
    let removed = node.delete("/v1/repos/team/app/secrets/DEPLOY_KEY").await;
    assert_eq!(removed, (StatusCode::OK, json!({ "removed": "DEPLOY_KEY" })));
    assert_eq!(node.get("/v1/repos/team/app/secrets").await.1, json!({ "names": [] }));
    assert_eq!(node.delete("/v1/repos/team/app/secrets/DEPLOY_KEY").await.0, StatusCode::NOT_FOUND);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn omitted_credentials_are_kept_but_never_for_another_server() {
    let node = Alone::start().await;
    let seen = async |mut body: Value| {
        body["replace"] = true.into();
        let (status, answer) = node.put("/v1/repos/app", body).await;
        if !status.is_success() {
            return (status, answer["field"].clone(), Value::Null);
        }
        let (_, repo) = node.get("/v1/repos/app").await;
        (status, repo["cloned_with"].clone(), repo["statuses"]["api_url"].clone())
    };
    let url = "https://h/app.git";
    let bad = |field: &str| (StatusCode::BAD_REQUEST, json!(field), Value::Null);
    let ok = |with: &str, api: Value| (StatusCode::OK, json!(with), api);
    let api = "https://api.h";
    let statuses = json!({ "forge": "gitea", "api_url": api, "token": "t" });
    assert_eq!(seen(json!({ "clone_url": url })).await, bad("webhook_secret"));
    let all = json!({ "clone_url": url, "webhook_secret": SECRET, "token": "t", "statuses": statuses });
    assert_eq!(seen(all).await, (StatusCode::CREATED, json!("token"), json!(api)));
    assert_eq!(seen(json!({ "clone_url": url })).await, ok("token", json!(api)));
    assert_eq!(seen(json!({ "clone_url": "https://h/other.git" })).await, ok("token", json!(api)));
    assert_eq!(seen(json!({ "clone_url": "https://evil/app.git" })).await, bad("token"));
    assert_eq!(seen(json!({ "clone_url": "http://h/app.git" })).await, bad("token"));
    assert_eq!(seen(json!({ "clone_url": url, "ssh_key": KEY, "token": "t" })).await, bad("ssh_key"));
    assert_eq!(seen(json!({ "clone_url": url, "ssh_key": KEY })).await, bad("ssh_key"));
    assert_eq!(seen(json!({ "clone_url": "https://a:b@h/app.git", "token": "t" })).await, bad("token"));
    let moved = json!({ "forge": "gitea", "api_url": "https://evil" });
    assert_eq!(seen(json!({ "clone_url": url, "statuses": moved })).await, bad("statuses.token"));
    let same = json!({ "forge": "gitea", "api_url": "https://api.h/" });
    assert_eq!(seen(json!({ "clone_url": url, "statuses": same })).await, ok("token", json!(api)));
    assert_eq!(seen(json!({ "clone_url": url, "token": null })).await, ok("nothing", json!(api)));
    assert_eq!(seen(json!({ "clone_url": "https://a:b@h/app.git" })).await, ok("token", json!(api)));
    let ssh = json!({ "clone_url": "git@h:app.git", "ssh_key": KEY, "statuses": null });
    assert_eq!(seen(ssh).await, ok("ssh_key", Value::Null));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_secrets_and_credentials_are_refused_by_their_field() {
    let node = Alone::with(|config| config.http.max_body_bytes = 1 << 20).await;
    node.add_repo("app").await;
    for name in ["lower", "1A", "A-B", "GITHUB_ENV", "A%20B", "%C3%84", &"A".repeat(256)] {
        let (status, problem) =
            node.put(&format!("/v1/repos/app/secrets/{name}"), json!({ "value": "x" })).await;
        assert_eq!((status, &problem["field"]), (StatusCode::BAD_REQUEST, &json!("secret")), "{name}");
    }
    // Everybody who may read the repository sees its variables.
    let token = node.put("/v1/repos/app/variables/GITHUB_TOKEN", json!({ "value": "x" })).await;
    assert_eq!((token.0, &token.1["field"]), (StatusCode::BAD_REQUEST, &json!("variable")));
    for (value, status) in [(0, 400), (1, 201), (48 * 1024, 200), (48 * 1024 + 1, 400)] {
        let answer = node.put("/v1/repos/app/secrets/A", json!({ "value": "x".repeat(value) })).await;
        assert_eq!(answer.0.as_u16(), status, "{value} bytes");
    }
    for number in 1..100 {
        let put = node.put(&format!("/v1/repos/app/secrets/A{number}"), json!({ "value": "x" })).await;
        assert_eq!(put.0, StatusCode::CREATED);
    }
    let (status, problem) = node.put("/v1/repos/app/secrets/ONE_MORE", json!({ "value": "x" })).await;
    assert_eq!((status, &problem["field"]), (StatusCode::BAD_REQUEST, &json!("name")), "{problem}");
    assert_eq!(node.put("/v1/repos/app/secrets/A1", json!({ "value": "y" })).await.0, StatusCode::OK);
    assert_eq!(node.put("/v1/repos/none/secrets/A", json!({ "value": "y" })).await.0, StatusCode::NOT_FOUND);
    let status = |forge: &str, url: &str, token: &str| json!({ "clone_url": "https://h/x", "statuses": { "forge": forge, "api_url": url, "token": token } });
    for (body, field) in [
        (status("gogs", "https://h", "t"), "statuses.forge"),
        (status("github", "ftp://h", "t"), "statuses.api_url"),
        (status("github", "https://u:p@h", "t"), "statuses.api_url"),
        (status("github", "https://h?x", "t"), "statuses.api_url"),
        (status("github", "https://h", "a b"), "statuses.token"),
        (status("github", "https://h", ""), "statuses.token"),
        (json!({ "clone_url": "https://h/x", "token": "a\nb" }), "token"),
        (json!({ "clone_url": "git://h/x", "token": "t" }), "token"),
        (json!({ "clone_url": "ssh://git@h/x", "ssh_key": "ssh-ed25519 AAAA" }), "ssh_key"),
    ] {
        let (status, problem) = node.put("/v1/repos/app", body.clone()).await;
        assert_eq!((status, &problem["field"]), (StatusCode::BAD_REQUEST, &json!(field)), "{body}");
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_key_refuses_secrets_and_names_the_setting() {
    let node = Alone::with(|config| config.secrets.key_file = std::path::PathBuf::new()).await;
    let body = json!({ "clone_url": "https://h/x.git", "webhook_secret": SECRET });
    let (status, problem) = node.put("/v1/repos/app", body).await;
    let detail = problem["detail"].as_str().unwrap();
    assert!(status == StatusCode::CONFLICT && detail.contains("secrets.key_file"), "{problem}");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn webhook_answers_do_not_reveal_which_repositories_exist() {
    let node = Alone::start().await;
    node.add_repo("app").await;
    let body = "{\"ref\":\"refs/heads/main\"}";
    let mut answers = Vec::new();
    for (repo, signature) in [
        ("app", Some(sign("another secret", body))),
        ("app", None),
        ("none", None),
        ("none", Some(sign(SECRET, body))),
    ] {
        let answer = node.hook(repo, body, "d", "push", signature.as_deref()).await;
        answers.push((answer.status(), answer.text().await.unwrap()));
    }
    assert_eq!(answers[0].0, StatusCode::UNAUTHORIZED);
    assert!(answers.iter().all(|answer| *answer == answers[0]), "{answers:#?}");
    let listed = node.http.request(Method::GET, node.url("/v1/repos/app/secrets")).send().await.unwrap();
    assert_eq!(listed.status(), StatusCode::UNAUTHORIZED);
    node.stop().await;
}

/// Follows docs/operations/certificates.md, "Rotate the key of secrets".
#[tokio::test(flavor = "multi_thread")]
async fn the_key_is_rotated_while_the_node_serves() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let old = "a".repeat(64);
    let new = "b".repeat(64);
    std::fs::write(file.path(), &old).unwrap();
    let node = Alone::with(|config| config.secrets.key_file = file.path().to_owned()).await;
    node.add_repo("team/app").await;
    let put = node.put("/v1/repos/team/app/secrets/TOKEN", json!({ "value": "s3cret" })).await;
    assert_eq!(put.0, StatusCode::CREATED);
    let (_, made) = node.post("/v1/tokens", json!({ "name": "cli", "right": "read" })).await;
    let addr = node.url("");
    let token = made["token"].as_str().unwrap();
    let store = node.store();
    // Writes the key file and waits until the cluster knows that the node has these keys; returns their ids.
    let use_keys = async |lines: &[&str]| {
        std::fs::write(file.path(), lines.join("\n")).unwrap();
        node.reload_files();
        let ids = Vault::read(file.path()).unwrap().key_ids();
        node.until_state("the cluster knows the keys", |state| {
            state.secret_keys.iter().any(|(_, keys)| *keys == ids)
        })
        .await;
        ids
    };
    let status = async || cli_support::troupe(&[&addr], token, &["status"]).await.text();

    let [first] = *use_keys(&[&old]).await else { panic!("one key") };
    assert!(!status().await.contains("KEY FOR SECRETS"), "there is nothing to look at");
    let ids = use_keys(&[&old, &new]).await;
    let row = |key: domain::KeyId, rest: &str| format!("{key}         {rest}");
    let shown = status().await;
    assert!(shown.contains(&row(ids[0], "2        alone     -           -\n")), "{shown}");
    assert!(shown.contains(&row(ids[1], "0        -         -           -\n")), "{shown}");

    let [second, _] = *use_keys(&[&new, &old]).await else { panic!("two keys") };
    node.until_state("all secrets are sealed anew", |state| {
        stored_secrets(state).all(|one| sealing_key_id(&one.sealed.0) == Some(second))
    })
    .await;
    let keys = node.get("/v1/cluster").await.1["secret_keys"].clone();
    let id = store.state().nodes.first().unwrap().0.to_string();
    let key = |key: domain::KeyId, current: bool, secrets: u32, first_on: &[&String]| {
        json!({
            "id": key.to_string(), "current": current, "secrets": secrets, "repositories": [],
            "first_on": first_on, "missing_on": [],
        })
    };
    assert_eq!(keys, json!([key(second, true, 2, &[&id]), key(first, false, 0, &[])]));

    use_keys(&[&new]).await;
    assert!(!status().await.contains("KEY FOR SECRETS"), "the old key is gone");
    let hook = node.hook("team/app", "{}", "d", "ping", Some(&sign(SECRET, "{}"))).await;
    assert_eq!(hook.status(), StatusCode::OK);
    let vault = Vault::read(file.path()).unwrap();
    let state = store.state();
    let repo = state.repos.first().unwrap().0;
    let given = job_context::job_secrets::JobSecrets::open(
        &vault,
        &state,
        *repo,
        &Event::new(EventKind::Push),
        "",
        None,
    )
    .repository;
    assert_eq!(given["TOKEN"], Ok("s3cret".to_owned()));
    node.stop().await;
}

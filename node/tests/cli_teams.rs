//! Tests the commands for teams: remembered logins, connections, prefix secrets, checks and the audit log.

use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use fixtures::mock_forge::{MockForge, Role};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt as _;

use crate::cli_support::{Done, RUN, StandIn, command, finish, ok, problem, troupe_with};
use crate::support::{Alone, SECRET};

/// Nothing listens there.
const CLOSED: &str = "http://127.0.0.1:1";

/// A user with a configuration directory of their own, and without Troupe's environment variables.
struct User {
    home: tempfile::TempDir,
}

impl User {
    fn new() -> Self {
        Self { home: tempfile::tempdir().unwrap() }
    }

    async fn administrator_of(node: &Alone) -> Self {
        let (_, made) = node.post("/v1/tokens", json!({ "name": "cli", "right": "admin" })).await;
        let user = Self::new();
        let line = format!("login {} --with-token", node.url(""));
        assert_has(&user.run_with(&line, made["token"].as_str().unwrap(), 0).await.text(), "as token:cli");
        user
    }

    fn logins_file(&self) -> PathBuf {
        self.home.path().join("troupe/logins.toml")
    }

    async fn run(&self, line: &str, code: i32) -> Done {
        self.run_with(line, "", code).await
    }

    async fn run_with(&self, line: &str, input: &str, code: i32) -> Done {
        let mut command = command(&[], "", &Vec::from_iter(line.split(' ')));
        command.env_remove("TROUPE_ADDR").env_remove("TROUPE_TOKEN").env_remove("TROUPE_CA_CERT");
        let mut child =
            command.env("XDG_CONFIG_HOME", self.home.path()).current_dir(&self.home).spawn().unwrap();
        drop(child.stdin.take().unwrap().write_all(input.as_bytes()).await);
        let done = finish(child).await;
        assert_eq!(done.code, code, "{line}: {}{}", done.text(), done.stderr);
        done
    }
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} in {text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn login_is_remembered_for_its_cluster_only() {
    let node = Alone::start().await;
    let user = User::administrator_of(&node).await;
    let addr = node.url("");
    assert_eq!(user.logins_file().metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert_has(&user.run("whoami", 0).await.text(), "token:cli");
    user.run_with(&format!("login {addr} --with-token"), "wrong", 4).await;
    user.run(&format!("whoami --addr {addr}/"), 0).await;
    assert_has(&user.run(&format!("whoami --addr {addr},{CLOSED}"), 4).await.stderr, "no token");
    assert_has(&user.run(&format!("whoami --addr {addr} --token wrong"), 4).await.stderr, "troupe login");

    assert_eq!(user.run("logout --json", 0).await.json()["revoked"], false);
    user.run(&format!("whoami --addr {addr}"), 4).await;
    user.run("logout", 3).await;

    std::fs::write(user.logins_file(), "token = troupe_secret").unwrap();
    let said = user.run(&format!("whoami --addr {addr}"), 2).await.stderr;
    assert!(said.contains("logins.toml") && !said.contains("troupe_secret"), "{said}");
    node.stop().await;
}

#[tokio::test]
async fn login_waits_for_the_code_and_logout_revokes_the_token() {
    let server = StandIn::start(|line, nth| match (line, nth) {
        ("GET /v1/me", 0) => problem(401, "unauthorized", "unknown token"),
        ("GET /v1/me", _) => ok(&json!({ "name": "ada", "forges": [],
            "token": { "id": RUN, "name": "laptop", "right": "admin", "created_at": 1, "expires_at": 1000,
                "ad_hoc": true, "is_browser": false },
            "person": { "id": RUN, "name": "ada", "connection": "lab", "groups": [], "roles": [],
                "forge_repos": 0, "signed_in_at": 1, "renewed_at": 1 } })),
        ("GET /v1/tokens", _) => problem(403, "forbidden", "this needs the role administrator"),
        _ => ok(&json!({ "revoked": RUN })),
    })
    .await;
    let user = User::new();
    let done = user.run(&format!("login {}", server.addr), 0).await;
    assert_has(&done.text(), "as ada until 1970-01-01T00:00:01Z");
    let saved = std::fs::read_to_string(user.logins_file()).unwrap();
    let hash = api::auth::hash(saved.split('"').find(|part| part.starts_with("troupe_")).unwrap());
    assert_has(&done.stderr, &format!("{}/account/login?key={}&name=", server.addr, hex::encode(hash)));
    assert_has(&done.stderr, &api::operations::sign_in::login_code(&hash));
    assert_has(&user.run("token list", 4).await.stderr, "--own");
    user.run("logout", 0).await;
    assert_eq!(server.asked(&format!("DELETE /v1/me/tokens/{RUN}")).len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn prefix_secrets_are_inherited_and_audited() {
    let node = Alone::start().await;
    let user = User::administrator_of(&node).await;
    user.run(&format!("repo add acme/web {CLOSED}/web.git --secret 12345678"), 0).await;
    user.run_with("secret set acme/* KEY", SECRET, 0).await;
    user.run("variable set acme/* REGION north", 0).await;
    assert_eq!(user.run("secret list acme/web", 0).await.text(), "KEY  (from acme/*)\n");
    assert_has(&user.run("variable list acme/web", 0).await.stderr, "jobs also get REGION, from 'acme/*'");
    for command in [
        "secret remove acme/web KEY",
        "secret limit acme/web KEY --ref main",
        "variable remove acme/web REGION",
    ] {
        assert_has(&user.run(command, 3).await.stderr, "belongs to 'acme/*'");
    }
    let audit = user.run("audit --since 1h --actor token:cli --limit 2", 0).await.text();
    let records: Vec<Value> = audit.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(records.len(), 2);
    assert_has(records[1]["target"].as_str().unwrap(), "KEY");
    assert!(!audit.contains(SECRET));
    node.stop().await;
}

#[tokio::test]
async fn audit_goes_on_after_an_empty_page() {
    let server = StandIn::start(|line, _| match line.contains("cursor=7") {
        true => ok(&json!({ "items": [{ "id": 3 }], "next": null })),
        false => ok(&json!({ "items": [], "next": "7" })),
    })
    .await;
    assert_eq!(server.troupe(&["audit"]).await.text(), "{\"id\":3}\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn failing_credentials_show_in_add_check_list_and_watch() {
    let node = Alone::start().await;
    let user = User::administrator_of(&node).await;
    let url = format!("{CLOSED}/acme/web.git");
    std::fs::write(user.home.path().join("token"), "a-token").unwrap();
    let add = format!("repo add web {url} --secret 12345678 --token-file token");
    assert_eq!(user.run(&format!("{add} --no-check"), 0).await.stderr, "");
    assert_has(&user.run(&add, 0).await.stderr, "warning: cannot fetch web");
    assert_has(&user.run("repo check web", 1).await.text(), "cannot fetch web");
    assert_has(&user.run("repo list", 0).await.stderr, "last fetch of web: failed");

    // The tag makes the commit count as pushed.
    for line in [
        "init -q",
        "-c user.name=a -c user.email=a@example.com commit -q --allow-empty -m first",
        "tag pushed",
        &format!("remote add origin {url}"),
    ] {
        fixtures::git(user.home.path(), &Vec::from_iter(line.split(' '))).unwrap();
    }
    let said = user.run("run watch --wait 0", 3).await.stderr;
    assert!(
        said.contains("last fetch of web: failed") && !said.contains("check that it is pushed"),
        "{said}"
    );
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn connection_enables_and_disables_repositories() {
    let node = Alone::start().await;
    let forge = MockForge::gitlab().unwrap();
    let user = User::administrator_of(&node).await;
    forge.add_administrator("root");
    forge.set_member("acme", "root", Some(Role::Admin));
    forge.add_repo("acme/web", &format!("{}/acme/web.git", forge.url()));
    std::fs::write(user.home.path().join("token"), forge.personal_token("root")).unwrap();
    user.run("repo enable acme/web", 3).await;
    user.run(
        &format!("connection add lab --kind gitlab --url {} --group acme --token-file token", forge.url()),
        0,
    )
    .await;
    assert_has(&user.run("connection list", 0).await.text(), "GitLab");
    assert_has(&user.run("repo available", 0).await.text(), "acme/web  no");
    assert_eq!(
        user.run("repo enable acme/none acme/web", 3).await.text(),
        "repository acme/web is enabled\n"
    );
    assert_eq!(forge.hooks().len(), 1);
    user.run("repo add acme/web --label big", 0).await;
    assert_eq!(user.run("repo show acme/web --json", 0).await.json()["labels"], json!(["big"]));
    user.run("repo disable acme/web", 0).await;
    assert!(forge.hooks().is_empty());

    let link =
        user.run(&format!("connection add hub --kind github --url {CLOSED} --group acme"), 0).await.text();
    assert_has(&link, "/connections/new?kind=github&name=hub&groups=acme&url=http");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn command_line_creates_and_lists_limited_tokens() {
    let node = Alone::start().await;
    node.add_repo("otter/app").await;
    let admin = std::fs::read_to_string(node.data_dir().join(raft_store::TOKEN_FILE)).unwrap();
    let troupe = async |token: &str, words: &str| {
        troupe_with(&[&node.url("")], token.trim(), &Vec::from_iter(words.split(' ')), b"").await
    };
    let created =
        troupe(&admin, "token create team --right submit --repo otter/* --repo oter/app --ad-hoc").await;
    assert!(created.stderr.contains("warning: no repository matches \"oter/app\"\n"), "{}", created.stderr);
    assert_eq!(created.stderr.matches("warning").count(), 1);
    assert!(troupe(&admin, "token list").await.text().contains("otter/*,oter/app,(ad hoc)"));
    let token = created.text();
    let submit =
        node.http.post(node.url("/v1/runs")).bearer_auth(token.trim()).json(&json!({ "script": "true" }));
    assert_eq!(submit.send().await.unwrap().status(), 201);
    assert!(troupe(&token, "runs").await.text().contains("ad hoc"));
    let refused = troupe(&token, "health").await;
    assert!(
        refused.code == 4 && refused.stderr.contains("limited to some repositories"),
        "{}",
        refused.stderr
    );
    for (words, why) in
        [("--repo a,b", "expected one name in each entry"), ("--right join --repo a", "a join token cannot")]
    {
        let failed = troupe(&admin, &format!("token create t {words}")).await;
        assert!(failed.code != 0 && failed.stderr.contains(why), "{}", failed.stderr);
    }
    let (status, problem) =
        node.post("/v1/tokens", json!({ "name": "t", "right": "admin", "repos": [] })).await;
    assert_eq!(
        (status.as_u16(), &problem["field"]),
        (400, &json!("repos")),
        "an empty list must not mean all"
    );
    node.stop().await;
}

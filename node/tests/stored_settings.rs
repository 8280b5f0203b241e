//! `troupe settings` exports, compares and applies the stored settings, and the audit log says what has changed.

use ::api::settings::Shape;
use fixtures::mock_forge::{MockForge, Role};
use futures::{StreamExt as _, stream};
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};

use crate::cli_support::{Done, troupe, troupe_with};
use crate::openapi_support::Description;
use crate::support::Alone;
use crate::teams_support::Connected;
use crate::trust_support::Team;

const FILE: &str = r#"[repos.demo]
clone_url = "https://example.com/demo.git"

[repos.demo.variables]
CITY = "Zürich"

[repos.demo.environments.production]
approval = true

[workflow_policies."*"]
events = ["push"]

[queue.cluster]
jobs_at_once = 7
"#;

pub async fn settings(node: &Alone, args: &str, input: impl AsRef<[u8]>) -> Done {
    let args = Vec::from_iter(["settings"].into_iter().chain(args.split(' ')));
    troupe_with(&[&node.url("")], &node.token, &args, input.as_ref()).await
}

pub async fn succeed(node: &Alone, args: &str, input: impl AsRef<[u8]>) -> String {
    let done = settings(node, args, input).await;
    assert_eq!(done.code, 0, "{args}: {}", done.stderr);
    done.text()
}

async fn audit(node: &Alone, action: &str) -> Value {
    node.get(&format!("/v1/audit?action={action}")).await.1["items"].take()
}

pub async fn put_all(node: &Alone, requests: impl IntoIterator<Item = (&str, Value)>) {
    for (path, body) in requests {
        let (status, answer) = node.put(&format!("/v1/{path}"), body).await;
        assert!(status.is_success(), "{path}: {answer}");
    }
}

/// Stores one setting of each kind, through the operations for single settings.
async fn fill(node: &Alone) {
    let options = json!({
        "clone_url": "https://example.com/demo.git", "webhook_secret": "hush-hook", "token": "hush-clone",
        "statuses": { "forge": "gitea", "api_url": node.url("/api"), "token": "hush-status" },
        "labels": ["big"], "docker": true, "approve_forks": false, "reuse_setup": false, "shells": false,
        "protected_refs": ["release/**"], "shares_actions_with": ["acme/*"], "forge_id": 7,
    });
    let queue = json!({
        "aging_seconds": 30, "defaults": { "jobs_at_once": 4 }, "repos": { "demo": { "weight": 3 } },
        "groups": { "web": { "repos": ["acme/*"] } }, "labels": { "big": { "memory_mib": 512 } },
        "missing_labels": { "skip": ["macos-*"] }, "pools": { "large": { "repos": ["demo"] } },
    });
    let requests = [
        ("connections/forge/repos/acme/app", Value::Null),
        ("options/acme/app", json!({ "retry_flaky": true })),
        ("repos/demo", options),
        ("visibility/demo", json!({ "public": true })),
        (
            "repos/demo/environments/Live",
            json!({ "reviewers": ["group:acme"], "refs": ["main"], "wait_seconds": 60 }),
        ),
        ("repos/demo/variables/NOTE", json!({ "value": "a \"b\"\r\n\tü\\\n" })),
        ("repos/demo/variables/NOTE?environment=live", json!({ "value": "1" })),
        ("repos/acme/*/variables/REGION", json!({ "value": "eu" })),
        ("repos/demo/secrets/KEY", json!({ "value": "hush-key", "limits": { "refs": ["main"] } })),
        (
            "notifications/chat",
            json!({ "url": node.url("/hush-chat"), "format": "slack", "repos": ["acme/app"] }),
        ),
        ("notifications/own?repo=demo", json!({ "url": node.url("/hush-own"), "on": ["approval"] })),
        ("pools/large", json!({ "max": 3, "devices": { "gpu": 2 }, "trust": "branch" })),
        ("queue/policy", queue),
    ];
    put_all(node, requests).await;
    for line in [
        "policy set acme/* --pinned --permissions",
        "network allow acme/* *.a.test:443 10.0.0.0/8 --mode warn",
        "network allow demo --environment Live --mode block",
        "network allow demo a.internal --outsiders",
        "role add viewer group:acme --repo demo",
        "repo disable demo",
    ] {
        let done = troupe(&[&node.url("")], &node.token, &Vec::from_iter(line.split(' '))).await;
        assert_eq!(done.code, 0, "{line}: {}", done.stderr);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn export_applied_to_an_empty_cluster_exports_the_same_file() {
    let old = Connected::to_gitlab(&["acme"], 240).await;
    let _sources = old.add_repo("acme/app", "on: push\njobs: {}");
    fill(&old.node).await;
    let file = succeed(&old.node, "export --secret-names", "").await;
    assert!(!file.contains("hush") && !file.contains(&old.token), "{file}");
    assert_eq!(succeed(&old.node, "diff - --prune --exit-code", &file).await, "nothing would change\n");

    let new = Connected::node(240).await;
    let empty = succeed(&new, "export", "").await;
    let refused = settings(&new, "apply -", &file).await;
    let secrets = [
        ("connections.forge.token", old.token.clone()),
        ("repos.demo.token", "hush-clone".to_owned()),
        ("repos.demo.status_token", "hush-status".to_owned()),
        ("repos.demo.secrets.KEY.value", "hush-key".to_owned()),
        ("notifications.chat.url", old.node.url("/hush-chat")),
        ("repos.demo.notifications.own.url", old.node.url("/hush-own")),
    ];
    assert!(secrets.iter().all(|(key, _)| refused.stderr.contains(key)), "{}", refused.stderr);
    assert_eq!(succeed(&new, "export", "").await, empty);

    let secrets_file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&secrets_file, secrets.map(|(key, value)| format!("{key} = {value:?}\n")).concat())
        .unwrap();
    let apply = format!("apply - --secrets {}", secrets_file.path().display());
    assert!(!succeed(&new, &apply, &file).await.contains("hush"));
    assert_eq!(succeed(&new, "export --secret-names", "").await, file);

    let records = audit(&new, "").await;
    assert!(!records.to_string().contains("hush"));
    assert_eq!(succeed(&new, &apply, &file).await, "nothing changed\n");
    assert_eq!(audit(&new, "").await, records);
    assert!(
        succeed(&new, &format!("{apply} --replace-secrets"), &file).await.contains("value: a new secret")
    );

    let refused = settings(&new, "apply - --prune --lift-protections", "[repos.'acme/app']").await;
    assert!(refused.stderr.contains("needs it"), "{}", refused.stderr);
    succeed(&new, "apply - --prune --lift-protections", &empty).await;
    assert_eq!(succeed(&new, "export --secret-names", "").await, empty);
    new.stop().await;
    old.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pruning_a_repository_with_runs_lifts_a_protection() {
    let team = Team::start("on: push\njobs: {a: {runs-on: linux, steps: [run: 'true']}}", |_| {}).await;
    assert!(!succeed(&team.node, "diff - --prune", FILE).await.contains("detaches"));
    team.push("refs/heads/main").await;
    let refused = settings(&team.node, "apply - --prune", FILE).await;
    assert!(refused.code == 4 && refused.stderr.contains("detaches its runs"), "{}", refused.stderr);
    assert_eq!(team.node.get("/v1/repos/team/demo").await.0, 200);
    succeed(&team.node, "apply - --prune --lift-protections", FILE).await;
    assert_eq!(team.node.get("/v1/repos/team/demo").await.0, 404);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn secret_for_jobs_that_the_settings_lack_names_the_flag_of_the_export() {
    let node = Alone::start().await;
    let secrets = json!({ "repos": { "demo": { "secrets": { "KEY": { "value": "hush" } } } } });
    let settings = json!({ "repos": { "demo": { "clone_url": "https://example.com/demo.git" } } });
    let (_, problem) = node.post("/v1/settings", json!({ "settings": settings, "secrets": secrets })).await;
    assert!(problem["detail"].as_str().unwrap().contains("--secret-names"), "{problem}");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn file_stores_the_settings_of_the_cluster_and_keeps_their_secrets_apart() {
    let node = Alone::start().await;
    let file = "config.queue.log_days = 30\nconfig.runner.mirrors = ['docker.io=127.0.0.1:1/hub']
[config.mail]\nurl = 'smtps://127.0.0.1:1'\nfrom = 'ci@example.com'\nuser = 'ci'\n[config.mail.password]
[notifications.all]\nmail = ['ann@example.com']";
    for (file, cause) in [
        (file, "config.mail.password"),
        ("config.mail.password = 'hush'", "--secrets"),
        ("config.queue.log_days = 'many'", "whole number"),
        ("config.queue.log_day = 1", "no such setting"),
        ("config.raft.election_ms = 900", "each node's file"),
    ] {
        let refused = settings(&node, "apply -", file).await;
        let said = refused.text() + &refused.stderr;
        assert!(refused.code != 0 && said.contains(cause) && !said.contains("hush"), "{file}: {said}");
    }
    assert!(node.store().state().stored_config.is_empty());

    let secrets = tempfile::Builder::new().suffix(".toml").tempfile().unwrap();
    std::fs::write(&secrets, "config.mail.password = 'hush'").unwrap();
    succeed(&node, &format!("apply - --secrets {}", secrets.path().display()), file).await;
    let exported = succeed(&node, "export", "").await;
    for line in ["log_days = 30", "[config.mail.password]", "ann@example.com"] {
        assert!(exported.contains(line), "{exported}");
    }
    assert!(!format!("{exported}{}", audit(&node, "config.set").await).contains("hush"));
    assert_eq!(succeed(&node, "apply - --prune", &exported).await, "nothing changed\n");

    let shorter = exported.replace("log_days = 30", "");
    assert_eq!(settings(&node, "apply - --prune", &shorter).await.code, 4);
    succeed(&node, "apply - --prune --lift-protections", &shorter).await;
    assert!(!succeed(&node, "export", "").await.contains("log_days"));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn removing_and_lifting_each_need_their_flag() {
    let node = Alone::start().await;
    succeed(&node, "apply -", FILE).await;
    put_all(&node, [("repos/demo/secrets/KEY", json!({ "value": "hush" }))]).await;
    let before = succeed(&node, "export", "").await;
    let kept = succeed(&node, "apply -", "[repos.demo]").await;
    assert!(
        kept.contains("? repos.demo.variables.CITY") && kept.contains("? queue.cluster.jobs_at_once"),
        "{kept}"
    );
    assert_eq!(settings(&node, "diff - --exit-code", "[repos.demo]").await.code, 1);
    assert_eq!(
        succeed(&node, "apply - --prune", FILE.replace("production", "Production")).await,
        "nothing changed\n"
    );
    let with_new_repo = format!("{FILE}[repos.other]\nclone_url = 'https://example.com/other.git'");
    for (file, lifted) in [
        (FILE.replace("approval = true", "approval = false"), "needs no approval"),
        (with_new_repo.replace("events = [\"push\"]", ""), "allows other events"),
        (FILE.replace("clone_url", "public = true\nclone_url"), "to anyone"),
        ("[repos.demo]".to_owned(), "loses its rules"),
        ("[queue]".to_owned(), "deletes 1 secret"),
    ] {
        let refused = settings(&node, "apply - --prune", file).await;
        assert!(refused.code == 4 && refused.stderr.contains(lifted), "{}", refused.stderr);
    }
    let body = json!({ "settings": { "repos": { "demo": { "docker": true } } } });
    assert_eq!(node.post("/v1/settings", body).await.1["code"], "lifts_protection");
    for empty in ["# nothing", "[repos]"] {
        assert_eq!(settings(&node, "apply - --prune --lift-protections", empty).await.code, 2);
    }
    assert_eq!(succeed(&node, "export", "").await, before);

    succeed(&node, "apply - --prune --lift-protections", "[repos.demo]").await;
    let after = succeed(&node, "export --secret-names", "").await;
    assert_eq!(
        ["CITY", "production", "jobs_at_once", "secrets.KEY"].map(|word| after.contains(word)),
        [false, false, false, true]
    );
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_file_changes_nothing_and_its_error_names_the_line() {
    let node = Alone::start().await;
    node.add_repo("old").await;
    let before = succeed(&node, "export", "").await;
    for (end, why) in [
        ("[pools.large]\nmax = ", "max ="),
        ("[pools.large]\nmaks = 1", "unknown key"),
        ("[pools.large]\nmax = -1", "whole number"),
        ("[queue.defaults]\nweight = 0", "weight is 0"),
        ("[repos.old]\ntoken = 'hush'", "--secrets"),
        ("[repos.old]\ntoken = hush", "token ="),
        ("[notifications.chat]\nmail = ['a@example.com']\nformat = 'slack'", "mail = []"),
        ("[repos.old]\nclone_url = 'https://ada:hush@example.com/old.git'", "password"),
        ("[repos.old]\nclone_url = 'https://example.com/new.git'", "another repository"),
        ("[repos.old.variables]\nlower = 'x'", "upper-case"),
        ("[repos.old.variables]\nPORT = 80", "PORT: expected text"),
        ("[repos.old]\ndisabled_workflows = ['ci.yml']", "whole path"),
        ("[repos.old.environments.live]\nwait_seconds = 99999999", "30 days"),
        ("[repos.old.environments.live]\nreviewers = ['nobody']", "signed in"),
        ("\n[repos.old.variables.x]", "in quotes"),
    ] {
        let Done { code, stderr, .. } = settings(&node, "apply -", format!("{FILE}{end}\n")).await;
        assert!(
            code != 0 && stderr.contains("line 16:") && stderr.contains(why) && !stderr.contains("hush"),
            "{end}: {stderr}"
        );
    }
    let refused =
        settings(&node, "apply -", "{\n\"pools\": {\"a\": {\n\"trust\": null,\n\"max\": true}}}").await;
    assert!(refused.stderr.contains("line 4:"), "{}", refused.stderr);
    assert_eq!(succeed(&node, "export", "").await, before);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn file_means_the_same_however_it_is_saved() {
    let node = Alone::start().await;
    succeed(&node, "apply -", FILE).await;
    let windows = format!("\u{feff}{}", FILE.replace('\n', "\r\n"));
    for bytes in [
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        windows.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        windows.into_bytes(),
        FILE.replace('\n', "\r").into_bytes(),
        succeed(&node, "export --json", "").await.into_bytes(),
    ] {
        assert_eq!(succeed(&node, "diff - --exit-code", bytes).await, "nothing would change\n");
    }
    let latin = Vec::from_iter(FILE.chars().map(|c| c as u8));
    assert!(settings(&node, "diff -", latin).await.stderr.contains("line 5: expected UTF-8"));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn environment_stays_closed_until_its_reviewer_has_signed_in() {
    let world = Connected::to_gitlab(&["acme"], 240).await;
    let node = &world.node;
    let file = format!("{}[roles.ada.administrator]", FILE.replace("approval = true", "reviewers = ['ada']"));
    assert!(succeed(node, "apply - --skip-missing", &file).await.contains("! roles.ada.administrator"));
    let reviewers = async || node.get("/v1/repos/demo/environments").await.1["items"][0]["reviewers"].take();
    assert_eq!(reviewers().await, json!(["0".repeat(26)]));
    world.member("ada", "acme", Role::Write).await;
    succeed(node, "apply - --lift-protections", &file).await;
    assert_eq!(reviewers().await, json!(["forge:ada"]));
    assert_eq!(
        succeed(node, "apply - --prune", format!("{file}\n[connections.forge]")).await,
        "nothing changed\n"
    );
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_has_old_and_new_values_and_names_but_no_secret() {
    let node = Connected::node(240).await;
    succeed(&node, "apply -", FILE).await;
    let requests = [
        ("queue/policy", json!({ "cluster": { "jobs_at_once": 9 } })),
        ("repos/demo/secrets/KEY", json!({ "value": "hush-1" })),
        ("repos/demo/secrets/KEY", json!({ "value": "hush-2" })),
    ];
    put_all(&node, requests).await;
    let fields = json!([{ "name": "jobs_at_once", "old": 7, "new": 9 }]);
    assert_eq!(
        audit(&node, "policy").await[0]["changes"],
        json!([{ "key": "queue.cluster", "action": "changed", "fields": fields, "secrets": [] }])
    );
    assert_eq!(
        audit(&node, "secret").await[0]["changes"],
        json!([{ "key": "repos.demo.secrets.KEY", "action": "changed", "fields": [], "secrets": ["value"] }])
    );
    // Not even the sealed value may outlast its secret.
    let state = node.store().state();
    let records = format!("{:?}", Vec::from_iter(state.audit.iter()));
    assert_eq!(records.matches("Sealed(").count(), records.matches("Sealed(0 bytes)").count());

    node.post("/v1/runs", json!({ "script": "true", "name": "probe" })).await;
    assert_eq!(audit(&node, "run.submit").await[0]["summary"], "#1 probe");
    node.post("/v1/tokens", json!({ "name": "bot", "right": "read" })).await;
    assert_eq!(audit(&node, "token").await[0]["summary"], "bot right=read");
    assert_eq!(Description::of(&node).await.call(&node, "GET", "/v1/audit", None).await.is().0, 200);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_names_variables_without_their_values() {
    let node = Alone::start().await;
    succeed(&node, "apply -", FILE).await;
    let put = |value| ("repos/demo/variables/OOPS", json!({ "value": value }));
    put_all(&node, [put("hush-1"), put("hush-2")]).await;
    assert!(succeed(&node, "diff -", FILE).await.contains("OOPS"));
    succeed(&node, "apply - --prune", FILE).await;
    let records = audit(&node, "variable").await;
    for (index, action) in ["removed", "changed", "added"].into_iter().enumerate() {
        let change =
            json!({ "key": "repos.demo.variables.OOPS", "action": action, "fields": [], "secrets": [] });
        assert_eq!(records[index]["changes"], json!([change]));
    }
    assert!(!format!("{:?}", Vec::from_iter(node.store().state().audit.iter())).contains("hush"));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_counts_a_change_that_does_not_fit() {
    let node = Alone::with(|config| config.http.max_body_bytes = 1 << 20).await;
    let limits = (0..400).map(|number| (format!("acme/{number:0>90}"), json!({ "weight": 2 })));
    put_all(&node, [("queue/policy", json!({ "repos": serde_json::Map::from_iter(limits) }))]).await;
    assert_eq!(audit(&node, "policy").await[0]["omitted_changes"], 1);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn omitted_flags_leave_nothing_open_and_rules_precede_enabling() {
    let node = Alone::start().await;
    node.post("/v1/tokens", json!({ "name": "bot", "right": "submit" })).await;
    let open =
        FILE.replace("approval = true", "").replace("clone_url", "enabled = false\ndocker = true\nclone_url");
    succeed(&node, "apply -", open).await;
    let closed = FILE
        .replace("approval = true", "reviewers = ['token:bot']")
        .replace("clone_url", "enabled = true\nclone_url");
    let report = succeed(&node, "apply -", &closed).await;
    assert!(report.contains("approval: false -> true") && report.contains("? repos.demo.docker"), "{report}");
    let records = audit(&node, "").await;
    assert_eq!([&records[1]["action"], &records[0]["action"]], ["environment.put", "repo.enable"]);
    assert!(succeed(&node, "apply - --prune", &closed).await.contains("docker: true -> false"));
    assert!(succeed(&node, "diff -", closed.replace("'token:bot'", "")).await.contains("every developer"));
    node.stop().await;
}

#[test]
fn page_of_keys_is_current() {
    let mut page = "# Keys of the settings file

<!-- Generated from the catalog of settings. Do not edit: TROUPE_GOLDEN=write cargo nextest run -p node stored_settings::page -->

[Keep the settings in git](../guides/settings-in-git.md) explains the file. A `*` stands for a name.
Keys of the type secret belong in the file of `--secrets`.
".to_owned();
    for kind in ::api::settings::catalog::KINDS {
        page += &format!("\n## `{}`\n\n| key | type | meaning |\n|---|---|---|\n", kind.pattern);
        for field in kind.fields() {
            let shape = match field.shape {
                Shape::Flag => "true or false",
                Shape::Number(_) => "number",
                Shape::Text => "text",
                Shape::Choice(all) => &format!("`{}`", all.join("`, `")),
                Shape::List => "list",
                Shape::Table(_) => "table",
                Shape::Secret => "secret",
            };
            let optional = if field.is_optional { "; optional" } else { "" };
            let option = cluster_state::options::find(field.name)
                .filter(|_| kind.topic == ::api::settings::Topic::Repo);
            let help = option.map_or_else(|| field.help.to_owned(), cluster_state::options::Row::reference);
            page += &format!("| `{}` | {shape}{optional} | {}. {help} |\n", field.name, field.label);
        }
    }
    crate::manual::assert_page_is_current("docs/reference/settings-file.md", &page);
}

#[tokio::test(flavor = "multi_thread")]
async fn change_by_somebody_else_while_a_forge_is_asked_stops_the_file() {
    let node = Connected::node(240).await;
    succeed(&node, "apply -", FILE).await;
    let forge = MockForge::gitlab().unwrap();
    forge.add_administrator("bot");
    forge.set_member("acme", "bot", Some(Role::Admin));
    let relay = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", relay.local_addr().unwrap());
    let wanted = json!({
        "settings": {
            "connections": { "forge": { "kind": "gitlab", "url": url, "groups": ["acme"] } },
            "queue": { "cluster": { "jobs_at_once": 8 } },
        },
        "secrets": { "connections": { "forge": { "token": forge.personal_token("bot") } } },
    });
    // The forge hears nothing until the other change is stored.
    let interfere =
        stream::repeat(()).then(|()| relay.accept()).for_each_concurrent(None, |accepted| async {
            let (mut asking, _) = accepted.unwrap();
            put_all(&node, [("queue/policy", json!({ "cluster": { "jobs_at_once": 9 } }))]).await;
            let mut answering = TcpStream::connect(forge.url().trim_start_matches("http://")).await.unwrap();
            let _closed = tokio::io::copy_bidirectional(&mut asking, &mut answering).await;
        });
    let (status, problem) = tokio::select! {
        answer = node.post("/v1/settings", wanted) => answer,
        () = interfere => unreachable!(),
    };
    assert_eq!(status, 409, "{problem}");
    assert_eq!(problem["detail"], "somebody has just changed queue.cluster; try again");
    let file = succeed(&node, "export", "").await;
    assert!(file.contains("jobs_at_once = 9") && !file.contains("[connections"), "{file}");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reordered_refs_and_an_inherited_mode_need_the_flag() {
    let node = Alone::start().await;
    let refs = "['main', 'rel/**', '!rel/dev/**']";
    let parts = [
        format!("[repos.demo]\nprotected_refs = {refs}\n"),
        format!("[repos.demo.environments.live]\nrefs = {refs}\n"),
        format!("[repos.demo.secrets.KEY]\nrefs = {refs}\n"),
        "[network.outsiders.demo]\nmode = 'block'\n".to_owned(),
    ];
    node.add_repo("demo").await;
    put_all(&node, [("repos/demo/secrets/KEY", json!({ "value": "hush" }))]).await;
    succeed(&node, "apply - --lift-protections", parts.concat()).await;

    for part in &parts {
        let wider = part.replace(refs, "['main', '!rel/dev/**', 'rel/**']").replace("block", "inherit");
        let refused = settings(&node, "apply -", wider).await;
        assert!(
            refused.code == 4 && refused.stderr.contains("--lift-protections"),
            "{part}{}",
            refused.stderr
        );
        succeed(&node, "apply -", part.replace(refs, "['rel/**', '!rel/dev/**', 'main']")).await;
    }
    node.stop().await;
}

//! A form that is saved untouched changes nothing, and an edit changes only what was edited.

use fixtures::MailServer;
use fixtures::mock_forge::Role;
use serde_json::{Value, json};

use crate::support::Alone;
use crate::teams_support::Connected;
use crate::web::Browser;

const GROUP: &str = "cn=release team,ou=groups";

fn unescape(text: &str) -> String {
    text.replace("&lt;", "<").replace("&gt;", ">").replace("&quot;", "\"").replace("&amp;", "&")
}

fn attribute(tag: &str, name: &str) -> Option<String> {
    Some(unescape(tag.split_once(&format!(" {name}=\""))?.1.split('"').next()?))
}

/// Returns what a browser sends for the dialog on a page.
fn untouched_fields(page: &str) -> Vec<(String, String)> {
    let form = page.split_once("<form class=\"card dialog\"").unwrap().1.split_once("</form>").unwrap().0;
    let mut fields = Vec::new();
    for (start, _) in form.match_indices('<') {
        let (tag, rest) = form[start + 1..].split_once('>').unwrap();
        let Some(name) = attribute(tag, "name") else { continue };
        let value = match tag.split(' ').next().unwrap() {
            "textarea" => {
                let text = unescape(rest.split_once("</textarea>").unwrap().0);
                let text = text.replace("\r\n", "\n").replace('\r', "\n");
                text.strip_prefix('\n').unwrap_or(&text).replace('\n', "\r\n")
            }
            "select" => {
                let options =
                    Vec::from_iter(rest.split_once("</select>").unwrap().0.split("<option").skip(1));
                let chosen =
                    options.iter().find(|option| option.contains(" selected")).unwrap_or(&options[0]);
                attribute(chosen, "value").unwrap()
            }
            _ if tag.contains("type=\"checkbox\"") && !tag.contains(" checked") => continue,
            _ if tag.contains("type=\"checkbox\"") => "on".to_owned(),
            _ => attribute(tag, "value").unwrap_or_default().replace(['\r', '\n'], ""),
        };
        fields.push((name, value));
    }
    fields
}

/// Saves a form, after typing one more line into each field in `added`.
async fn save(browser: &Browser<'_>, path: &str, added: &[(&str, &str)]) {
    let mut fields = untouched_fields(&browser.page(path).await);
    for (name, line) in added {
        let (_, value) = fields.iter_mut().find(|(field, _)| field == name).unwrap();
        *value = format!("{value}\r\n{line}\r\n");
        // The form would otherwise ask first, if that lifts a protection.
        fields.retain(|(field, _)| field != api::KEEP_HEADER);
    }

    let body = url::form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
    let answer = browser.post(path, &body).await;
    let status = answer.status();
    assert!(status.as_u16() < 400, "{path}: {status} {}", answer.text().await.unwrap());
}

async fn stored(node: &Alone) -> Value {
    node.get("/v1/settings?secret_names=true").await.1["settings"].take()
}

/// Stores values that a form could split, trim or rewrite.
async fn start(mail: &MailServer) -> Connected {
    let node = Alone::with(|config| {
        config.http.max_body_bytes = 1 << 20;
        config.mail.url = mail.url();
        config.mail.from = "ci@example.com".to_owned();
    });
    let world = Connected::with_gitlab(node.await, &["acme"]).await;
    let settings = json!({
        "connections": { "forge": { "groups": ["acme", GROUP] } },
        "roles": { format!("group:forge:{GROUP}"): { "viewer": { "repos": ["demo", "acme/*"] } } },
        "pools": { "large": { "max": 2, "labels": ["a,b", "c"], "attributes": { "zone": "a,b=c" }, "devices": { "gpu": 2 } } },
        "workflow_policies": { "demo": { "events": [], "permissions": { "contents": "read", "issues": "write" } } },
        "network": { "lists": { "demo": { "hosts": ["a.test", "b.test"] } }, "outsiders": { "demo": { "mode": "block" } } },
        "queue": { "missing_labels": { "skip": ["none"], "fail": ["x", "y"] }, "runs_on": { "a=*/b,c": { "labels": ["linux"], "pool": "large" } } },
        "notifications": { "all": { "mail": ["a@example.com", "b@example.com"], "repos": ["demo"] } },
        "repos": { "demo": {
            "clone_url": "https://example.com/demo.git",
            "labels": ["a,b", "c"],
            "protected_refs": ["release/**", "!release/dev/**"],
            "variables": { "NOTE": "\n a\r\nb\rc <&> \n" },
            "secrets": { "KEY": { "refs": ["main", "v*"], "events": ["push"], "workflows": [" odd.yml"] } },
            "environments": { "live": { "reviewers": [format!("group:forge:{GROUP}")], "refs": ["main", "v*"], "wait_seconds": 3630 } },
            "notifications": {
                "chat": { "format": "slack", "branches": ["main", "v*"] },
                "team": { "mail": ["a@example.com", "b@example.com"], "on": ["approval"] },
            },
        } },
    });
    let secrets = json!({ "repos": { "demo": {
        "secrets": { "KEY": { "value": "hush" } },
        "notifications": { "chat": { "url": world.node.url("/chat") } },
    } } });
    let wanted = json!({ "settings": settings, "secrets": secrets, "lift_protections": true });
    let (status, report) = world.node.post("/v1/settings", wanted).await;
    assert_eq!(status, 200, "{report}");
    world
}

#[tokio::test(flavor = "multi_thread")]
async fn untouched_form_changes_nothing() {
    let mail = MailServer::start().unwrap();
    let world = start(&mail).await;
    let node = &world.node;
    let browser = Browser::with_token(node, &node.token).await;
    let before = stored(node).await;

    let of_cluster = [
        "pools.*&name=large",
        "workflow_policies.*&name=demo",
        "network.lists.*&name=demo",
        "network.outsiders.*&name=demo",
        "notifications.*&name=all",
        "queue",
        "queue.defaults",
        "queue.missing_labels",
        "queue.runs_on.*&name=a%3D*%2Fb%2Cc",
        "repos.*&name=demo",
    ];
    let of_repo = [
        "options&name=Runs",
        "options&name=Checks",
        "options&name=Trust",
        "options&name=Registration",
        "variable&name=NOTE",
        "secret&name=KEY",
        "environment&environment=live",
        "rule&name=chat",
        "rule&name=team",
    ];
    let role = url::form_urlencoded::Serializer::new(String::new())
        .extend_pairs([("who", format!("group:forge:{GROUP}").as_str()), ("role", "viewer")])
        .finish();
    let mut paths = vec!["/connections/forge/edit".to_owned(), format!("/people/roles/give?{role}")];
    paths.extend(of_cluster.map(|kind| format!("/setting?kind={kind}")));
    paths.extend(of_repo.map(|form| format!("/settings/demo?form={form}")));
    for path in paths {
        save(&browser, &path, &[]).await;
        assert_eq!(stored(node).await, before, "{path}");
    }

    let ada = world.member("ada", "acme", Role::Write).await;
    save(&ada, "/account/mail", &[]).await;
    let state = node.store().state();
    let choices = state.personal_mail.iter().map(|(_, mail)| (mail.on_failure, mail.on_approval));
    assert_eq!(Vec::from_iter(choices.filter(|choice| *choice != (None, None))), []);
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn added_line_is_one_entry_and_splits_no_other() {
    let mail = MailServer::start().unwrap();
    let world = start(&mail).await;
    let node = &world.node;
    let browser = Browser::with_token(node, &node.token).await;
    let mut expected = stored(node).await;

    for (path, setting, field, line) in [
        ("/connections/forge/edit", "/connections/forge", "groups", "cn=ops,ou=groups"),
        ("/setting?kind=pools.*&name=large", "/pools/large", "labels", "d,e"),
        ("/settings/demo?form=options&name=Runs", "/repos/demo", "labels", "d,e"),
        ("/settings/demo?form=secret&name=KEY", "/repos/demo/secrets/KEY", "refs", "stable"),
        (
            "/settings/demo?form=environment&environment=live",
            "/repos/demo/environments/live",
            "reviewers",
            "group:forge:cn=ops,ou=groups",
        ),
    ] {
        save(&browser, path, &[(field, line)]).await;
        expected.pointer_mut(setting).unwrap()[field].as_array_mut().unwrap().push(line.into());
        assert_eq!(stored(node).await, expected, "{path}");
    }

    save(&browser, "/setting?kind=pools.*&name=large", &[("attributes", "rack=1,2")]).await;
    expected["pools"]["large"]["attributes"]["rack"] = "1,2".into();
    assert_eq!(stored(node).await, expected);
    world.node.stop().await;
}

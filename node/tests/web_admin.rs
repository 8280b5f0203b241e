//! The pages for administrators, as a browser without JavaScript uses them.

use serde_json::{Value, json};

use crate::cli_support::troupe;
use crate::support::Alone;
use crate::teams_support::call;
use crate::web::Browser;

/// Posts a form whose answer is a page, and returns that.
async fn answer(browser: &Browser<'_>, path: &str, fields: &str, status: u16) -> String {
    let response = browser.post(path, &format!("{}&{fields}", browser.fields(path).await)).await;
    let found = response.status();
    let page = response.text().await.unwrap();
    assert_eq!(found, status, "{page}");
    page
}

fn shown_secret(page: &str) -> &str {
    page.split_once("id=\"secret\">").unwrap().1.split('<').next().unwrap()
}

async fn stored(node: &Alone) -> Value {
    node.get("/v1/settings").await.1["settings"].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn pool_is_added_changed_and_removed_and_the_audit_page_shows_how() {
    let node = Alone::start().await;
    let browser = Browser::with_token(&node, &node.token).await;
    let add = "/setting?kind=pools.*";
    let change = "/setting?kind=pools.*&name=large";
    let fields = "name=large&min=0&labels=linux%0D%0Abig&slots=2&cpu_millis=2000&memory_mib=4096&disk_mib=0&devices=gpu%3D2\
                  &cooldown_seconds=5&idle_seconds=300&start_seconds=600";
    let page = answer(&browser, add, &format!("{fields}&max=%3Cmany"), 400).await;
    assert!(
        page.contains("Most machines: expected a whole number") && page.contains("value=\"&lt;many\""),
        "{page}"
    );
    assert_eq!(browser.submit(add, &format!("{fields}&max=3")).await, "/machines");
    assert!(answer(&browser, add, &format!("{fields}&max=9"), 400).await.contains("large exists"));

    let stale = browser.fields(change).await;
    browser.submit(change, &format!("{fields}&max=5")).await;
    assert_eq!(browser.post(change, &format!("{stale}&{fields}&max=3")).await.status(), 409);
    assert_eq!(stored(&node).await["pools"]["large"]["devices"], json!({ "gpu": 2 }));
    assert!(browser.page("/machines").await.contains("Most machines: 5"));
    assert!(browser.page("/audit").await.contains("max: <del>3</del> → <ins>5</ins>"));
    browser.submit("/setting/remove?kind=pools.*&name=large", "").await;
    assert_eq!(stored(&node).await["pools"], Value::Null);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn policies_are_edited_and_lifting_one_needs_a_confirmation() {
    let node = Alone::start().await;
    node.add_repo("demo").await;
    let browser = Browser::with_token(&node, &node.token).await;
    browser.submit("/setting?kind=queue.repos.*", "name=demo&weight=3&jobs_at_once=2").await;
    browser.submit("/setting?kind=queue.cluster", "open_jobs=100").await;
    browser.submit("/setting?kind=queue.repos.*&name=demo", "weight=3").await;
    let queue = stored(&node).await["queue"].take();
    assert_eq!(
        json!([queue["repos"], queue["cluster"]]),
        json!([{ "demo": { "weight": 3 } }, { "open_jobs": 100 }])
    );

    browser.submit("/setting?kind=workflow_policies.*", "name=demo&events=push&actions=none").await;
    assert!(browser.page("/policies").await.contains("Events: push · Actions: none"));
    let change = "/setting?kind=workflow_policies.*&name=demo";
    assert!(browser.page(change).await.contains(::api::KEEP_HEADER));
    let fields = format!("actions=none&{}={}", ::api::KEEP_HEADER, ::api::KEEP_PROTECTIONS);
    let page = answer(&browser, change, &fields, ::api::Code::LiftsProtection.status().as_u16()).await;
    assert!(page.contains("allows other events") && !page.contains(::api::KEEP_HEADER));
    browser.submit(change, "actions=none").await;
    assert_eq!(
        stored(&node).await["workflow_policies"]["demo"],
        json!({ "actions": [], "pinned": false, "report_only": false })
    );
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn maintainer_switches_the_reuse_of_setups_but_nothing_that_grants_more() {
    let node = Alone::start().await;
    node.add_repo("demo").await;
    let (_, created) =
        node.post("/v1/tokens", json!({ "name": "ann", "right": "admin", "repos": ["demo"] })).await;
    let token = created["token"].as_str().unwrap();
    let browser = Browser::with_token(&node, token).await;
    let page = browser.page("/settings/demo").await;
    for text in ["Reuse set-ups", "https://example.com/demo.git", "/v1/hooks/demo", "Last webhook"] {
        assert!(page.contains(text), "{text}");
    }
    let mut expected = stored(&node).await;
    expected["repos"]["demo"]["retry_flaky"] = true.into();
    browser.submit("/settings/demo?form=options&name=Runs", "retry_flaky=on&docker=on&labels=big").await;
    assert_eq!(stored(&node).await["repos"]["demo"]["reuse_setup"], false);
    for (more, code) in [(&[][..], 0), (&["--docker", "true"], 4)] {
        let args = [&["repo", "add", "demo", "--reuse-setup", "true"], more].concat();
        assert_eq!(troupe(&[&node.url("")], token, &args).await.code, code);
    }
    assert_eq!(stored(&node).await, expected);
    assert_eq!(browser.get("/settings/demo?form=options&name=Trust").await.status(), 404);
    for path in ["/machines", "/tokens", "/policies", "/backups", "/configuration", "/setting?kind=queue"] {
        assert_eq!(browser.get(path).await.status(), 403, "{path}");
    }
    assert!(!browser.page("/").await.contains("Set up this cluster"));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_are_shown_once_and_keys_are_rotated() {
    let node = Alone::with(|config| config.identity.issuer = "https://ci.example.com".to_owned()).await;
    let browser = Browser::with_token(&node, &node.token).await;
    let page = answer(&browser, "/tokens/new", "name=bot&right=read&days=7", 200).await;
    let token = shown_secret(&page);
    let (_, me) = call(&node, token, "GET /v1/me", Value::Null).await;
    let revoke = format!("/tokens/{}/revoke", me["token"]["id"].as_str().unwrap());
    let list = browser.page("/tokens").await;
    assert!(list.contains(&revoke) && !list.contains(token));
    browser.submit(&revoke, "").await;
    assert_eq!(call(&node, token, "GET /v1/me", Value::Null).await.0, 401);

    let page = answer(&browser, "/machines/new", "name=fleet&role=workers&pool=large", 200).await;
    assert!(
        shown_secret(&page).strip_prefix("troupe join ").unwrap().parse::<raft_store::JoinTicket>().is_ok()
    );
    assert!(browser.page("/machines").await.contains("Pool large · Reusable"));

    for key in ["identity", "provenance"] {
        browser.submit(&format!("/trust/{key}/rotate"), "").await;
        assert_eq!(node.get(&format!("/v1/audit?action={key}.rotate")).await.1["items"][0]["result"], "ok");
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn checklist_follows_a_new_repository_and_a_downloaded_backup() {
    let node = Alone::start().await;
    let browser = Browser::with_token(&node, &node.token).await;
    let open_steps = async || browser.page("/").await.matches("To do").count();
    let at_first = open_steps().await;
    let fields = "name=demo&clone_url=https://example.com/demo.git&webhook_secret=hush-hush&token=hush";
    browser.submit("/setting?kind=repos.*", fields).await;
    assert_eq!(stored(&node).await["repos"]["demo"]["cloned_with"], "token");
    assert!(!browser.page("/settings/demo?form=options&name=Registration").await.contains("hush"));

    let backup = browser.post("/cluster/backup", &browser.fields("/backups").await).await;
    assert!(backup.headers()["content-disposition"].to_str().unwrap().ends_with(".backup\""));
    assert!(!backup.bytes().await.unwrap().is_empty());
    node.until_state("the backup and the configuration are known", |state| {
        !state.last_backup.is_empty() && !state.announced_settings.is_empty()
    })
    .await;
    assert_eq!(open_steps().await, at_first - 2);
    let page = browser.page("/configuration").await;
    assert!(page.contains("queue.retention_hours") && page.contains("Change queue"));
    browser.page("/configuration/change?section=queue").await;
    node.stop().await;
}

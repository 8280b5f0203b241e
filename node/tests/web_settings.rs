//! The pages that change a repository's settings, as a browser without JavaScript uses them.

use fixtures::GitServer;
use serde_json::{Value, json};

use crate::support::{Alone, SECRET};
use crate::web::Browser;

async fn maintainer(node: &Alone) -> Browser<'_> {
    let (_, created) =
        node.post("/v1/tokens", json!({ "name": "ann", "right": "admin", "repos": ["demo"] })).await;
    Browser::with_token(node, created["token"].as_str().unwrap()).await
}

async fn stored(node: &Alone, what: &str) -> Value {
    node.get(&format!("/v1/repos/demo/{what}")).await.1
}

/// Posts a form that must be refused, and returns the page that shows it again.
async fn refused(browser: &Browser<'_>, path: &str, fields: &str) -> String {
    let answer = browser.post(path, &format!("{}&{fields}", browser.fields(path).await)).await;
    assert_eq!(answer.status(), 400, "{fields}");
    answer.text().await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn job_gets_what_was_typed_and_its_cache_can_be_removed() {
    let workflow = "on: push
jobs:
  show:
    runs-on: linux
    steps:
      - run: printf '%s|%s|' \"$KEY\" \"$NOTE\" | tr 'a-z\\n\\r' 'A-Z/R' | tee file
        env: {KEY: '${{ secrets.KEY }}', NOTE: '${{ vars.NOTE }}'}
      - uses: actions/cache/save@v4
        with: {key: files-1, path: file}
";
    let git = GitServer::start(workflow).unwrap();
    let node = Alone::with(|config| config.node.slots = 1).await;
    node.put("/v1/repos/demo", json!({ "clone_url": git.url(), "webhook_secret": SECRET })).await;
    let browser = maintainer(&node).await;
    browser.submit("/settings/demo?form=secret", "name=+key&value=first%0D%0Asecond%0D%0A").await;
    browser.submit("/settings/demo?form=variable", "name=NOTE&value=%3Cb%3E%0D%0Ac").await;
    // An empty value changes only the limits.
    assert!(
        browser.submit("/settings/demo?form=secret&name=KEY", "value=&events=push").await.ends_with("#saved")
    );
    let (_, log) = node.pushed(&git.repo()).await;
    assert!(log.contains("FIRST/SECOND|<B>/C|"), "{log}");
    for path in ["/settings/demo", "/settings/demo?form=variable&name=NOTE"] {
        assert!(browser.page(path).await.contains("&lt;b&gt;\nc"), "{path}");
    }
    let caches = "/settings/demo?form=remove-caches";
    for fields in ["prefix=files&ref=other", "prefix=other&ref=main"] {
        assert!(refused(&browser, caches, fields).await.contains("no cache matches"));
    }
    browser.submit(caches, "prefix=files&ref=main").await;
    browser.submit("/settings/demo?form=remove-variable&name=NOTE", "").await;
    assert_eq!(
        [&stored(&node, "caches").await["items"], &stored(&node, "variables").await["items"]],
        [&json!([]); 2]
    );
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn secret_is_never_sent_back_and_no_form_loses_its_value_or_limits() {
    let node = Alone::start().await;
    node.add_repo("demo").await;
    let browser = maintainer(&node).await;
    let add = "/settings/demo?form=secret";
    let change = "/settings/demo?form=secret&name=KEY";
    let page = refused(&browser, add, "name=KEY&value=hunter2&refs=main&events=psuh").await;
    assert!(
        page.contains("psuh") && page.contains(">main</textarea>") && !page.contains("hunter2"),
        "{page}"
    );
    assert!(refused(&browser, add, "name=KEY&value=").await.contains("must not be empty"));
    browser.submit(add, "name=KEY&value=hunter2&refs=main%0D%0Arelease/*").await;
    assert!(refused(&browser, add, "name=key&value=other").await.contains("KEY exists"));
    let page = browser.page(change).await;
    assert!(page.contains("release/*") && !page.contains("hunter2"), "{page}");
    assert!(refused(&browser, change, "value=new&events=psuh").await.contains("name=\"needs_value\""));
    assert!(refused(&browser, change, "value=&needs_value=yes").await.contains("must not be empty"));
    let stale = browser.fields(change).await;
    browser.submit(change, "value=&events=push").await;
    assert_eq!(browser.post(change, &format!("{stale}&value=new&refs=main")).await.status(), 409);
    assert_eq!(
        stored(&node, "secrets").await,
        json!({ "names": ["KEY"], "limits": { "KEY": { "events": ["push"] } } })
    );
    browser.submit("/settings/demo?form=remove-secret&name=KEY", "").await;
    assert_eq!(stored(&node, "secrets").await["names"], json!([]));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn environment_has_its_own_rules_and_secrets() {
    let node = Alone::start().await;
    node.add_repo("demo").await;
    let browser = maintainer(&node).await;
    let add = "/settings/demo?form=environment";
    assert!(refused(&browser, add, "name=live&wait=soon").await.contains("expected a duration"));
    let own = browser.submit(add, "name=Live+%26+well&approval=on&prevent_self_review=on&wait=1h30s").await;
    assert!(refused(&browser, add, "name=live+%26+WELL").await.contains("exists"));
    browser.submit(&format!("{own}&form=secret"), "name=KEY&value=v").await;
    assert!(
        browser.page(&own).await.contains("KEY")
            && !browser.page("/settings/demo").await.contains("Change KEY")
    );
    assert!(browser.page(&own).await.contains("Approval by somebody else"));
    assert!(browser.page(&format!("{own}&form=environment")).await.contains("value=\"3630s\""));
    let change = format!("{own}&form=environment");
    let typed = "refs=main&wait=3630s";
    let keep = format!("name=\"{}\"", api::KEEP_HEADER);
    assert!(browser.page(&change).await.contains(&keep));
    let first =
        format!("{}&{typed}&{}={}", browser.fields(&change).await, api::KEEP_HEADER, api::KEEP_PROTECTIONS);
    let warned = browser.post(&change, &first).await.text().await.unwrap();
    assert!(warned.contains("needs no approval for later jobs") && !warned.contains(&keep), "{warned}");
    assert!(warned.contains("Save anyway"), "{warned}");
    assert!(browser.submit(&change, typed).await.ends_with("#saved"));
    let environment = &stored(&node, "environments").await["items"][0];
    assert_eq!((&environment["approval"], &environment["wait_seconds"]), (&json!(false), &json!(3630)));
    assert_eq!(environment["refs"].as_array().unwrap().len(), 1);
    let next = browser.submit(&format!("{own}&form=remove-environment&name=Live+%26+well"), "").await;
    assert_eq!((next.as_str(), browser.get(&own).await.status().as_u16()), ("/settings/demo", 404));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn home_leads_to_the_settings_which_tell_administrators_who_has_set_a_value() {
    let node = Alone::start().await;
    node.add_repo("demo").await;
    node.put("/v1/repos/demo/environments/Live", json!({})).await;
    node.put("/v1/repos/demo/secrets/KEY", json!({ "value": "first" })).await;
    let ann = maintainer(&node).await;
    assert!(ann.page("/").await.contains("href=\"/settings/demo\""));
    ann.submit("/settings/demo?form=secret&name=KEY", "value=second").await;
    ann.submit("/settings/demo?environment=live&form=variable", "name=KEY&value=1").await;
    let administrator = Browser::with_token(&node, &node.token).await;
    for path in ["/settings/demo", "/settings/demo?environment=live"] {
        assert_eq!(administrator.page(path).await.matches("set by token:ann").count(), 1, "{path}");
        assert!(!ann.page(path).await.contains("set by"), "{path}");
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn administrator_without_a_forge_is_offered_to_add_a_repository() {
    let node = Alone::start().await;
    node.add_repo("demo").await;
    assert!(Browser::with_token(&node, &node.token).await.page("/repos").await.contains("Add repository"));
    assert!(!maintainer(&node).await.page("/repos").await.contains("Add repository"));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn environment_overrides_a_variable_and_the_repository_keeps_its_own() {
    let node = Alone::start().await;
    node.add_repo("demo").await;
    node.put("/v1/repos/demo/environments/live", json!({})).await;
    node.put("/v1/repos/demo/variables/REGION", json!({ "value": "west" })).await;
    let browser = maintainer(&node).await;
    assert!(browser.page("/settings/demo").await.contains("Override REGION"));
    browser.submit("/settings/demo?environment=live&form=variable&name=REGION", "value=north").await;
    assert!(browser.page("/settings/demo?environment=live").await.contains("overridden here"));
    for (path, value) in [("variables", "west"), ("variables?environment=live", "north")] {
        assert_eq!(stored(&node, path).await["items"][0]["value"], value);
    }
    node.stop().await;
}

//! Notification rules, from the request to the receiver.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use fixtures::{GitServer, MailServer, Webhook, WebhookServer};
use hmac::{Hmac, KeyInit, Mac};
use serde_json::{Value, json};
use sha2::Sha256;

use super::runs::push;
use crate::openapi_support::Description;
use crate::support::Alone;

const RULE: &str = "/v1/notifications/chat";

fn is_signed(webhook: &Webhook, secret: &str) -> bool {
    let key = STANDARD.decode(secret.strip_prefix("whsec_").unwrap()).unwrap();
    let mut mac = Hmac::<Sha256>::new_from_slice(&key).unwrap();
    mac.update(format!("{}.{}.{}", webhook.id, webhook.timestamp, webhook.body).as_bytes());
    webhook.signature == format!("v1,{}", STANDARD.encode(mac.finalize().into_bytes()))
}

#[tokio::test(flavor = "multi_thread")]
async fn secret_is_shown_once_and_kept_for_the_same_server() {
    let node = Alone::start().await;
    let receiver = WebhookServer::start(&[Some(403)]).unwrap();
    let description = Description::of(&node).await;
    let call = async |method, path: &str, body| description.call(&node, method, path, body).await;
    let added = call("PUT", RULE, Some(json!({ "url": receiver.url() }))).await;
    let replaced = call("PUT", RULE, Some(json!({ "url": receiver.url(), "on": ["failure"] }))).await;
    assert_eq!((added.status, replaced.status, &replaced.body["secret"]), (201, 200, &Value::Null));
    let test = format!("{RULE}/test");
    let refused = call("POST", &test, None).await.body;
    assert!(refused["sent"] == false && refused["error"].as_str().unwrap().contains("403"), "{refused}");
    assert_eq!(call("POST", &test, None).await.body, json!({ "sent": true, "error": null }));
    assert!(is_signed(&receiver.received(2).unwrap()[1], added.body["secret"].as_str().unwrap()));

    let list = call("GET", "/v1/notifications", None).await;
    assert_eq!(list.body["items"][0]["on"], json!(["failure"]));
    assert!(
        !list.text.contains("whsec_") && !format!("{}{refused}", list.text).contains("t0ken"),
        "{list:?} {refused}"
    );
    let other = WebhookServer::start(&[]).unwrap();
    assert!(call("PUT", RULE, Some(json!({ "url": other.url() }))).await.body["secret"].is_string());
    assert_eq!(call("DELETE", RULE, None).await.status, 200);
    assert_eq!(call("POST", &test, None).await.is(), (404, "not_found"));

    let url = receiver.url();
    for (body, field) in [
        (json!({}), "url"),
        (json!({ "url": "no URL" }), "url"),
        (json!({ "url": url, "mail": ["ann@example.com"] }), "mail"),
        (json!({ "mail": ["ann@example.com"] }), "mail"),
        (json!({ "url": url, "secret": "short" }), "secret"),
        (json!({ "url": url, "repos": ["unknown"] }), "repos"),
        (json!({ "url": url, "branches": ["main,dev"] }), "branches"),
        (json!({ "url": url, "on": [] }), "on"),
    ] {
        let (status, problem) = node.put(RULE, body.clone()).await;
        assert!(status == 400 && problem["field"] == field, "{body}: {problem}");
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_run_is_mailed_and_a_refused_webhook_is_listed() {
    let mail = MailServer::start().unwrap();
    let receiver = WebhookServer::start(&[Some(429)]).unwrap();
    let node = Alone::with(|config| {
        config.mail.url = mail.url();
        config.mail.from = "ci@example.com".to_owned();
        config.http.public_url = "https://ci.example.com/".to_owned();
    })
    .await;
    assert_eq!(node.put(RULE, json!({ "url": receiver.url() })).await.0, 201);
    assert_eq!(node.put("/v1/notifications/team", json!({ "mail": ["Ann <ann@example.com>"] })).await.0, 201);
    let run = push(&node, &GitServer::start("on: push\njobs: invalid\n").unwrap()).await;
    let text = &mail.received(1).unwrap()[0].text;
    assert!(text.contains(&format!("https://ci.example.com/runs/{run}")), "{text}");

    node.until_state("a rule has an error", |state| {
        state.rules.iter().any(|(_, rule)| rule.last_error.is_some())
    })
    .await;
    let chat = &node.get("/v1/notifications").await.1["items"][0];
    assert!(chat["pending"] == 1 && chat["last_error"].as_str().unwrap().contains("429"), "{chat}");
    node.stop().await;
}

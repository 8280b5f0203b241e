//! Webhooks, from their bytes to their deliveries.

use std::collections::BTreeMap;

use forge::{Deliveries, WebhookError};
use hmac::{Hmac, KeyInit, Mac};
use serde_json::{Value, json};
use sha2::Sha256;

use crate::property::{Bound, KIB, MIB, each, rounds};

const BOUND: Bound = Bound { multiple: 4, fixed: 48 * MIB };
const SECRET: &str = "a secret of the repository";
const COMMIT: &str = "1111111111111111111111111111111111111111";

fn receive(name: &str, (header, event): (&str, &str), body: &str) -> Result<Deliveries, WebhookError> {
    let mac = Hmac::<Sha256>::new_from_slice(SECRET.as_bytes()).unwrap().chain_update(body);
    let signature = format!("sha256={}", hex::encode(mac.finalize().into_bytes()));
    let headers = BTreeMap::from([
        (header, event),
        ("x-hub-signature-256", &signature),
        ("x-hub-signature", &signature),
        ("x-gitlab-token", SECRET),
    ]);
    BOUND.check(name, body.len(), || Ok(forge::receive(&headers, body.as_bytes(), SECRET, 0)?.deliveries()))
}

/// `github.event` of a push with these further fields, which must be accepted.
fn pushed(name: &str, forge: (&str, &str), fields: &str) -> Value {
    let body = format!(r#"{{"object_kind":"push","ref":"refs/heads/main","after":"{COMMIT}",{fields}}}"#);
    let event = &receive(name, forge, &body).unwrap().all[0].event;
    let payload: Value = serde_json::from_str(&workflow::contexts::payload_text(event)).unwrap();
    assert_eq!(payload["after"], COMMIT, "{name}");
    payload
}

const GITHUB: (&str, &str) = ("x-github-event", "push");

#[test]
fn lists_are_shortened_while_they_are_read() {
    rounds(|random| {
        let count = random.near(400_000);
        let payload =
            pushed("small objects", GITHUB, &format!(r#""extra":[{}0]"#, r#"{"a":0},"#.repeat(count)));
        assert_eq!(payload["shortened"], json!([format!("extra ({})", count + 1)]));
        assert_eq!(payload["extra"], Value::Array(vec![json!({ "a": 0 }); 1000]));
        let nested = format!("{}0{},", r#"{"":"#.repeat(100), "}".repeat(100));
        let payload =
            pushed("nested objects", GITHUB, &format!(r#""extra":[{}0]"#, nested.repeat(random.near(2000))));
        assert_eq!(payload["extra"].as_array().map(Vec::len), Some(100));
    });
}

#[test]
fn payload_that_cannot_be_shortened_keeps_the_common_fields() {
    rounds(|random| {
        let keys = each(random.near(100_000), |n| format!(r#""{n}":{{"a":0}},"#));
        let depth = random.near(120);
        let key = random.text(40 * KIB);
        for (name, extra) in [
            ("many keys", format!(r#"{{{keys}"a":0}}"#)),
            ("deep lists", "[".repeat(depth * KIB) + &"]".repeat(depth * KIB)),
            (
                "long keys inside each other",
                format!(r#"{{"{key}":"#).repeat(depth) + "0" + &"}".repeat(depth),
            ),
        ] {
            assert_eq!(pushed(name, GITHUB, &format!(r#""extra":{extra}"#))["extra"], Value::Null, "{name}");
        }
    });
}

#[test]
fn paths_of_many_commits_stay_within_the_multiple() {
    rounds(|random| {
        let path = ["0,", r#""a","#][random.between(0, 1)];
        let commit = format!(r#"{{"added":[{}"b"]}},"#, path.repeat(random.between(3000, 4000)));
        let commits = format!(r#""commits":[{}{{}}]"#, commit.repeat(random.near(300)));
        let forge = [GITHUB, ("x-gitlab-event", "Push Hook")][random.between(0, 1)];
        let body =
            format!(r#"{{"object_kind":"push","ref":"refs/heads/main","after":"{COMMIT}",{commits}}}"#);
        assert_eq!(receive("short paths", forge, &body).unwrap().all.len(), 1);
        // Without the budget for the payload, which would hide a large multiple of a body as small as this.
        let headers = BTreeMap::from([("x-gitlab-event", "Push Hook"), ("x-gitlab-token", SECRET)]);
        let read = || forge::receive(&headers, body.as_bytes(), SECRET, 0);
        Bound { fixed: MIB, ..BOUND }.check("short paths alone", body.len(), read).unwrap();
    });
}

#[test]
fn refs_do_not_multiply_the_repository() {
    rounds(|random| {
        let name = "r".repeat(random.between(3500, 4000));
        let change =
            |n| json!({ "refId": format!("refs/heads/b{n}"), "fromHash": "0".repeat(40), "toHash": COMMIT });
        let changes: Vec<_> = (0..random.between(3000, 4096)).map(change).collect();
        let body = json!({ "repository": { "slug": name, "project": { "key": "p" } }, "changes": changes });
        let told = receive("many refs", ("x-event-key", "repo:refs_changed"), &body.to_string()).unwrap();
        assert!(told.all.len() > 1000, "{:?}", told.no_run_summary());
        assert!(told.no_run_summary().unwrap().contains("their payloads take 16 MiB"));
    });
}

#[test]
fn answers_of_forges_stay_within_the_multiple() {
    rounds(|random| {
        let page =
            format!(r#"[{{"id":7,"request_data":[{}0]}}]"#, r#"{"a":0},"#.repeat(random.near(400_000)));
        let mut history = forge::missed::DeliveryHistory::default();
        BOUND.check("a page of attempts", page.len(), || history.add_page(page.as_bytes()));
        assert_eq!(history.try_id_range(), Some((7, 7)));
    });
}

//! Reads a forge's lists of webhooks and their deliveries, and finds those that never arrived.
//!
//! Only GitHub and GitLab (17.4 and later) have an API for this. No forge retries a webhook automatically
//! after a 5xx response.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::json::{List, Number, Object, Text};

/// Parses a JSON array of objects. Returns an empty vector for any other input.
fn parse_object_list<T: DeserializeOwned>(json: &[u8]) -> Vec<T> {
    let list: List<Object<T>> = serde_json::from_slice(json).unwrap_or_default();
    list.items.into_iter().filter_map(|item| item.0).collect()
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Hook {
    id: Number,
    url: Text,
    config: Object<HookConfig>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct HookConfig {
    url: Text,
}

/// Returns the id of the webhook in `list` that posts to Troupe's endpoint for the repository `name`. If
/// several webhooks match, picks the one under `public`, the cluster's base URL.
#[must_use]
pub fn find_own_hook(list: &[u8], name: &str, public: &str) -> Option<u64> {
    let hooks: Vec<Hook> = parse_object_list(list);
    let path = format!("/v1/hooks/{name}");
    // GitHub sends the URL as `config.url`, and GitLab as `url`.
    let url = |hook: &Hook| {
        let url = hook.config.0.as_ref().map(|config| &config.url).filter(|url| !url.is_empty());
        let url = url.unwrap_or(&hook.url);
        let url = url.split(['?', '#']).next().unwrap_or_default().trim_end_matches('/');
        percent_decode_str(url).decode_utf8_lossy().into_owned()
    };
    let ours: Vec<&Hook> = hooks.iter().filter(|hook| url(hook).ends_with(&path)).collect();
    let hook = match ours[..] {
        [one] => one,
        _ => ours.into_iter().find(|hook| url(hook) == format!("{public}{path}"))?,
    };
    hook.id.0
}

/// Extracts the next page's query parameter (`cursor=...` or `page=...`) from a `Link` header.
#[must_use]
pub fn next_page(link: &str) -> Option<String> {
    let next = link.split(',').find(|one| one.contains("rel=\"next\""))?;
    let (_, query) = next.split(['<', '>']).nth(1)?.split_once('?')?;
    let is_place = |one: &&str| one.starts_with("cursor=") || one.starts_with("page=");
    query.split('&').find(is_place).map(str::to_owned)
}

/// An event that was never delivered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissedEvent {
    /// The id that all tries of the event share.
    pub event: String,
    /// The id of the latest try.
    pub last_try: u64,
    pub tries: u32,
}

/// A forge's tries to deliver webhooks, grouped by event id. The newest try comes first.
#[derive(Debug, Default)]
pub struct DeliveryHistory(BTreeMap<String, Vec<DeliveryTry>>);

#[derive(Debug)]
struct DeliveryTry {
    id: u64,
    /// The HTTP status that the forge received, or 0 if it got no response.
    code: u16,
}

impl DeliveryHistory {
    /// Adds the tries from one page of the forge's response.
    pub fn add_page(&mut self, page: &[u8]) {
        for listed in parse_object_list::<ListedTry>(page) {
            let Some(id) = listed.id.0 else { continue };
            let code = listed.code();
            let event = listed.event().unwrap_or_else(|| id.to_string());
            self.0.entry(event).or_default().push(DeliveryTry { id, code });
        }
    }

    /// Returns the ids of the oldest and the newest try.
    #[must_use]
    pub fn try_id_range(&self) -> Option<(u64, u64)> {
        let ids = || self.0.values().flatten().map(|one| one.id);
        Some((ids().min()?, ids().max()?))
    }

    /// Returns whether a try of the event got an answer that sending it again would not change.
    #[must_use]
    pub fn has_arrived(&self, event: &str) -> bool {
        self.0.get(event).is_some_and(|tries| tries.iter().any(|one| !is_transient(one.code)))
    }

    /// Returns the events whose tries all failed with a transient error, oldest first.
    #[must_use]
    pub fn missed(self) -> Vec<MissedEvent> {
        let mut missed = Vec::new();
        for (event, tries) in self.0 {
            if let Some(last) = tries.first()
                && tries.iter().all(|one| is_transient(one.code))
            {
                missed.push(MissedEvent { event, last_try: last.id, tries: tries.len() as u32 });
            }
        }

        missed.sort_by_key(|one| one.last_try);
        missed
    }
}

/// A try as the forge's API lists it.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ListedTry {
    id: Number,
    guid: Text,
    request_headers: Object<RequestHeaders>,
    status_code: Number,
    response_status: Text,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct RequestHeaders {
    #[serde(rename = "Idempotency-Key", alias = "idempotency-key")]
    idempotency_key: Text,
}

impl ListedTry {
    /// Returns the id that all tries of an event share.
    fn event(self) -> Option<String> {
        let id = self.guid.or(self.request_headers.or_empty().idempotency_key);
        Some(id.into_string()).filter(|id| !id.is_empty())
    }

    /// Returns the HTTP status that the forge received, or 0 if it got no response.
    fn code(&self) -> u16 {
        let code = self.status_code.0.or_else(|| self.response_status.parse().ok());
        code.and_then(|code| u16::try_from(code).ok()).unwrap_or(0)
    }
}

/// The cluster answers no webhook with a redirect, 404, 405, 407, 410 or 421. Those come from something in front of it.
fn is_transient(code: u16) -> bool {
    matches!(code, 0 | 300..=399 | 404 | 405 | 407 | 408 | 410 | 421 | 429 | 500..=599)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn undelivered_events_are_found_and_rejected_ones_are_not() {
        let github = br#"[
            {"id": 9, "guid": "e", "status_code": 503}, {"id": 8, "guid": "d", "status_code": 202},
            {"id": 7, "guid": "c", "status_code": 401}, {"id": 6, "guid": "b", "status_code": 200},
            {"id": 5, "guid": "b", "status_code": 502}, {"id": 4, "guid": "a", "status_code": 0}, {"id": 3, "guid": "a", "status_code": 404}
        ]"#;
        let found = |pages: &[&[u8]]| {
            let mut history = DeliveryHistory::default();
            pages.iter().for_each(|page| history.add_page(page));
            let range = history.try_id_range();
            let missed = history.missed().into_iter().map(|one| (one.last_try, one.tries));
            (range, missed.collect::<Vec<_>>())
        };
        assert_eq!(found(&[github]), (Some((3, 9)), vec![(4, 2), (9, 1)]));
        let gitlab = br#"[
            {"id": 3, "response_status": "internal error", "request_headers": {"Idempotency-Key": "b"}},
            {"id": 2, "response_status": "200", "request_headers": {"idempotency-key": "a"}},
            {"id": 1, "response_status": "500", "request_headers": {"Idempotency-Key": "a"}}
        ]"#;
        assert_eq!(found(&[gitlab]), (Some((1, 3)), vec![(3, 1)]));
        // The second try succeeded. It is on the page before.
        let pages: [&[u8]; 2] = [
            br#"[{"id": 2, "guid": "a", "status_code": 200}]"#,
            br#"[{"id": 1, "guid": "a", "status_code": 500}]"#,
        ];
        assert_eq!(found(&pages), (Some((1, 2)), vec![]));
        assert_eq!(found(&[b"{}"]), (None, vec![]));
    }

    #[test]
    fn the_next_page_is_where_the_header_says() {
        let github = "<https://api.github.com/repositories/1/hooks/7/deliveries?per_page=100&cursor=v1_9>; rel=\"next\"";
        assert_eq!(next_page(github).as_deref(), Some("cursor=v1_9"));
        let gitlab = "<https://g/api/v4/x?page=1&per_page=20>; rel=\"first\", <https://g/api/v4/x?id=3&page=2&per_page=20>; rel=\"next\"";
        assert_eq!(next_page(gitlab).as_deref(), Some("page=2"));
        assert_eq!(next_page("<https://g/x?page=1>; rel=\"last\""), None);
    }

    #[test]
    fn the_webhook_of_a_repository_is_known_by_its_path() {
        let list = br#"[
            {"id": 1, "config": {"url": "https://ci.example/v1/hooks/team/app2"}},
            {"id": 2, "config": {"url": "https://ci.example/v1/hooks/team%2Fapp/"}}
        ]"#;
        assert_eq!(find_own_hook(list, "team/app", ""), Some(2));
        assert_eq!(find_own_hook(br#"[{"id": 3, "url": "http://h:7070/v1/hooks/app"}]"#, "app", ""), Some(3));
        assert_eq!(find_own_hook(list, "app", ""), None);
        // Another cluster has a webhook for this repository, too.
        let two = br#"[{"id": 4, "url": "https://staging/v1/hooks/app"}, {"id": 5, "url": "https://ci/v1/hooks/app"}]"#;
        assert_eq!(
            (find_own_hook(two, "app", "https://ci"), find_own_hook(two, "app", "http://n1")),
            (Some(5), None)
        );
    }
}

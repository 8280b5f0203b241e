//! Creates an App: the browser posts a manifest to GitHub, and returns with a code for the credentials.

use std::net::IpAddr;

use forge::Forge;
use forge::github::Permissions;
use forge::status::encode_segment;
use reqwest::Url;
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value, json};

use super::conventions::API_URL;
use crate::request::Call;
use crate::{Error, ForgeApi, ForgeClient};

/// Each permission, its level, and the events that need it. A job's token can write only what the App can. Events that
/// would need access to a repository's settings, packages or projects are left out; an owner can add them to the App.
const PERMISSIONS: [(&str, &str, &[&str]); 16] = [
    ("metadata", "read", &["repository", "label", "public", "watch"]),
    (
        "contents",
        "write",
        &[
            "push",
            "create",
            "delete",
            "release",
            "fork",
            "gollum",
            "repository_dispatch",
            "workflow_dispatch",
        ],
    ),
    ("pull_requests", "write", &["pull_request", "pull_request_review", "pull_request_review_comment"]),
    ("issues", "write", &["issues", "issue_comment", "milestone"]),
    ("merge_queues", "read", &["merge_group"]),
    ("deployments", "write", &["deployment", "deployment_status"]),
    ("discussions", "write", &["discussion", "discussion_comment"]),
    ("checks", "write", &["check_run", "check_suite"]),
    ("statuses", "write", &["status"]),
    ("actions", "write", &[]),
    ("pages", "write", &["page_build"]),
    ("security_events", "write", &[]),
    // For the organizations and teams of people who sign in.
    ("members", "read", &[]),
    // For `troupe migrate`. GitHub shows only the names of secrets.
    ("actions_variables", "read", &[]),
    ("environments", "read", &[]),
    ("secrets", "read", &[]),
];
const MAX_NAME_CHARS: usize = 34;

/// Returns the permissions that a new App would have beyond these, each as `NAME: LEVEL`.
#[must_use]
pub fn missing_permissions(granted: &Permissions) -> Vec<String> {
    let lacks =
        |name: &str, level: &str| granted.get(name).is_none_or(|has| has == "read" && level != "read");
    let missing = PERMISSIONS.iter().filter(|(name, level, _)| lacks(name, level));
    missing.map(|(name, level, _)| format!("{name}: {level}")).collect()
}

/// Returns the events that a new App would get beyond these.
#[must_use]
pub fn missing_events(subscribed: &[String]) -> Vec<&'static str> {
    let all = PERMISSIONS.iter().flat_map(|(_, _, events)| *events).copied();
    // GitHub sends these to every App that writes checks.
    all.filter(|event| !event.starts_with("check_") && !subscribed.iter().any(|one| one == event)).collect()
}

/// Suggests a name for a new App. It has a random end, because no two Apps on GitHub may share a name.
#[must_use]
pub fn app_name(organization: Option<&str>) -> String {
    let suffix = format!(" {:06x}", rand::random::<u32>() >> 8);
    let full = format!("Troupe {}", organization.unwrap_or_default());
    let start: String = full.chars().take(MAX_NAME_CHARS - suffix.len()).collect();
    format!("{}{suffix}", start.trim_end_matches([' ', '-']))
}

/// The value of the form field `manifest`. GitHub sends the code to `redirect_url`, and people who sign in to
/// one of `callback_urls`. The App is private: only its owner can install it.
#[must_use]
pub fn manifest(
    name: &str,
    public_url: &str,
    webhook_url: &str,
    redirect_url: &str,
    callback_urls: &[String],
) -> Value {
    let permissions: Map<String, Value> =
        PERMISSIONS.iter().map(|(name, level, _)| ((*name).to_owned(), (*level).into())).collect();
    let events: Vec<&str> = PERMISSIONS.iter().flat_map(|(_, _, events)| *events).copied().collect();
    json!({
        "name": name,
        "description": forge::github::APP_DESCRIPTION,
        "url": public_url,
        "hook_attributes": { "url": webhook_url, "active": true },
        "redirect_url": redirect_url,
        "callback_urls": callback_urls,
        "public": false,
        "default_permissions": permissions,
        "default_events": events,
    })
}

/// Returns the address for an App's webhook. GitHub creates no App whose webhook is on loopback, and github.com reaches no
/// private address. It lists events only for an active webhook, so those get a name that cannot exist (RFC 6761).
#[must_use]
pub fn accepted_webhook_url(api_url: &str, own_url: &str) -> String {
    let Ok(url) = Url::parse(own_url) else { return own_url.to_owned() };
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    let is_outside = api_url == API_URL;
    let is_useless = match host.parse::<IpAddr>() {
        Ok(address) if address.is_loopback() || address.is_unspecified() => true,
        Ok(IpAddr::V4(address)) => is_outside && address.is_private(),
        Ok(IpAddr::V6(address)) => is_outside && address.is_unique_local(),
        Err(_) => host.rsplit('.').next() == Some("localhost") || is_outside && !host.contains('.'),
    };
    if is_useless { format!("https://troupe.invalid{}", url.path()) } else { own_url.to_owned() }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(tag = "type")]
pub enum AccountKind {
    User,
    Organization,
}

/// Asks without a token, which an Enterprise Server in private mode refuses.
pub async fn account_kind(client: &ForgeClient, api_url: &str, login: &str) -> Result<AccountKind, Error> {
    let api = ForgeApi { client, forge: Forge::GitHub, api_url, token: "" };
    api.json(Call::get("look up the owner of the App", &format!("/users/{}", encode_segment(login)))).await
}

/// Where the browser posts the manifest. Without an organization, the App belongs to the person.
#[must_use]
pub fn manifest_form_url(web_url: &str, organization: Option<&str>, state: &str) -> String {
    let owner =
        organization.map(|name| format!("/organizations/{}", encode_segment(name))).unwrap_or_default();
    format!("{}{owner}/settings/apps/new?state={}", web_url.trim_end_matches('/'), encode_segment(state))
}

// Not `Debug`, because it holds secrets.
#[derive(Clone, Deserialize)]
pub struct CreatedApp {
    pub id: u64,
    /// The App's page. It is installed at `/installations/new` below it.
    pub html_url: String,
    /// The login of the user or organization.
    #[serde(deserialize_with = "login")]
    pub owner: String,
    pub client_id: String,
    pub client_secret: String,
    pub webhook_secret: String,
    /// In PEM format.
    #[serde(rename = "pem")]
    pub private_key: String,
}

fn login<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    #[derive(Deserialize)]
    struct Owner {
        /// An enterprise has none.
        #[serde(default)]
        login: String,
    }
    Ok(Owner::deserialize(deserializer)?.login)
}

/// Exchanges the code from GitHub's redirect for the new App's credentials.
pub async fn convert_manifest(client: &ForgeClient, api_url: &str, code: &str) -> Result<CreatedApp, Error> {
    let api = ForgeApi { client, forge: Forge::GitHub, api_url, token: "" };
    let purpose = "finish creating the GitHub App";
    let path = format!("/app-manifests/{}/conversions", encode_segment(code));
    api.json(Call::post(purpose, &path, &json!({}))).await.map_err(|error| match error {
        Error::NotFound(_) => Error::NotFound(format!(
            "cannot {purpose}: GitHub answered 404; the code was already used or is older than an hour"
        )),
        other => other,
    })
}

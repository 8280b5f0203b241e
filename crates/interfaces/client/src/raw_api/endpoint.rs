//! Turns the endpoint of `troupe api` into a path on the cluster.

use std::path::Path;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use crate::git::Git;
use crate::{Client, Failure, checkout_repo};
use api_model::Problem;

const ROOTS: [&str; 4] = ["v1/", "healthz", "readyz", ".well-known/"];
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'_').remove(b'.');

/// A word in a path of GitHub's API, and the nearest path here. The first match counts.
const EQUIVALENTS: [(&str, &str); 9] = [
    ("artifacts", "v1/runs/RUN/artifacts"),
    ("runs", "v1/runs?repo={owner}/{repo}"),
    ("dispatches", "v1/repos/{owner}/{repo}/dispatch"),
    ("workflows", "v1/repos/{owner}/{repo}/workflows"),
    ("secrets", "v1/repos/{owner}/{repo}/secrets"),
    ("variables", "v1/repos/{owner}/{repo}/variables"),
    ("caches", "v1/repos/{owner}/{repo}/caches"),
    ("runners", "v1/nodes"),
    ("user", "v1/me"),
];

/// The result begins with a slash, so that it cannot change the host of the address that it is appended to.
pub fn to_path(endpoint: &str, addrs: &[String]) -> Result<String, Problem> {
    let below_addr = addrs.iter().find_map(|addr| endpoint.strip_prefix(&format!("{addr}/")));
    let path = below_addr.unwrap_or(endpoint).trim_start_matches('/');
    if ROOTS.iter().any(|root| path.starts_with(root)) {
        return Ok(format!("/{path}"));
    }
    let nearest = EQUIVALENTS.iter().find(|(word, _)| path.split(['/', '?']).any(|part| part == *word));
    let advice = nearest.map(|(_, own)| format!("try: troupe api '{own}'\n")).unwrap_or_default();
    Err(Problem::invalid(
        "endpoint",
        format!(
            "expected a path that begins with v1/, because this calls only the cluster's own API\n\
             {advice}to list all paths: troupe api v1/openapi.json --jq '.paths | keys[]'"
        ),
    ))
}

pub fn escape(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

pub async fn fill_placeholders(
    client: &Client,
    text: &str,
    encode: fn(&str) -> String,
) -> Result<String, Failure> {
    let mut text = text.to_owned();
    if text.contains("{owner}") || text.contains("{repo}") {
        let repo = checkout_repo::name_or_default(client, None::<&str>).await?;
        let (owner, name) = repo.rsplit_once('/').unwrap_or(("", &repo));
        text = text.replace("{owner}/{repo}", &repo).replace("{owner}", owner).replace("{repo}", name);
    }
    if text.contains("{branch}") {
        let branch = Git::in_dir(Path::new(".")).run(&["symbolic-ref", "--short", "HEAD"]).await?;
        text = text.replace("{branch}", &encode(&branch));
    }
    Ok(text)
}

/// Sets a parameter of the query, in place of an earlier value.
pub fn with_parameter(path_and_query: &str, name: &str, value: &Value) -> String {
    let (path, query) = path_and_query.split_once('?').unwrap_or((path_and_query, ""));
    let others = url::form_urlencoded::parse(query.as_bytes()).filter(|(other, _)| other != name);
    let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let mut query = url::form_urlencoded::Serializer::new(String::new());
    format!("{path}?{}", query.extend_pairs(others).append_pair(name, &value).finish())
}

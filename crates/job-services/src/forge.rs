//! Stands in for the forge's API. It answers the reads of Troupe's own runs, and passes all other requests on as they
//! are. It adds no credentials, so it needs none itself.

use std::io;
use std::time::Duration;

use common::text::is_commit_id;
use egress::Trust;
use egress::http::{CheckedClient, root_cause};
use futures::future::BoxFuture;
use http::header::{self, HeaderMap, HeaderName};
use http::{HeaderValue, StatusCode};
use http_body_util::BodyExt;
use job_context::run_api::{self, RunAnswer, RunRequest};
use storage::traced::blocking;
use tokio::sync::OnceCell;

use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Response};
use crate::{Job, artifacts};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// An upload is answered only when it has ended.
const READ_TIMEOUT: Duration = Duration::from_secs(3600);
/// Clients of GitHub expect a redirect to an artifact's content. It leads to the same path, with this query.
const CONTENT_QUERY: &str = "content=1";
const JSON: &str = "application/json; charset=utf-8";
const NO_RUNS: &str = r#"{"total_count":0,"workflow_runs":[]}"#;
/// The headers that concern only one connection.
const HOP_HEADERS: [HeaderName; 7] = [
    header::CONNECTION,
    header::EXPECT,
    header::HOST,
    header::PROXY_AUTHORIZATION,
    header::TE,
    header::TRANSFER_ENCODING,
    header::UPGRADE,
];

static CLIENT: OnceCell<CheckedClient> = OnceCell::const_new();

/// Asks the cluster about runs. If the answer names an artifact, the job's view has it afterwards.
pub type RunSource = Box<dyn Fn(RunRequest) -> BoxFuture<'static, io::Result<RunAnswer>> + Send + Sync>;

pub struct ForgeRelay {
    /// The forge's own URL, without a `/` at its end.
    pub api_url: String,
    pub runs: RunSource,
}

/// Splits a URL before its path.
pub(crate) fn split_origin(url: &str) -> (&str, &str) {
    let host = url.find("://").map_or(0, |at| at + 3);
    url.split_at(url[host..].find('/').map_or(url.len(), |at| host + at))
}

/// Returns whether a path belongs to the API below `base`, or to its GraphQL endpoint. The forge's other pages stay out
/// of reach, because the firewall may keep them from jobs.
fn is_in_api(base: &str, path: &str) -> bool {
    let decoded = percent_encoding::percent_decode_str(path).decode_utf8_lossy();
    let is_graphql =
        base.rsplit_once('/').is_some_and(|(parent, _)| path.strip_prefix(parent) == Some("/graphql"));
    let is_below = path.strip_prefix(base).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
    (is_below || is_graphql) && !decoded.split(['/', '\\']).any(|segment| segment == "..")
}

/// Returns the path that a client of GitHub means, on the forge whose API is below `base`.
fn path_at_forge(base: &str, path: &str) -> String {
    let below = Vec::from_iter(path.strip_prefix(base).unwrap_or_default().split('/'));
    match below[..] {
        // Some clients take any address but github.com's for an Enterprise Server, and add its paths.
        ["", "api", "v3", ref rest @ ..] | ["", "api", ref rest @ ..] if base.is_empty() => {
            format!("/{}", rest.join("/"))
        }
        // `nrwl/nx-set-shas` asks whether a run's commit still exists. Gitea and Forgejo answer that elsewhere.
        ["", "repos", owner, name, "commits", id] if base.ends_with("/api/v1") && is_commit_id(id) => {
            format!("{base}/repos/{owner}/{name}/git/commits/{id}")
        }
        _ => path.to_owned(),
    }
}

impl ForgeRelay {
    pub(crate) async fn serve(&self, job: &Job, request: Request) -> Result<Response, Error> {
        let (uri, own_url) = (request.0.uri().clone(), job.access.stand_in_for(&self.api_url));
        let base = split_origin(&self.api_url).1;
        if !is_in_api(base, uri.path()) {
            return Err(Error::NoRoute);
        }
        let (full_path, query) = (path_at_forge(base, uri.path()), uri.query().unwrap_or_default());
        let path = full_path.strip_prefix(base).unwrap_or_default();
        let answer = if run_api::may_answer(path) {
            let (method, api_url) = (request.0.method().to_string(), own_url.clone());
            (self.runs)(RunRequest { method, api_url, path: path.to_owned(), query: query.to_owned() })
                .await?
        } else {
            RunAnswer::PassOn
        };
        let response = match answer {
            RunAnswer::PassOn => return self.pass_on(request, &full_path, &own_url).await,
            RunAnswer::NoRuns { path } => {
                let of_forge = self.pass_on(request, &format!("{base}{path}"), &own_url).await?;
                // Only GitHub has this list, and the job's token may not read it.
                let has_none = of_forge.status().is_client_error();
                return Ok(if has_none { response::whole(StatusCode::OK, JSON, NO_RUNS) } else { of_forge });
            }
            RunAnswer::Json { body, next } => {
                let json = response::whole(StatusCode::OK, JSON, body);
                let link = next.map(|next| format!("<{next}>; rel=\"next\""));
                Ok(link.iter().fold(json, |json, link| response::with_header(json, header::LINK, link)))
            }
            RunAnswer::Artifact { run, id } if query == CONTENT_QUERY => {
                artifacts::download_from_run(job, run, id).await
            }
            RunAnswer::Artifact { .. } => {
                let location = format!("{own_url}{path}?{CONTENT_QUERY}");
                Ok(response::with_header(response::empty(StatusCode::FOUND), header::LOCATION, &location))
            }
            RunAnswer::Refused { why } => Err(Error::Refused(why)),
        };
        request.discard().await;
        response
    }

    async fn pass_on(&self, Request(request): Request, path: &str, own_url: &str) -> Result<Response, Error> {
        let (mut head, body) = request.into_parts();
        let query = head.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        let url = format!("{}{path}{query}", split_origin(&self.api_url).0);
        let client = CLIENT.get_or_try_init(create_client).await?;
        let client = client.for_url(&url).await.map_err(|refused| Error::Forge(refused.to_string()))?;
        remove_hop_headers(&mut head.headers);
        let sent = client
            .request(head.method, url)
            .headers(head.headers)
            .body(reqwest::Body::wrap(body))
            .send()
            .await;
        let mut answer = http::Response::from(sent.map_err(|error| Error::Forge(root_cause(&error)))?);
        let headers = answer.headers_mut();
        remove_hop_headers(headers);
        // The job may not reach the forge itself.
        for name in [header::LINK, header::LOCATION] {
            let text = headers.get(&name).and_then(|value| value.to_str().ok());
            let own = text.map(|text| text.replace(&format!("{}/", self.api_url), &format!("{own_url}/")));
            if let Some(value) = own.and_then(|own| HeaderValue::from_str(&own).ok()) {
                headers.insert(name, value);
            }
        }
        Ok(answer.map(|body| body.map_err(io::Error::other).boxed_unsync()))
    }
}

async fn create_client() -> io::Result<CheckedClient> {
    let timeouts =
        |builder: reqwest::ClientBuilder| builder.connect_timeout(CONNECT_TIMEOUT).read_timeout(READ_TIMEOUT);
    blocking(move || CheckedClient::with_timeouts(Trust::Registered, timeouts).map_err(io::Error::other))
        .await
}

fn remove_hop_headers(headers: &mut HeaderMap) {
    HOP_HEADERS.iter().for_each(|name| drop(headers.remove(name)));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_of_github_are_found_on_each_forge() {
        let id = "a".repeat(40);
        for (base, asked, expected) in [
            ("", "/api/v3/user", "/user"),
            ("", "/api/graphql", "/graphql"),
            ("/api/v3", "/api/graphql", "/api/graphql"),
            ("/api/v3", "/api/v3/repos/a/b/commits/ID", "/api/v3/repos/a/b/commits/ID"),
            ("/api/v1", "/api/v1/repos/a/b/commits/ID", "/api/v1/repos/a/b/git/commits/ID"),
        ] {
            assert_eq!(path_at_forge(base, &asked.replace("ID", &id)), expected.replace("ID", &id));
        }
    }

    #[test]
    fn only_the_api_is_passed_on() {
        assert_eq!(split_origin("https://api.github.com"), ("https://api.github.com", ""));
        assert_eq!(split_origin("http://h:3000/git/api/v1"), ("http://h:3000", "/git/api/v1"));
        for path in ["/api/v3", "/api/v3/repos/a/b/compare/x...y", "/api/graphql"] {
            assert!(is_in_api("/api/v3", path) && is_in_api("", path), "{path}");
        }
        for path in ["/login", "/api/v30", "/api/v3/../../login", "/api/v3/%2e%2E/x", "/api/v3/..\\x"] {
            assert!(!is_in_api("/api/v3", path), "{path}");
        }
    }
}

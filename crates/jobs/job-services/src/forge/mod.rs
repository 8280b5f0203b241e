//! Stands in for the forge's API. It answers the reads of Troupe's own runs, and passes all other requests on.
//! It adds no credentials, so it needs none itself.

mod addresses;
mod json_links;

use std::io;
use std::time::Duration;

use egress::Trust;
use egress::http::{CheckedClient, root_cause};
use futures::TryStreamExt;
use futures::future::BoxFuture;
use http::header::{self, HeaderMap, HeaderName};
use http::{HeaderValue, StatusCode};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use job_context::run_api::{self, RunAnswer, RunRequest};
use tokio::sync::OnceCell;
use traced::blocking;

use self::addresses::Addresses;
pub(crate) use self::addresses::split_origin;
use self::json_links::LinkRewriter;
use crate::error::Error;
use crate::request::Request;
use crate::response::{self, Response};
use crate::{ApiRoute, Job, artifacts};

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

/// Asks the cluster about runs, given a request and its token. If the answer names an artifact, the job's view has it
/// afterwards.
pub type RunSource =
    Box<dyn Fn(RunRequest, Option<String>) -> BoxFuture<'static, io::Result<RunAnswer>> + Send + Sync>;

pub struct ForgeRelay {
    /// The forge's own URL, without a `/` at its end.
    pub api_url: String,
    pub runs: RunSource,
}

impl ForgeRelay {
    pub(crate) async fn serve(&self, job: &Job, request: Request) -> Result<Response, Error> {
        let uri = request.0.uri().clone();
        let own_url = job.access.own_url_for(&self.api_url);
        let addresses = Addresses { forge_api: self.api_url.clone(), own_api: own_url.clone() };
        let url = addresses.at_forge(uri.path()).ok_or(Error::NoRoute)?;
        let path = url.strip_prefix(&self.api_url).unwrap_or_default();
        let query = uri.query().unwrap_or_default();
        let asked = RunRequest {
            method: request.0.method().to_string(),
            api_url: own_url.clone(),
            path: path.to_owned(),
            query: query.to_owned(),
        };
        let token = request
            .header(header::AUTHORIZATION)
            .and_then(|value| value.split_whitespace().nth(1))
            .map(str::to_owned);
        let answer = if run_api::may_answer(path) {
            (self.runs)(asked.clone(), token).await?
        } else {
            RunAnswer::PassOn
        };
        let response = match answer {
            RunAnswer::PassOn => return pass_on(job, request, &url, addresses).await,
            RunAnswer::NoRuns { path } => {
                let of_forge = pass_on(job, request, &format!("{}{path}", self.api_url), addresses).await?;
                // Only GitHub has this list, and the job's token may not read it.
                let has_none = of_forge.status().is_client_error();
                return Ok(if has_none { response::whole(StatusCode::OK, JSON, NO_RUNS) } else { of_forge });
            }
            RunAnswer::Json { body, .. } => {
                let links = asked.page_links(&body);
                let json = response::whole(StatusCode::OK, JSON, body);
                Ok(links.iter().fold(json, |json, links| response::with_header(json, header::LINK, links)))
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
}

async fn pass_on(job: &Job, request: Request, url: &str, addresses: Addresses) -> Result<Response, Error> {
    let needs_own_links = needs_own_links(job, &request);
    let (mut head, body) = request.0.into_parts();
    let url = head.uri.query().map_or_else(|| url.to_owned(), |query| format!("{url}?{query}"));
    let client = CLIENT.get_or_try_init(create_client).await?;
    let client = client.for_url(&url).await.map_err(|refused| Error::Forge(refused.to_string()))?;
    remove_hop_headers(&mut head.headers);
    if needs_own_links {
        head.headers.insert(header::ACCEPT_ENCODING, HeaderValue::from_static("identity"));
    }
    let sent =
        client.request(head.method, url).headers(head.headers).body(reqwest::Body::wrap(body)).send().await;
    let mut answer = http::Response::from(sent.map_err(|error| Error::Forge(root_cause(&error)))?);
    let headers = answer.headers_mut();
    remove_hop_headers(headers);
    // Clients drop their token when a redirect leads to another host.
    for name in [header::LINK, header::LOCATION] {
        let text = headers.get(&name).and_then(|value| value.to_str().ok());
        let own = text.map(|text| {
            text.replace(&format!("{}/", addresses.forge_api), &format!("{}/", addresses.own_api))
        });
        if let Some(value) = own.and_then(|own| HeaderValue::from_str(&own).ok()) {
            headers.insert(name, value);
        }
    }
    if !needs_own_links || !is_json_of_api(headers) {
        return Ok(answer.map(|body| body.map_err(io::Error::other).boxed_unsync()));
    }
    headers.remove(header::CONTENT_LENGTH);
    let mut rewriter = LinkRewriter::new(addresses);
    Ok(answer.map(|body| {
        let parts = body.into_data_stream().map_err(io::Error::other);
        StreamBody::new(parts.map_ok(move |part| Frame::data(rewriter.rewrite(&part).into()))).boxed_unsync()
    }))
}

/// PyGithub follows no link to another host. Other clients keep the forge's links, which also work outside the job.
fn needs_own_links(job: &Job, request: &Request) -> bool {
    let wants_file = request
        .header(header::ACCEPT)
        .is_some_and(|kinds| kinds.contains(".raw") || kinds.contains("octet-stream"));
    let is_strict = request.header(header::USER_AGENT).is_some_and(|name| name.contains("PyGithub"));
    !wants_file && (is_strict || job.access.api_route == ApiRoute::OnlyNode)
}

/// A downloaded file must stay as it is, even if it holds JSON.
fn is_json_of_api(headers: &HeaderMap) -> bool {
    headers.get(header::CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"application/json"))
        && !headers.contains_key(header::CONTENT_DISPOSITION)
        && !headers.contains_key(header::CONTENT_ENCODING)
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

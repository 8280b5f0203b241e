//! One request of somebody who is signed in.

use std::fmt::Display;
use std::str::FromStr;
use std::sync::Arc;

use api::health::Report;
use api::operations::sessions::SignedIn;
use api::query::Queries;
use api::request::Request;
use api::{Answer, Api, Code, Operation, Problem, auth};
use bytes::Bytes;
use domain::Right;
use http_body_util::BodyExt;
use maud::{Markup, html};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use subtle::ConstantTimeEq;
use warp::http::{HeaderMap, HeaderValue, Method, header};
use warp::reply::Response;

use crate::html::{Page, Viewer};
use crate::reply;

/// Other nodes that a page knows of.
const MAX_PEERS: usize = 4;
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

pub(super) struct Visit {
    pub(super) api: Arc<Api>,
    pub(super) request: Request,
    pub(super) signed_in: SignedIn,
    /// This node's clock, in milliseconds.
    pub(super) now: u64,
    pub(super) health: Arc<Report>,
}

/// The fields of a posted form.
pub(super) struct Form(Vec<(String, String)>);

impl Form {
    pub(super) async fn read(api: &Api, request: &mut Request, limit: u64) -> Result<Self, Problem> {
        let body = request.bytes(limit, api.http.body_timeout()).await?;
        Ok(Self(url::form_urlencoded::parse(&body).into_owned().collect()))
    }

    /// Empty if the field is missing.
    pub(super) fn get(&self, name: &str) -> &str {
        form_value(&self.0, name)
    }
}

pub(super) fn form_value<'a>(pairs: &'a [(String, String)], name: &str) -> &'a str {
    pairs.iter().find(|(key, _)| key == name).map_or("", |(_, value)| value)
}

pub(super) fn parse<T: FromStr<Err: Display>>(name: &str, text: &str) -> Result<T, Problem> {
    text.parse().map_err(|error| Problem::invalid(name, error))
}

/// Text as one segment of a path, or one value of a query.
pub(super) fn encode(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

/// A path with a query. Leaves out empty values.
pub(super) fn url<'a>(path: &str, query: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let query = query.into_iter().filter(|(_, value)| !value.is_empty());
    let query: Vec<_> = query.map(|(name, value)| format!("{}={}", encode(name), encode(value))).collect();
    if query.is_empty() { path.to_owned() } else { format!("{path}?{}", query.join("&")) }
}

pub(super) fn request_url(request: &Request) -> String {
    let path: String =
        request.segments.iter().flat_map(|segment| ["/".to_owned(), encode(segment)]).collect();
    url(&path, request.query.iter().map(|(name, value)| (name.as_str(), value.as_str())))
}

impl Visit {
    pub(super) async fn new(api: Arc<Api>, request: Request, signed_in: SignedIn) -> Self {
        let health = api.health.recent().await;
        Self { api, request, signed_in, now: api::now().0, health }
    }

    pub(super) fn queries(&self) -> Queries {
        self.api.queries(Some(&self.signed_in.caller))
    }

    /// Lets this node catch up if its state lacks something: a link may be faster than the log.
    pub(super) async fn queries_with(&self, has: impl Fn(&Queries) -> bool) -> Result<Queries, Problem> {
        self.api.queries_with(&self.signed_in.caller, has).await
    }

    /// A parameter of the query. Empty if it is missing.
    pub(super) fn query(&self, name: &str) -> &str {
        form_value(&self.request.query, name).trim()
    }

    pub(super) fn has_right(&self, right: Right) -> bool {
        self.signed_in.caller.right >= right
    }

    pub(super) fn time(&self, at: u64) -> Markup {
        crate::html::widgets::time(at, self.now)
    }

    pub(super) fn show(&self, page: &Page) -> Response {
        reply::page(page, Some(&self.viewer()))
    }

    pub(super) fn viewer(&self) -> Viewer {
        let queries = self.queries();
        let name = queries.viewer_name().unwrap_or_default().to_owned();
        let (peers, health) = (self.peers(&queries), super::health::banner(&self.health));
        Viewer { name, csrf: self.csrf(), peers, health }
    }

    /// Empty behind a proxy: it finds a live node itself, and the browser may not be able to reach any directly.
    fn peers(&self, queries: &Queries) -> Vec<String> {
        let (scheme, port) = if self.api.http.is_tls() { ("https", ":443") } else { ("http", ":80") };
        let host = self.request.header("host").unwrap_or_default();
        let is_here = |addr: &str| addr.strip_suffix(port).unwrap_or(addr).eq_ignore_ascii_case(host);
        if !queries.nodes().any(|(_, node)| is_here(&node.http_addr)) {
            return Vec::new();
        }
        // A Content-Security-Policy can name nothing else, not even an IPv6 address.
        let is_plain =
            |addr: &str| addr.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-:".contains(&byte));
        // A node that is lost now may be back when it is needed.
        let nodes = [false, true].map(|lost| queries.nodes().filter(move |(_, node)| node.lost == lost));
        let addrs = nodes.into_iter().flatten().map(|(_, node)| &node.http_addr);
        let others = addrs.filter(|addr| !is_here(addr) && is_plain(addr));
        others.take(MAX_PEERS).map(|addr| format!("{scheme}://{addr}")).collect()
    }

    fn csrf(&self) -> String {
        let SignedIn { key, caller, .. } = &self.signed_in;
        hex::encode(&auth::hash(&format!("csrf {} {}", hex::encode(key), caller.bearer.secret()))[..16])
    }

    /// What every posted form needs. The key makes a double click count once.
    pub(super) fn hidden_fields(&self) -> Markup {
        html! {
            input type="hidden" name="csrf" value=(self.csrf());
            input type="hidden" name="key" value=(hex::encode(rand::random::<[u8; 16]>()));
        }
    }

    /// Reads a posted form, and checks that it comes from a page of this session.
    pub(super) async fn form(&mut self) -> Result<Form, Problem> {
        let form = Form::read(&self.api, &mut self.request, self.api.http.max_body_bytes).await?;
        if bool::from(form.get("csrf").as_bytes().ct_eq(self.csrf().as_bytes())) {
            return Ok(form);
        }
        Err(Problem::new(
            Code::Forbidden,
            "this form belongs to another session; reload its page and try again",
        ))
    }

    pub(super) async fn get<O>(&self, operation: O) -> Result<O::Answer, Problem>
    where
        O: Operation<Body = (), Answer: DeserializeOwned>,
    {
        let (method, target) = (O::DECLARATION.method.clone(), operation.path_and_query());
        read(self.call(method, &target, HeaderMap::new(), Bytes::new()).await?).await
    }

    /// Calls an operation for a posted form.
    pub(super) async fn post<O>(
        &self,
        operation: O,
        form: &Form,
        body: &O::Body,
    ) -> Result<O::Answer, Problem>
    where
        O: Operation<Body: Serialize, Answer: DeserializeOwned>,
    {
        let mut headers = HeaderMap::new();
        if !form.get("key").is_empty() {
            headers.insert("idempotency-key", parse("key", form.get("key"))?);
        }
        let (method, target) = (O::DECLARATION.method.clone(), operation.path_and_query());
        let body = serde_json::to_vec(body).map_err(Problem::internal)?;
        read(self.call(method, &target, headers, body.into()).await?).await
    }

    /// Answers as the API does for the same path. The API itself accepts no cookie.
    pub(super) async fn download(&self) -> Answer {
        self.call(
            Method::GET,
            &format!("/v1{}", request_url(&self.request)),
            self.request.headers.clone(),
            Bytes::new(),
        )
        .await
    }

    /// Calls the API with the visitor's token, within this process.
    async fn call(&self, method: Method, path: &str, mut headers: HeaderMap, body: Bytes) -> Answer {
        let bearer = HeaderValue::from_str(&format!("Bearer {}", self.signed_in.caller.bearer.secret()));
        headers.insert(header::AUTHORIZATION, bearer.map_err(Problem::internal)?);
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let body = Box::pin(futures::stream::iter([Ok(body)]));
        Box::pin(api::route(&self.api, Request::new(method, path, query, headers, body)?)).await
    }
}

async fn read<T: DeserializeOwned>(response: Response) -> Result<T, Problem> {
    let body = response.into_body().collect().await.map_err(Problem::internal)?;
    serde_json::from_slice(&body.to_bytes()).map_err(Problem::internal)
}

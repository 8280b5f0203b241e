//! `Visit`, the context of a page request, with helpers for forms, URLs and API calls.

use std::fmt::Display;
use std::str::FromStr;
use std::sync::Arc;

use api::auth::Caller;
use api::declaration::QueryParam;
use api::health::Report;
use api::operations::sessions::SignedIn;
use api::query::{Queries, Runs};
use api::request::{Channel, Request};
use api::{Answer, Api, Code, Operation, Output, Problem, auth};
use bytes::Bytes;
use domain::{Right, Subject};
use maud::{Markup, html};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;
use subtle::ConstantTimeEq;
use warp::http::{HeaderMap, HeaderValue, Method, header};
use warp::reply::Response;

use crate::html::{Account, Page, Viewer};
use crate::{reply, sign_in};

/// Maximum number of other nodes that a page lists for failover.
const MAX_PEERS: usize = 4;
/// The name that a cluster gives its first token, and what the pages call its holder.
pub(super) const FIRST_TOKEN: &str = "bootstrap";
pub(super) const FIRST_TOKEN_SHOWN: &str = "Administrator";
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

pub(super) struct Visit {
    pub(super) api: Arc<Api>,
    pub(super) request: Request,
    pub(super) caller: Caller,
    /// None for somebody who reads a public repository without signing in.
    signed_in: Option<SignedIn>,
    /// The time of the request on this node's clock, in milliseconds since 1970.
    pub(super) now: u64,
    pub(super) health: Arc<Report>,
}

/// The fields of a posted form.
#[derive(Default)]
pub(super) struct Form(Vec<(String, String)>);

impl Form {
    pub(super) async fn read(api: &Api, request: &mut Request, limit: u64) -> Result<Self, Problem> {
        let body = request.bytes(limit, api.http.body_timeout()).await?;
        Ok(Self(url::form_urlencoded::parse(&body).into_owned().collect()))
    }

    /// Returns a field's value, or an empty string if the field is missing.
    pub(super) fn get(&self, name: &str) -> &str {
        form_value(&self.0, name)
    }

    /// Returns a field's trimmed value, or None if that is empty.
    pub(super) fn optional(&self, name: &str) -> Option<String> {
        non_empty(self.get(name).trim())
    }

    /// Returns the entries of a field, which has one on each line.
    pub(super) fn list(&self, name: &str) -> Vec<String> {
        entries(self.get(name)).map(str::to_owned).collect()
    }

    /// Like [`Self::list`], but returns None if the field still shows the stored entries.
    pub(super) fn edited_list(&self, name: &str, stored: &[String]) -> Option<Vec<String>> {
        let typed = self.list(name);
        (!entries(&as_text_area(&stored.join("\n"))).eq(&typed)).then_some(typed)
    }

    pub(super) fn is_checked(&self, name: &str) -> bool {
        !self.get(name).is_empty()
    }
}

/// Splits a list into its lines. Commas would not do, because the names of groups and labels can have them.
pub(super) fn entries(text: &str) -> impl Iterator<Item = &str> {
    text.lines().map(str::trim).filter(|entry| !entry.is_empty())
}

/// Returns what is left of a text in a browser's text area, with LF for each line break.
pub(super) fn as_text_area(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n").replace('\0', "\u{fffd}")
}

pub(super) fn form_value<'a>(pairs: &'a [(String, String)], name: &str) -> &'a str {
    pairs.iter().find(|(key, _)| key == name).map_or("", |(_, value)| value)
}

pub(super) fn non_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

pub(super) fn parse<T: FromStr<Err: Display>>(name: &str, text: &str) -> Result<T, Problem> {
    text.parse().map_err(|error| Problem::invalid(name, error))
}

/// Parses an optional query parameter of a page.
pub(super) fn query_param<T: FromStr<Err: Display>>(
    request: &Request,
    name: &'static str,
) -> Result<Option<T>, Problem> {
    QueryParam::<T>::find(&request.query, name).value()
}

/// Percent-encodes text for use as a path segment or a query value.
pub(super) fn encode(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

/// Builds a URL from a path and query parameters. Omits parameters with empty values.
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
    pub(super) async fn new(api: Arc<Api>, request: Request, signed_in: Option<SignedIn>) -> Self {
        let caller = signed_in.as_ref().map_or_else(Caller::anonymous, |found| found.caller.clone());
        let health = api.health.recent_report().await;
        Self { api, request, caller, signed_in, now: api::now().0, health }
    }

    pub(super) fn session(&self) -> Result<&SignedIn, Problem> {
        self.signed_in.as_ref().ok_or_else(|| Problem::new(Code::Unauthorized, "sign in first"))
    }

    pub(super) fn queries(&self) -> Queries {
        self.api.queries(Some(&self.caller))
    }

    pub(super) fn runs(&self) -> Runs<'_> {
        self.queries().runs(&self.api)
    }

    /// Returns the current state, after catching up with the leader if `has` returns false. A browser may
    /// follow a link before this node has applied the record that it points to.
    pub(super) async fn queries_catching_up(
        &self,
        has: impl Fn(&Queries) -> bool,
    ) -> Result<Queries, Problem> {
        self.api.queries_catching_up(&self.caller, has).await
    }

    /// Returns a trimmed query parameter, or an empty string if it is missing.
    pub(super) fn query(&self, name: &str) -> &str {
        form_value(&self.request.query, name).trim()
    }

    pub(super) fn has_right(&self, right: Right, subject: Subject) -> bool {
        self.queries().has_right(right, subject)
    }

    pub(super) fn require(&self, right: Right, subject: Subject) -> Result<(), Problem> {
        self.queries().require(right, subject)
    }

    /// Returns the text for an empty list, unless the list is empty because the visitor may see no repository.
    pub(super) fn unless_roleless(&self, text: &'static str) -> &'static str {
        let queries = self.queries();
        let has_role = |(_, id): (_, &domain::RepoId)| {
            queries.has_right(domain::Right::Read, domain::Subject::Repo(*id))
        };
        let sees_any = queries.sees_everything() || queries.repo_names().any(has_role);
        if sees_any || self.caller.is_anonymous() { text } else { "You have no role for any repository." }
    }

    pub(super) fn time(&self, at: u64) -> Markup {
        crate::html::widgets::time(at, self.now)
    }

    pub(super) fn show(&self, page: &Page) -> Response {
        reply::page(page, &self.viewer())
    }

    /// Shows a page that explains a problem, with the problem's status.
    pub(super) fn show_refusal(&self, page: &Page, problem: &Problem) -> Response {
        reply::with_status(self.show(page), problem.code.status())
    }

    pub(super) fn viewer(&self) -> Viewer {
        if self.caller.is_anonymous() {
            return Viewer::Anonymous { sign_in_url: sign_in::url_for(&self.request) };
        }
        let queries = self.queries();
        let sees_cluster = queries.can_see(Subject::Cluster);
        let peers = self.peers(&queries);
        let health = super::health::banner(&self.health, sees_cluster);
        let is_administrator = queries.has_right(Right::Admin, Subject::Cluster);
        let name = match queries.viewer_name().unwrap_or_default() {
            FIRST_TOKEN if is_administrator && !queries.is_person() => FIRST_TOKEN_SHOWN.to_owned(),
            name => name.to_owned(),
        };
        Viewer::SignedIn(Account { name, csrf: self.csrf(), peers, health, sees_cluster, is_administrator })
    }

    /// Returns the origins of the nodes that the browser can fail over to. Returns none behind a proxy: the
    /// proxy handles failover, and the browser may not be able to reach the nodes directly.
    fn peers(&self, queries: &Queries) -> Vec<String> {
        let is_https = self.api.http.is_tls() || self.request.channel == Channel::Https;
        let (scheme, port) = if is_https { ("https", ":443") } else { ("http", ":80") };
        let host = self.request.header("host").unwrap_or_default();
        let is_here = |addr: &str| addr.strip_suffix(port).unwrap_or(addr).eq_ignore_ascii_case(host);
        if !queries.peers().any(|(_, node)| is_here(&node.http_addr)) {
            return Vec::new();
        }
        // Skip addresses that a Content-Security-Policy cannot express, such as IPv6 addresses.
        let is_plain =
            |addr: &str| addr.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-:".contains(&byte));
        // Include lost nodes, but last: they may be back by the time the browser needs them.
        let nodes = [false, true].map(|lost| queries.peers().filter(move |(_, node)| node.lost == lost));
        let addrs = nodes.into_iter().flatten().map(|(_, node)| &node.http_addr);
        let others = addrs.filter(|addr| !is_here(addr) && is_plain(addr));
        others.take(MAX_PEERS).map(|addr| format!("{scheme}://{addr}")).collect()
    }

    fn csrf(&self) -> String {
        self.signature("csrf")
    }

    /// Returns a code for `text` that only this session can produce.
    pub(super) fn signature(&self, text: &str) -> String {
        let key = self.signed_in.as_ref().map(|found| hex::encode(found.key)).unwrap_or_default();
        hex::encode(&auth::hash(&format!("{text} {key} {}", self.caller.bearer.secret()))[..16])
    }

    pub(super) fn has_signed(&self, text: &str, signature: &str) -> bool {
        self.signed_in.is_some() && signature.as_bytes().ct_eq(self.signature(text).as_bytes()).into()
    }

    /// Renders the hidden fields that every form needs: the CSRF token, and an idempotency key so that a
    /// double click counts once.
    pub(super) fn hidden_fields(&self) -> Markup {
        html! {
            input type="hidden" name="csrf" value=(self.csrf());
            input type="hidden" name="key" value=(hex::encode(rand::random::<[u8; 16]>()));
        }
    }

    /// Reads a posted form and verifies its CSRF token.
    pub(super) async fn form(&mut self) -> Result<Form, Problem> {
        let form = Form::read(&self.api, &mut self.request, self.api.http.max_body_bytes).await?;
        if self.has_signed("csrf", form.get("csrf")) {
            return Ok(form);
        }
        Err(Problem::new(
            Code::Forbidden,
            "this form belongs to another session; reload its page and try again",
        ))
    }

    pub(super) async fn get<O>(&self, operation: O) -> Result<O::Answer, Problem>
    where
        O: Operation<Body = (), Answer: 'static>,
    {
        let method = O::DECLARATION.method.clone();
        let target = operation.path_and_query();
        self.call(method, &target, HeaderMap::new(), Bytes::new()).await?.into_value()
    }

    /// Calls an API operation for a posted form, and passes on the form's idempotency key.
    pub(super) async fn post<O>(
        &self,
        operation: O,
        form: &Form,
        body: &O::Body,
    ) -> Result<O::Answer, Problem>
    where
        O: Operation<Body: Serialize, Answer: 'static>,
    {
        let mut headers = HeaderMap::new();
        if !form.get("key").is_empty() {
            headers.insert("idempotency-key", parse("key", form.get("key"))?);
        }
        if form.get(api::KEEP_HEADER) == api::KEEP_PROTECTIONS {
            headers.insert(api::KEEP_HEADER, HeaderValue::from_static(api::KEEP_PROTECTIONS));
        }
        let method = O::DECLARATION.method.clone();
        let target = operation.path_and_query();
        let body = serde_json::to_vec(body).map_err(Problem::internal)?;
        self.call(method, &target, headers, body.into()).await?.into_value()
    }

    /// Forwards a download to the same path under `/v1`. Browsers cannot call the API directly, because it
    /// does not accept cookies.
    pub(super) async fn download(&self) -> Answer {
        let path = format!("/v1{}", request_url(&self.request));
        let output = self.call(Method::GET, &path, self.request.headers.clone(), Bytes::new()).await?;
        let response = output.into_response()?;
        if self.caller.is_anonymous() {
            return Ok(response);
        }
        // A browser may send the cookie for a sandboxed report. A forge on the same site can still embed the file.
        Ok(reply::with_header(response, reply::RESOURCE_POLICY, "same-site"))
    }

    /// Calls the API with the visitor's token, within this process.
    async fn call(
        &self,
        method: Method,
        path: &str,
        mut headers: HeaderMap,
        body: Bytes,
    ) -> Result<Output, Problem> {
        headers.remove(header::AUTHORIZATION);
        if !self.caller.is_anonymous() {
            let bearer = HeaderValue::from_str(&format!("Bearer {}", self.caller.bearer.secret()));
            headers.insert(header::AUTHORIZATION, bearer.map_err(Problem::internal)?);
        }
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let body = Box::pin(futures::stream::iter([Ok(body)]));
        let mut request = Request::new(method, path, query, headers, body)?;
        request.address = self.request.address;
        Box::pin(api::run_operation(&self.api, &mut request)).await
    }
}

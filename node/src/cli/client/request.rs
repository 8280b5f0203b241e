//! A request to the API, built from the declaration of its operation.

use bytes::Bytes;
use reqwest::header::CONTENT_TYPE;
use reqwest::{Method, RequestBuilder};
use serde::Serialize;

use crate::cli::Failure;
use api::Operation;

/// A request that can be sent several times, to any node.
#[derive(Debug, Clone)]
pub struct ApiRequest {
    method: Method,
    path_and_query: String,
    headers: Vec<(&'static str, String)>,
    idempotency_key: Option<String>,
    body: Option<Bytes>,
}

impl ApiRequest {
    /// The request for an operation that takes no body.
    pub fn new(operation: &impl Operation<Body = ()>) -> Self {
        Self::with_encoded_body(operation, Bytes::from_static(b"{}"))
    }

    pub fn with_body<O: Operation<Body: Serialize>>(operation: &O, body: &O::Body) -> Result<Self, Failure> {
        let json = serde_json::to_vec(body).map_err(std::io::Error::from)?;
        Ok(Self::with_encoded_body(operation, json.into()))
    }

    /// The request gets a random idempotency key if the operation takes one. A GET drops the body.
    pub fn with_encoded_body<O: Operation>(operation: &O, json: Bytes) -> Self {
        let declaration = O::DECLARATION;
        let mut path_and_query = operation.path_and_query();
        if declaration.path.ends_with("{path}") {
            // Some proxies refuse escaped slashes, and the path of a file does not need them.
            path_and_query = path_and_query.replace("%2F", "/");
        }
        let random_key = || format!("cli-{:032x}", rand::random::<u128>());
        Self {
            method: declaration.method.clone(),
            path_and_query,
            headers: Vec::new(),
            idempotency_key: declaration.takes_idempotency_key().then(random_key),
            body: (declaration.method != Method::GET).then_some(json),
        }
    }

    /// A GET of the client's address itself, for servers that are not the API.
    pub fn for_address() -> Self {
        let (path_and_query, headers) = Default::default();
        Self { method: Method::GET, path_and_query, headers, idempotency_key: None, body: None }
    }

    #[must_use]
    pub fn header(mut self, name: &'static str, value: &str) -> Self {
        self.headers.push((name, value.to_owned()));
        self
    }

    #[must_use]
    pub fn idempotency_key(self, key: String) -> Self {
        Self { idempotency_key: Some(key), ..self }
    }

    /// True if it is safe to send the request again when its answer is lost.
    pub(super) fn is_repeatable(&self) -> bool {
        self.method == Method::GET || self.idempotency_key.is_some()
    }

    /// Refuses the names `.` and `..`: the URL library resolves them, so the request would go to another path.
    pub(super) fn check_names(&self) -> Result<(), Failure> {
        let path = self.path_and_query.split('?').next().unwrap_or_default();
        match path.split('/').find(|name| matches!(*name, "." | "..")) {
            Some(dots) => Err(Failure::InvalidName { found: dots.to_owned() }),
            None => Ok(()),
        }
    }

    pub(super) fn build(&self, http: &reqwest::Client, addr: &str) -> RequestBuilder {
        let mut request = http.request(self.method.clone(), format!("{addr}{}", self.path_and_query));
        for (name, value) in &self.headers {
            request = request.header(*name, value);
        }
        if let Some(key) = &self.idempotency_key {
            request = request.header("idempotency-key", key);
        }
        match &self.body {
            Some(json) => request.header(CONTENT_TYPE, "application/json").body(json.clone()),
            None => request,
        }
    }
}

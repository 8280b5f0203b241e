//! Writes one log line for each HTTP request, if `log.access` is set.

use std::net::SocketAddr;
use std::time::Duration;

use domain::TokenId;
use warp::http::{Method, StatusCode};

use crate::logging::ACCESS_TARGET;

/// Logged paths are truncated to this many characters.
const MAX_PATH_CHARS: usize = 1024;

pub(super) struct AccessEntry<'a> {
    pub request_id: &'a str,
    pub peer: SocketAddr,
    pub method: &'a Method,
    /// The path of `http.public_url`, or empty if a proxy has removed it from the request.
    pub prefix: &'a str,
    /// The rest of the request path, without the query string, which may contain a token.
    pub path: &'a str,
    pub status: StatusCode,
    /// Time until the response headers were ready. A streamed body may take much longer.
    pub duration: Duration,
}

impl AccessEntry<'_> {
    pub(super) fn write(&self) {
        let path = format!("{}{}", self.prefix, mask_secrets(self.path));
        tracing::info!(
            target: ACCESS_TARGET,
            method = %self.method,
            path = %common::text::shorten(&path, MAX_PATH_CHARS),
            status = self.status.as_u16(),
            duration_ms = self.duration.as_micros() as f64 / 1000.0,
            peer = %self.peer,
            request_id = %self.request_id,
            "answered a request"
        );
    }
}

/// Masks secrets in a path: the code of a sign-in link, an artifact's ticket, or a token that was mistakenly
/// sent as a token id.
fn mask_secrets(path: &str) -> String {
    // Decode the path as the router does, so that percent-encoding cannot bypass the masking.
    let decoded = percent_encoding::percent_decode_str(path).decode_utf8_lossy();
    match decoded.split('/').filter(|segment| !segment.is_empty()).collect::<Vec<_>>()[..] {
        ["sign-in", _, ..] => "/sign-in/***".to_owned(),
        ["view", _, ..] => "/view/***".to_owned(),
        ["v1", "tokens", id, ..] if id.parse::<TokenId>().is_err() => "/v1/tokens/***".to_owned(),
        _ => path.to_owned(),
    }
}

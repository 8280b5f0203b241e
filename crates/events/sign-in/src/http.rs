//! Sends the requests of a sign-in through the guarded client, and quotes providers in messages.

use common::text::{one_line, shorten};
use forge::Forge;
use forge::status::{Request, RetryDecision};
use forge_api::{Error, ForgeClient};
use serde::de::DeserializeOwned;

/// An answer that is neither a server error nor a rate limit.
pub(crate) struct Response {
    pub(crate) code: u16,
    pub(crate) body: Vec<u8>,
    pub(crate) location: Option<String>,
    url: String,
}

/// Sends `form` in a POST request, or a GET request if there is none.
pub(crate) async fn send(
    client: &ForgeClient,
    url: &str,
    authorization: Option<String>,
    form: Option<String>,
) -> Result<Response, Error> {
    let mut headers = vec![("accept", "application/json".to_owned()), ("user-agent", "troupe".to_owned())];
    headers.extend(authorization.map(|value| ("authorization", value)));
    if form.is_some() {
        headers.push(("content-type", "application/x-www-form-urlencoded".to_owned()));
    }
    let method = if form.is_some() { "POST" } else { "GET" };
    let request = Request { method, url: url.to_owned(), headers, body: form.unwrap_or_default() };
    let (response, body) = client.fetch(Forge::Generic, request).await;
    let url = excerpt(url);
    match response.next {
        RetryDecision::Retry { .. } => {
            let message = format!("cannot reach {url}: {}", response.why);
            Err(match response.code {
                403 | 429 => Error::RateLimited(message),
                _ => response.unavailable(message),
            })
        }
        RetryDecision::GiveUp { why } if response.code == 0 => {
            Err(Error::Invalid(format!("cannot call {url}: {why}")))
        }
        _ => Ok(Response { code: response.code, body, location: response.location, url }),
    }
}

impl Response {
    /// Parses a successful answer. The error does not quote the body, which may hold tokens.
    pub(crate) fn parse<T: DeserializeOwned>(&self, expected: &str) -> Result<T, Error> {
        let Self { code, body, url, .. } = self;
        let parsed = serde_json::from_slice(body).ok().filter(|_| *code == 200);
        parsed.ok_or_else(|| Error::Invalid(format!("{url} answered {code} without {expected}")))
    }
}

pub(crate) fn describe_error(code: &str, description: Option<&str>) -> String {
    match description.filter(|description| !description.is_empty()) {
        Some(description) => format!("{} ({})", excerpt(description), excerpt(code)),
        None => excerpt(code),
    }
}

/// Makes a provider's text fit into a message.
pub(crate) fn excerpt(text: &str) -> String {
    shorten(&one_line(text), 200)
}

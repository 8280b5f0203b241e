//! Sends the requests of a [`ForgeApi`], follows pagination, and turns refusals into errors for people.

use common::text::{one_line, shorten};
use forge::missed::next_page;
use forge::status::{Request, RetryDecision};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::api::conventions;
use crate::conventions::PAGE_SIZE;
use crate::{Error, FailedCall, ForgeApi, ForgeResponse};

/// Bounds every list: 20,000 entries on GitHub and GitLab, and 10,000 with Gitea's default page size.
const MAX_PAGES: usize = 200;
const MAX_QUOTED_CHARS: usize = 200;

/// What to ask of a forge.
#[derive(Clone, Copy)]
pub(crate) struct Call<'a> {
    /// Completes "cannot ..." in an error.
    pub purpose: &'a str,
    pub method: &'static str,
    /// The path below the API's URL, with its query. Already percent-encoded.
    pub path: &'a str,
    pub body: Option<&'a Value>,
    /// The header `Authorization`, for a call that is not made with the API's token.
    pub login: Option<&'a str>,
}

impl<'a> Call<'a> {
    pub(crate) fn get(purpose: &'a str, path: &'a str) -> Self {
        Self { purpose, method: "GET", path, body: None, login: None }
    }

    pub(crate) fn delete(purpose: &'a str, path: &'a str) -> Self {
        Self { purpose, method: "DELETE", path, body: None, login: None }
    }

    pub(crate) fn post(purpose: &'a str, path: &'a str, body: &'a Value) -> Self {
        Self { purpose, method: "POST", path, body: Some(body), login: None }
    }
}

pub(crate) struct Reply {
    pub head: ForgeResponse,
    pub body: Vec<u8>,
}

impl Reply {
    /// The forge's own words for a refusal. Empty if the body is not JSON, such as a proxy's page.
    pub(crate) fn message(&self) -> String {
        let json: Value = serde_json::from_slice(&self.body).unwrap_or_default();
        let found = ["message", "error_description", "error"].into_iter().find_map(|key| json.get(key));
        match found {
            Some(Value::String(text)) => one_line(text),
            Some(other) => one_line(&other.to_string()),
            None => String::new(),
        }
    }
}

/// A position in a list.
pub(crate) struct Pages<'a> {
    api: &'a ForgeApi<'a>,
    purpose: &'a str,
    path: &'a str,
    /// The field that holds the entries, for the lists that GitHub wraps in an object.
    field: Option<&'a str>,
    login: Option<&'a str>,
    pages_read: usize,
    entries_read: usize,
    /// The query parameter of the next page. None after the last page.
    next: Option<String>,
}

impl<'a> Pages<'a> {
    pub(crate) fn in_field(self, field: &'a str) -> Self {
        Self { field: Some(field), ..self }
    }

    /// See [`Call::login`].
    pub(crate) fn with_login(self, login: &'a str) -> Self {
        Self { login: Some(login), ..self }
    }

    pub(crate) async fn all<T: DeserializeOwned>(self) -> Result<Vec<T>, Error> {
        self.all_keeping_response().await.map_err(|failed| failed.error)
    }

    pub(crate) async fn all_keeping_response<T: DeserializeOwned>(mut self) -> Result<Vec<T>, FailedCall> {
        let mut all = Vec::new();
        while let Some(page) = self.read_page().await? {
            all.extend(page);
        }
        Ok(all)
    }

    pub(crate) async fn next<T: DeserializeOwned>(&mut self) -> Result<Option<Vec<T>>, Error> {
        self.read_page().await.map_err(|failed| failed.error)
    }

    async fn read_page<T: DeserializeOwned>(&mut self) -> Result<Option<Vec<T>>, FailedCall> {
        let Self { api, purpose, path, .. } = *self;
        let Some(position) = self.next.take() else { return Ok(None) };
        if self.pages_read == MAX_PAGES {
            return Err(Error::Invalid(format!(
                "cannot {purpose}: the list has more than {} entries, and Troupe reads at most {MAX_PAGES} pages",
                self.entries_read
            )).into());
        }
        let separator = if path.contains('?') { '&' } else { '?' };
        let size = api.conventions()?.page_size_parameter;
        let path = format!("{path}{separator}{size}={PAGE_SIZE}{position}");
        let reply =
            api.send_keeping_response(Call { login: self.login, ..Call::get(purpose, &path) }).await?;
        let mut json: Value = api.parse(purpose, &reply)?;
        if let Some(field) = self.field {
            json = json.get_mut(field).map(Value::take).unwrap_or_default();
        } else if json.is_null() {
            // Gitea's list of the branches of an empty repository.
            json = Value::Array(Vec::new());
        }
        let entries: Vec<T> = serde_json::from_value(json).map_err(|_| api.unexpected_answer(purpose))?;
        self.pages_read += 1;
        self.entries_read += entries.len();
        let next = match (&reply.head.link, reply.head.total) {
            // Only the position is taken from the link, so the token never goes to another server.
            (Some(link), _) => next_page(link),
            // Many lists of Gitea have no link, only a count.
            (None, Some(total)) if self.entries_read < total && !entries.is_empty() => {
                Some(format!("page={}", self.pages_read + 1))
            }
            (None, _) => None,
        };
        self.next = next.map(|position| format!("&{position}"));
        Ok(Some(entries))
    }
}

impl<'a> ForgeApi<'a> {
    pub(crate) fn pages(&'a self, purpose: &'a str, path: &'a str) -> Pages<'a> {
        let first = conventions(self.forge).map_or("", |known| known.first_page);
        let next = Some(first.to_owned());
        Pages { api: self, purpose, path, field: None, login: None, pages_read: 0, entries_read: 0, next }
    }

    /// Sends a request and parses the answer, which must be a success.
    pub(crate) async fn json<T: DeserializeOwned>(&self, call: Call<'_>) -> Result<T, Error> {
        let purpose = call.purpose;
        self.parse(purpose, &self.send(call).await?)
    }

    /// Sends a request whose answer must be a success.
    pub(crate) async fn send(&self, call: Call<'_>) -> Result<Reply, Error> {
        self.send_keeping_response(call).await.map_err(|failed| failed.error)
    }

    pub(crate) async fn send_keeping_response(&self, call: Call<'_>) -> Result<Reply, FailedCall> {
        let purpose = call.purpose;
        let reply = self.exchange(call).await?;
        match reply.head.code {
            200..=299 => Ok(reply),
            _ => {
                Err(FailedCall { error: self.refusal(purpose, &reply), response: Some(Box::new(reply.head)) })
            }
        }
    }

    /// Sends a request and returns any answer. Without a token, the request is anonymous.
    pub(crate) async fn exchange(&self, call: Call<'_>) -> Result<Reply, Error> {
        let Call { purpose, method, path, body, login } = call;
        let invalid = |why: &str| Err(Error::Invalid(format!("cannot {purpose}: {why}")));
        if !self.api_url.starts_with("https://") && !self.api_url.starts_with("http://") {
            return invalid("the URL of the API must begin with https:// or http://");
        }
        if !self.token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return invalid("the token contains a space, a line break or a character that is not ASCII");
        }
        // Percent-encoding keeps dots, so a name such as `..` would lead to another endpoint.
        let mut segments = path.split('?').next().unwrap_or_default().split('/').skip(1);
        if segments.any(|segment| ["", ".", ".."].contains(&segment)) {
            return invalid("the name is not valid");
        }
        let conventions = self.conventions()?;
        let mut headers = vec![
            ("accept", conventions.accept.to_owned()),
            ("content-type", "application/json".to_owned()),
            ("user-agent", "troupe".to_owned()),
        ];
        if let Some(login) = login {
            headers.push(("authorization", login.to_owned()));
        } else if !self.token.is_empty() {
            headers.push(("authorization", format!("{} {}", conventions.token_scheme, self.token)));
        }
        let url = format!("{}{path}", self.api_url.trim_end_matches('/'));
        let request = Request { method, url, headers, body: body.map(Value::to_string).unwrap_or_default() };
        let (head, body) = self.client.fetch(self.forge, request).await;
        Ok(Reply { head, body })
    }

    pub(crate) fn refusal(&self, purpose: &str, reply: &Reply) -> Error {
        let forge = self.forge_name();
        let code = reply.head.code;
        let message = reply.message();
        let is_transient = matches!(reply.head.next, RetryDecision::Retry { .. });
        let is_dead_account = conventions(self.forge)
            .is_some_and(|known| known.dead_account_messages.iter().any(|part| message.contains(part)));
        let (kind, cause): (fn(String) -> Error, &str) = match code {
            0 => {
                return match &reply.head.next {
                    RetryDecision::GiveUp { why } => Error::Invalid(format!("cannot {purpose}: {why}")),
                    _ => reply
                        .head
                        .unavailable(format!("cannot {purpose}: no answer from {forge}: {}", reply.head.why)),
                };
            }
            403 | 429 if is_transient && message.contains("for installation") => (
                Error::RateLimited,
                "its rate limit was reached, which jobs share unless [github_app] gives them an App of their own",
            ),
            403 | 429 if is_transient => (Error::RateLimited, "its rate limit was reached"),
            _ if is_transient => (Error::unavailable, "it may be down or overloaded"),
            300..=399 => (Error::Invalid, "it was renamed or moved, or the URL of the API is wrong"),
            401 => (Error::Rejected, "the credential is wrong, has expired or was revoked"),
            403 if is_dead_account => (Error::Rejected, "the account may not sign in"),
            // Forgejo translates this message, but not its link.
            403 if message.contains("/user/settings/security") => (
                Error::Forbidden,
                "the account needs a second factor, which accounts for jobs cannot have; set \
                 GLOBAL_TWO_FACTOR_REQUIREMENT to admin, or store a token as the secret GITHUB_TOKEN",
            ),
            403 => (Error::Forbidden, "the token lacks a scope, or its account lacks a role"),
            404 | 410 => (
                Error::NotFound,
                "it does not exist, the token may not see it, or the URL of the API is wrong",
            ),
            _ => (Error::Invalid, "it refused the request"),
        };
        // Mask before shortening, which could leave a part of the token.
        let message = if self.token.is_empty() { message } else { message.replace(self.token, "***") };
        let quote =
            if message.is_empty() { message } else { format!(" ({})", shorten(&message, MAX_QUOTED_CHARS)) };
        kind(format!("cannot {purpose}: {forge} answered {code}{quote}; {cause}"))
    }

    pub(crate) fn parse<T: DeserializeOwned>(&self, purpose: &str, reply: &Reply) -> Result<T, Error> {
        // The parser's message is left out, because it quotes the answer, which may hold a secret.
        serde_json::from_slice(&reply.body).map_err(|error| match error.is_eof() {
            true => {
                Error::unavailable(format!("cannot {purpose}: the answer of {} broke off", self.forge_name()))
            }
            false => self.unexpected_answer(purpose),
        })
    }

    fn unexpected_answer(&self, purpose: &str) -> Error {
        let forge = self.forge_name();
        Error::Invalid(format!(
            "cannot {purpose}: the answer is not that of {forge}'s API; the URL may be wrong"
        ))
    }

    fn forge_name(&self) -> &'static str {
        conventions(self.forge).map_or(self.forge.as_str(), |known| known.title)
    }
}

/// Turns [`Error::NotFound`] into None.
pub(crate) fn if_found<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(Error::NotFound(_)) => Ok(None),
        other => other.map(Some),
    }
}

/// Turns the refusal of an optional list into an empty list.
pub(crate) fn if_permitted<T>(result: Result<Vec<T>, Error>) -> Result<Vec<T>, Error> {
    if_allowed(result).map(Option::unwrap_or_default)
}

pub(crate) fn if_allowed<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(Error::Forbidden(_) | Error::NotFound(_)) => Ok(None),
        other => other.map(Some),
    }
}

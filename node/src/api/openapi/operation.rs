//! How an operation of the API is described: path, access, input and output.
//!
//! Must not depend on any single operation, nor on how documents are written.

use std::sync::Arc;

use domain::Right;
use futures::future::BoxFuture;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use warp::http::Method;

use crate::api::Answer;
use crate::api::auth::Caller;
use crate::api::problem::Code;
use crate::api::request::Request;
use crate::api::routes::Api;

/// Operations that do not check a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::api) enum Open {
    Health,
    Ready,
    Description,
    Hook,
}

/// Handles the requests of an operation that requires a token.
pub(in crate::api) type Handler =
    for<'a> fn(&'a Arc<Api>, &'a Caller, &'a mut Request) -> BoxFuture<'a, Answer>;

/// Who may use an operation, and what handles it.
#[derive(Debug, Clone, Copy)]
pub(in crate::api) enum Access {
    /// Anyone, or anyone with the secret of a webhook.
    Open(Open),
    /// Anyone with a token that has this right or a higher one.
    Token(Right, Handler),
}

/// Creates the schema of a type. Its definitions stay in the generator.
pub(super) type SchemaOf = fn(&mut SchemaGenerator) -> Schema;

pub(super) const fn of<T: JsonSchema>() -> SchemaOf {
    |generator| generator.subschema_for::<T>()
}

/// The values that a parameter accepts.
#[derive(Debug, Clone, Copy)]
pub(super) enum Values {
    /// Integers from `min` to `max`. `default` applies if the parameter is omitted.
    Integer { min: u64, max: u64, default: Option<u64> },
    /// `true` or `false`; `false` if the parameter is omitted.
    Flag,
    /// One of these names.
    Name(&'static [&'static str]),
    /// Text that matches the pattern.
    Text { pattern: &'static str, example: &'static str },
}

/// A parameter in the path, the query or the headers.
#[derive(Debug, Clone, Copy)]
pub(super) struct Parameter {
    pub(super) name: &'static str,
    pub(super) about: &'static str,
    pub(super) values: Values,
}

/// The content type of a body.
#[derive(Clone, Copy)]
pub(super) enum Media {
    /// `application/json` with the schema of a type.
    Json(SchemaOf),
    /// `application/x-www-form-urlencoded` with JSON in the field `payload`. Forges can be configured to send
    /// this.
    Form,
    /// `text/event-stream` whose events have JSON of a type as their data.
    Events(SchemaOf),
    /// Text of this content type.
    Text(&'static str),
    /// `application/octet-stream`.
    Bytes,
    /// `application/zip`.
    Zip,
}

/// A response that is not an error.
#[derive(Clone, Copy)]
pub(super) struct Success {
    pub(super) status: u16,
    pub(super) about: &'static str,
    pub(super) media: &'static [Media],
    /// Headers in addition to those of every response.
    pub(super) headers: &'static [Parameter],
}

/// An operation of the API. The router takes paths and rights from here and knows no others.
pub(in crate::api) struct Operation {
    pub(in crate::api) method: Method,
    /// In OpenAPI's notation: `/v1/runs/{run}`.
    pub(in crate::api) path: &'static str,
    pub(in crate::api) access: Access,
    pub(super) tag: &'static str,
    /// Name of the operation for programs (`operationId`).
    pub(in crate::api) id: &'static str,
    pub(super) summary: &'static str,
    pub(super) details: &'static str,
    pub(super) query: &'static [Parameter],
    pub(super) headers: &'static [Parameter],
    /// The accepted bodies; empty if the operation takes none.
    pub(super) body: &'static [Media],
    pub(super) answers: &'static [Success],
    /// Errors in addition to those that [`Self::errors`] derives.
    pub(super) fails: &'static [Code],
    /// A node answers it however long it has had no leader.
    pub(in crate::api) is_about_health: bool,
}

impl Operation {
    const fn new(method: Method, path: &'static str, access: Access) -> Self {
        Self {
            method,
            path,
            access,
            tag: "",
            id: "",
            summary: "",
            details: "",
            query: &[],
            headers: &[],
            body: &[],
            answers: &[],
            fails: &[],
            is_about_health: false,
        }
    }

    pub(super) const fn get(path: &'static str, access: Access) -> Self {
        Self::new(Method::GET, path, access)
    }

    pub(super) const fn post(path: &'static str, access: Access) -> Self {
        Self::new(Method::POST, path, access)
    }

    pub(super) const fn put(path: &'static str, access: Access) -> Self {
        Self::new(Method::PUT, path, access)
    }

    pub(super) const fn delete(path: &'static str, access: Access) -> Self {
        Self::new(Method::DELETE, path, access)
    }

    pub(super) const fn named(mut self, tag: &'static str, id: &'static str, summary: &'static str) -> Self {
        (self.tag, self.id, self.summary) = (tag, id, summary);
        self
    }

    pub(super) const fn about_health(mut self) -> Self {
        self.is_about_health = true;
        self
    }

    pub(super) const fn details(mut self, details: &'static str) -> Self {
        self.details = details;
        self
    }

    pub(super) const fn query(mut self, query: &'static [Parameter]) -> Self {
        self.query = query;
        self
    }

    pub(super) const fn headers(mut self, headers: &'static [Parameter]) -> Self {
        self.headers = headers;
        self
    }

    pub(super) const fn takes(mut self, body: &'static [Media]) -> Self {
        self.body = body;
        self
    }

    pub(super) const fn answers(mut self, answers: &'static [Success]) -> Self {
        self.answers = answers;
        self
    }

    pub(super) const fn fails(mut self, fails: &'static [Code]) -> Self {
        self.fails = fails;
        self
    }

    /// Names of the query parameters. The router refuses all others.
    pub(in crate::api) fn query_names(&self) -> Vec<&'static str> {
        self.query.iter().map(|parameter| parameter.name).collect()
    }

    /// Every error that the operation can return.
    pub(super) fn errors(&self) -> Vec<Code> {
        // Every operation refuses paths that are not UTF-8 and unknown parameters.
        let mut codes = vec![Code::Invalid];
        if self.answers.iter().any(|answer| matches!(answer.media, [Media::Json(_), ..])) {
            codes.push(Code::Internal);
        }
        if let Access::Token(right, _) = self.access {
            codes.push(Code::Unauthorized);
            if self.method == Method::GET && !self.is_about_health && !self.fails.contains(&Code::Unavailable)
            {
                codes.push(Code::Unavailable);
            }
            // Every token has at least the right `read`.
            if right > Right::Read {
                codes.push(Code::Forbidden);
            }
        }
        if !self.body.is_empty() {
            codes.extend([Code::RequestTimeout, Code::TooLarge, Code::UnsupportedEncoding]);
        }
        if self.method != Method::GET {
            codes.extend([Code::Unavailable, Code::OutcomeUnknown, Code::NoSpace]);
        }
        codes.extend_from_slice(self.fails);
        codes
    }
}

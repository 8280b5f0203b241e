//! What a handler has produced, before it becomes an HTTP response.
//!
//! The web pages call operations within the process. They take the handler's value as it is, so they need no code to
//! parse each type of answer.

use std::any::Any;

use serde::Serialize;
use warp::http::StatusCode;
use warp::reply::Response;

use crate::problem::Problem;
use crate::response::{self, Answer};

pub enum Output {
    /// A value of the operation's answer type, with its status.
    Json(StatusCode, Box<dyn JsonValue>),
    /// A finished response, such as a stream, a file or text.
    Raw(Response),
}

/// A value that can be written as JSON, or be taken back as its own type.
pub trait JsonValue: Any + Send {
    fn to_response(&self, status: StatusCode) -> Answer;
}

impl<T: Serialize + Any + Send> JsonValue for T {
    fn to_response(&self, status: StatusCode) -> Answer {
        response::json(status, self)
    }
}

impl Output {
    pub fn into_response(self) -> Answer {
        match self {
            Self::Json(status, value) => value.to_response(status),
            Self::Raw(response) => Ok(response),
        }
    }

    /// Returns the handler's value.
    ///
    /// # Errors
    /// Fails with `Internal` if the request's path led to no operation whose answer is a `T`.
    pub fn into_value<T: Any>(self) -> Result<T, Problem> {
        let Self::Json(_, value) = self else { return Err(unexpected_output()) };
        let value: Box<dyn Any> = value;
        match value.downcast() {
            Ok(value) => Ok(*value),
            Err(_) => Err(unexpected_output()),
        }
    }
}

fn unexpected_output() -> Problem {
    Problem::internal("the API's answer does not have the expected type")
}

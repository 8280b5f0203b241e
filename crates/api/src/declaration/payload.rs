//! The bodies of requests and answers: JSON of a type, or raw bytes.

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use warp::http::StatusCode;
use warp::reply::Response;

use crate::response::{self, Answer};

/// Returns the JSON schema of a type. The generator collects the definitions that the schema refers to.
pub(crate) type SchemaFn = fn(&mut SchemaGenerator) -> Schema;

pub(crate) fn schema<T: JsonSchema>(generator: &mut SchemaGenerator) -> Schema {
    generator.subschema_for::<T>()
}

pub(crate) fn any_object(_: &mut SchemaGenerator) -> Schema {
    schemars::json_schema!({ "type": "object" })
}

/// The content type of a body.
#[derive(Clone, Copy)]
pub enum Media {
    /// `application/json` with the given schema.
    Json(SchemaFn),
    /// `application/x-www-form-urlencoded` with JSON in the field `payload`. Forges can be configured to send
    /// this.
    Form,
    /// `text/event-stream`. The data of each event is JSON with the given schema.
    Events(SchemaFn),
    /// Text of this content type.
    Text(&'static str),
    /// `application/octet-stream`.
    Bytes,
    /// `application/zip`.
    Zip,
}

/// A type that an operation can use as its request or response body.
pub trait Payload {
    const MEDIA: &'static [Media];

    fn into_response(self, status: StatusCode) -> Answer;
}

impl<T: Serialize + JsonSchema> Payload for T {
    const MEDIA: &'static [Media] = &[Media::Json(schema::<T>)];

    fn into_response(self, status: StatusCode) -> Answer {
        response::json(status, &self)
    }
}

/// A stream, a file or text. The declaration lists its content types, and the handler sets status and headers.
pub struct Raw(pub(crate) Response);

impl Payload for Raw {
    const MEDIA: &'static [Media] = &[];

    fn into_response(self, _: StatusCode) -> Answer {
        Ok(self.0)
    }
}

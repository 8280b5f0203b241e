//! The bodies of requests and answers: JSON of a type, or raw bytes.

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;

pub const PLAIN_TEXT: &str = "text/plain; charset=utf-8";

/// Returns the JSON schema of a type. The generator collects the definitions that the schema refers to.
pub type SchemaFn = fn(&mut SchemaGenerator) -> Schema;

pub fn schema<T: JsonSchema>(generator: &mut SchemaGenerator) -> Schema {
    generator.subschema_for::<T>()
}

pub fn any_object(_: &mut SchemaGenerator) -> Schema {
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
}

impl<T: Serialize + JsonSchema> Payload for T {
    const MEDIA: &'static [Media] = &[Media::Json(schema::<T>)];
}

/// A stream, a file or text. The declaration lists its content types, and the handler sets status and headers.
pub struct Raw;

impl Payload for Raw {
    const MEDIA: &'static [Media] = &[];
}

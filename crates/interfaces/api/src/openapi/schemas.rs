//! Generates the schemas of requests and answers from their types.

use schemars::SchemaGenerator;
use schemars::generate::SchemaSettings;
use serde_json::{Map, Value};

use crate::declaration::SchemaFn;

/// Prefix of every `$ref` to a schema in the OpenAPI document.
pub(super) const SCHEMA_PREFIX: &str = "#/components/schemas/";

/// Collects the schema definitions of a document.
///
/// Requests and answers have separate generators: a field that may be omitted from a request is always
/// present in an answer.
pub struct Schemas {
    pub requests: SchemaGenerator,
    pub answers: SchemaGenerator,
}

impl Default for Schemas {
    fn default() -> Self {
        // OpenAPI 3.1 uses JSON Schema 2020-12 unchanged.
        let settings = SchemaSettings::draft2020_12().with(|settings| {
            settings.definitions_path = "/components/schemas".into();
            settings.meta_schema = None;
        });
        Self {
            requests: settings.clone().for_deserialize().into_generator(),
            answers: settings.for_serialize().into_generator(),
        }
    }
}

impl Schemas {
    pub(super) fn request(&mut self, schema_fn: SchemaFn) -> Value {
        schema_fn(&mut self.requests).to_value()
    }

    pub(super) fn answer(&mut self, schema_fn: SchemaFn) -> Value {
        schema_fn(&mut self.answers).to_value()
    }

    /// Merges the definitions of requests and answers. A test ensures that a type used in both has the same
    /// schema in both, because the document has only one definition per name.
    pub(super) fn definitions(mut self) -> Map<String, Value> {
        let mut all = self.answers.take_definitions(true);
        all.append(&mut self.requests.take_definitions(true));
        all
    }
}

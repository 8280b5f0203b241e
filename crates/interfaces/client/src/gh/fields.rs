//! Prints chosen fields of objects that have gh's names and shapes.

use serde_json::Value;
use sha2::{Digest as _, Sha256};

use crate::{Failure, output};

pub const HELP: &str = "Print JSON with these fields of gh, separated by commas; also written --json FIELDS";

pub fn print_one(object: &Value, fields: &[String]) -> Result<(), Failure> {
    output::print_json(&select(object, fields))
}

pub fn print_all(objects: impl Iterator<Item = Value>, fields: &[String]) -> Result<(), Failure> {
    output::print_json(&Value::from_iter(objects.map(|object| select(&object, fields))))
}

fn select(object: &Value, fields: &[String]) -> Value {
    fields.iter().map(|name| (name.clone(), object[name].clone())).collect()
}

/// For a missing time, gh prints Go's zero value.
pub fn time(at: Option<u64>) -> String {
    at.map_or_else(|| "0001-01-01T00:00:00Z".to_owned(), common::text::rfc3339)
}

/// Derives an id of 48 bits from a name. For a workflow's path, it is the id that jobs get from the forge's API.
pub fn numeric_id(name: &str) -> u64 {
    Sha256::digest(name).iter().take(6).fold(0, |number, byte| number << 8 | u64::from(*byte))
}

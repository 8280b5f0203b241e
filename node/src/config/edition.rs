//! Reads and writes `cluster.edition`, which is empty if it names none.

use domain::Edition;
use serde::{Deserialize, Deserializer, Serializer, de};

/// An environment variable gives 0.4 as a number, and so does TOML without quotes.
#[derive(Deserialize)]
#[serde(untagged, expecting = "expected an edition, such as \"0.4\"")]
enum Name {
    Text(String),
    Number(f64),
}

pub(super) fn serialize<S: Serializer>(edition: &Option<Edition>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(edition.map_or("", Edition::as_str))
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Edition>, D::Error> {
    let name = match Name::deserialize(deserializer)? {
        Name::Text(text) => text,
        Name::Number(number) => number.to_string(),
    };
    if name.is_empty() {
        return Ok(None);
    }

    name.parse().map(Some).map_err(|error| de::Error::custom(format!("found {name:?}, {error}")))
}

//! Deserializes the merged sources of a configuration. An error names its key and the source that set it.

use figment::Figment;
use figment::value::Value;
use serde::de::DeserializeOwned;

/// Does what `Figment::extract` does, with the same errors, except that it ignores obsolete keys.
///
/// `Figment::extract` compiles the visitor of every struct six times, to support special types of figment that no
/// setting has. Deserializing a plain `Value` compiles it once, but leaves the source out of an error.
pub fn extract<T: DeserializeOwned>(figment: &Figment) -> Result<T, Box<figment::Error>> {
    // The empty path names the whole configuration.
    let mut merged = figment.find_value("")?;
    super::migration::remove_obsolete_keys(&mut merged);

    merged.deserialize().map_err(|mut error| {
        let source = setting_at(&merged, &error.path).tag();
        error.metadata = figment.get_metadata(source).cloned();
        error.profile = source.profile();
        Box::new(error)
    })
}

/// Follows `path` through the tables. It stops at a list, because all entries of a list have the list's source.
fn setting_at<'a>(root: &'a Value, path: &[String]) -> &'a Value {
    let mut value = root;
    for key in path {
        match value.as_dict().and_then(|table| table.get(key)) {
            Some(inner) => value = inner,
            None => break,
        }
    }
    value
}

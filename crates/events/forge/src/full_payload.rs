//! Builds the full `github.event` object by merging the forge's original payload with the normalized payload,
//! which Troupe builds in GitHub's format.
//!
//! If both have a field, the original wins for forges that use GitHub's format. For other forges, the
//! normalized payload wins.

use std::io::Write as _;

use domain::limits::MAX_COMPRESSED_PAYLOAD_BYTES;
use flate2::Compression;
use flate2::write::ZlibEncoder;
use serde_json::{Map, Value, json};

use crate::Forge;
use crate::body::IdPointers;
use crate::dialect::PayloadFormat;
use crate::truncating_json::{ReadError, TruncatingReader};

/// Maximum size of the payload as uncompressed JSON. A larger payload has its long lists shortened.
const MAX_BYTES: usize = 1 << 20;
/// The list lengths to try, one after the other, until the payload is small enough.
const LIST_LENGTH_LIMITS: [usize; 7] = [usize::MAX, 1000, 300, 100, 30, 10, 3];

/// Builds the merged payload as zlib-compressed JSON. Returns an empty vector if the original is not a JSON
/// object or cannot be made small enough.
///
/// Lists are shortened until the payload fits. An added `shortened` field then names these lists and their
/// original lengths.
pub(crate) fn build_compressed(forge: Forge, original: &[u8], normalized: &str) -> Vec<u8> {
    for length in LIST_LENGTH_LIMITS {
        let mut reader = TruncatingReader::new(length, MAX_BYTES);
        let original = match reader.read_object(original) {
            Ok(original) => original,
            Err(ReadError::TooLarge) => continue,
            Err(ReadError::Invalid) => break,
        };
        let mut payload =
            merge_payloads(forge, original, reader.read_object(normalized.as_bytes()).unwrap_or_default());
        let shortened = reader.shortened();
        if !shortened.is_empty() {
            payload.insert("shortened".to_owned(), shortened.into());
        }
        let text = Value::Object(payload).to_string();
        let packed = (text.len() <= MAX_BYTES).then(|| compress(text.as_bytes()));
        if let Some(packed) = packed.filter(|packed| packed.len() <= MAX_COMPRESSED_PAYLOAD_BYTES) {
            return packed;
        }
    }
    Vec::new()
}

fn merge_payloads(
    forge: Forge,
    mut original: Map<String, Value>,
    mut normalized: Map<String, Value>,
) -> Map<String, Value> {
    // Old versions of Gitea and Gogs write the webhook's secret into the body.
    original.remove("secret");
    match forge.dialect().payload_format() {
        PayloadFormat::GitHub => {
            // Prefer the normalized `action` and `ref`, because some of these forges use other values than
            // GitHub.
            for name in ["action", "ref"] {
                original.extend(normalized.remove(name).map(|value| (name.to_owned(), value)));
            }
            fill_missing(&mut original, normalized);
            original
        }
        PayloadFormat::Foreign(ids) => merge_foreign_payload(normalized, original, ids),
        PayloadFormat::Generic => {
            fill_missing(&mut normalized, original);
            normalized
        }
    }
}

fn merge_foreign_payload(
    mut normalized: Map<String, Value>,
    original: Map<String, Value>,
    ids: &IdPointers,
) -> Map<String, Value> {
    let original = Value::Object(original);
    let of = |places: &[&str]| places.iter().find_map(|place| original.pointer(place)).cloned();
    let mut id_fields = Map::new();
    if let Some(id) = of(ids.sender) {
        id_fields.insert("sender".to_owned(), json!({ "id": id }));
    }
    let mut repository = Map::new();
    repository.extend(of(ids.repository).map(|id| ("id".to_owned(), id)));
    repository.extend(of(ids.owner).map(|id| ("owner".to_owned(), json!({ "id": id }))));
    id_fields.insert("repository".to_owned(), Value::Object(repository));
    fill_missing(&mut normalized, id_fields);
    if let Value::Object(original) = original {
        fill_missing(&mut normalized, original);
    }
    normalized
}

/// Recursively adds the fields that are missing in `into`.
fn fill_missing(into: &mut Map<String, Value>, from: Map<String, Value>) {
    for (name, value) in from {
        match (into.get_mut(&name), value) {
            (None, value) => {
                into.insert(name, value);
            }
            (Some(Value::Object(own)), Value::Object(other)) => fill_missing(own, other),
            (Some(_), _) => {}
        }
    }
}

fn compress(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = ZlibEncoder::new(Vec::new(), Compression::default());
    // Writing to memory cannot fail.
    let written = encoder.write_all(bytes).and_then(|()| encoder.finish());
    written.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use flate2::read::ZlibDecoder;

    use super::*;

    fn unpacked(packed: &[u8]) -> Value {
        let mut text = String::new();
        ZlibDecoder::new(packed).read_to_string(&mut text).unwrap_or_default();
        serde_json::from_str(&text).unwrap_or_default()
    }

    #[test]
    fn payloads_in_githubs_format_take_precedence_and_others_are_added() {
        let normalized = r#"{"ref":"refs/heads/main","sender":{"login":"ann"},"repository":{"name":"app"}}"#;
        let original = br#"{"ref":"main","action":"synchronized","sender":{"id":5},"secret":"s","compare":"https://h","repository":null}"#;
        let normalized = normalized.replace("{\"ref\"", "{\"action\":\"synchronize\",\"ref\"");
        let own = unpacked(&build_compressed(Forge::Gitea, original, &normalized));
        let wanted = json!({
            "ref": "refs/heads/main", "action": "synchronize", "sender": { "id": 5, "login": "ann" }, "compare": "https://h", "repository": null,
        });
        assert_eq!(own, wanted);
        let original = br#"{"ref":"main","user_id":7,"project_id":9,"project":{"id":9}}"#;
        let other = unpacked(&build_compressed(Forge::GitLab, original, &normalized));
        assert_eq!((&other["ref"], &other["project"]["id"]), (&json!("refs/heads/main"), &json!(9)));
        assert_eq!((&other["sender"]["id"], &other["repository"]["id"]), (&json!(7), &json!(9)));
        assert!(build_compressed(Forge::GitHub, b"[]", &normalized).is_empty());
    }

    #[test]
    fn long_lists_of_a_large_payload_are_shortened_and_named() {
        let commit = |n: usize| json!({ "id": n, "added": vec!["x".repeat(50); n % 50] });
        let commits: Vec<_> = (0..4000).map(commit).collect();
        let original = json!({ "commits": commits, "after": "a" }).to_string();
        let found = unpacked(&build_compressed(Forge::GitHub, original.as_bytes(), "{}"));
        assert_eq!((&found["after"], &found["shortened"][0]), (&json!("a"), &json!("commits (4000)")));
        let left = found["commits"].as_array().map_or(0, Vec::len);
        assert!(LIST_LENGTH_LIMITS.contains(&left), "{left}");
        // A single long text cannot be shortened. No payload is better than half of one.
        let original = json!({ "x": "x".repeat(MAX_BYTES) }).to_string();
        assert!(build_compressed(Forge::GitHub, original.as_bytes(), "{}").is_empty());
    }
}

//! A JSON parser that truncates lists while parsing, so that a large body never takes much memory.

use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

/// Limits the estimated memory of one parsed object. Real payloads hit `max_text_bytes` before this limit.
const MAX_TREE_BYTES: usize = 16 << 20;
/// Estimated memory of one JSON value, not counting string contents. A non-empty object also costs
/// `OBJECT_OVERHEAD_BYTES`.
const VALUE_OVERHEAD_BYTES: usize = 64;
const OBJECT_OVERHEAD_BYTES: usize = 640;
/// At most this many shortened lists are reported. Their paths are truncated to `MAX_PATH_CHARS`.
const MAX_REPORTED_LISTS: usize = 10;
const MAX_PATH_CHARS: usize = 200;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadError {
    /// The object exceeds a size limit even with its lists shortened.
    TooLarge,
    /// The input is not a JSON object.
    Invalid,
}

/// Parses JSON objects and keeps only the first `max_elements` elements of each list.
pub(crate) struct TruncatingReader {
    max_elements: usize,
    max_text_bytes: usize,
    /// `tree` is the estimated memory of the object parsed so far, and `text` is a lower bound on its size as
    /// JSON. Both are in bytes.
    tree: usize,
    text: usize,
    /// The path of the value being parsed, such as `commits[].added`.
    path: String,
    /// The paths and original lengths of the longest shortened lists, longest first.
    shortened: Vec<(String, usize)>,
}

impl TruncatingReader {
    /// Creates a reader. `max_text_bytes` limits the total size of the keys and strings in each parsed
    /// object.
    pub(crate) fn new(max_elements: usize, max_text_bytes: usize) -> Self {
        Self { max_elements, max_text_bytes, tree: 0, text: 0, path: String::new(), shortened: Vec::new() }
    }

    pub(crate) fn read_object(&mut self, json: &[u8]) -> Result<Map<String, Value>, ReadError> {
        self.tree = 0;
        self.text = 0;
        self.path.clear();
        let mut json = serde_json::Deserializer::from_slice(json);
        match self.deserialize(&mut json).and_then(|value| json.end().map(|()| value)) {
            Ok(Value::Object(object)) => Ok(object),
            Err(_) if self.is_over_limit() => Err(ReadError::TooLarge),
            _ => Err(ReadError::Invalid),
        }
    }

    /// Returns each shortened list as its path and original length, such as `commits (4000)`.
    pub(crate) fn shortened(&self) -> Vec<String> {
        self.shortened.iter().map(|(place, count)| format!("{place} ({count})")).collect()
    }

    fn is_over_limit(&self) -> bool {
        self.tree > MAX_TREE_BYTES || self.text > self.max_text_bytes
    }

    fn charge<E: Error>(&mut self, tree: usize, text: &str) -> Result<(), E> {
        self.tree += tree + text.len();
        self.text += text.len() + 1;
        if self.is_over_limit() { Err(E::custom("too large")) } else { Ok(()) }
    }

    fn scalar<E: Error>(&mut self, value: impl Into<Value>) -> Result<Value, E> {
        self.charge(VALUE_OVERHEAD_BYTES, "").map(|()| value.into())
    }

    fn note_shortened(&mut self, count: usize) {
        let place: String = self.path.chars().take(MAX_PATH_CHARS).collect();
        if self.shortened.iter().all(|(known, _)| *known != place) {
            let at = self.shortened.partition_point(|(_, longer)| *longer >= count);
            self.shortened.insert(at, (place, count));
            self.shortened.truncate(MAX_REPORTED_LISTS);
        }
    }
}

impl<'de> DeserializeSeed<'de> for &mut TruncatingReader {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for &mut TruncatingReader {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any JSON")
    }

    fn visit_unit<E: Error>(self) -> Result<Value, E> {
        self.scalar(Value::Null)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Value, E> {
        self.scalar(value)
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Value, E> {
        self.scalar(value)
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Value, E> {
        self.scalar(value)
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Value, E> {
        self.scalar(value)
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Value, E> {
        self.charge(VALUE_OVERHEAD_BYTES, value).map(|()| value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Value, A::Error> {
        self.charge(2 * VALUE_OVERHEAD_BYTES, "")?;
        let mut items = Vec::new();
        let around = self.path.len();
        self.path.push_str("[]");
        while items.len() < self.max_elements {
            let Some(item) = seq.next_element_seed(&mut *self)? else { break };
            items.push(item);
        }
        self.path.truncate(around);
        let mut count = items.len();
        while count >= self.max_elements && seq.next_element::<IgnoredAny>()?.is_some() {
            count += 1;
        }
        if count > items.len() {
            self.note_shortened(count);
        }
        Ok(Value::Array(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        self.charge(VALUE_OVERHEAD_BYTES, "")?;
        let mut fields = Map::new();
        let around = self.path.len();
        while let Some(name) = map.next_key::<String>()? {
            self.charge(if fields.is_empty() { OBJECT_OVERHEAD_BYTES } else { VALUE_OVERHEAD_BYTES }, &name)?;
            if around > 0 {
                self.path.push('.');
            }
            self.path.push_str(&name);
            let value = map.next_value_seed(&mut *self)?;
            self.path.truncate(around);
            fields.insert(name, value);
        }
        Ok(Value::Object(fields))
    }
}

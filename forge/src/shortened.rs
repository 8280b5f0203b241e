//! Reads JSON and shortens its lists while it does, so that a large body never becomes a large tree.
//!
//! Must not depend on any forge.

use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

/// Limits the memory of a tree, in bytes. Payloads of real forges reach their limit as JSON first.
const MAX_TREE: usize = 16 << 20;
/// About what a value takes in a tree besides its text, and what an object with entries takes in addition.
const VALUE: usize = 64;
const OBJECT: usize = 640;
/// Limits the number of lists that are reported as shortened, and the characters of each name.
const MAX_NAMED: usize = 10;
const MAX_NAME: usize = 200;

/// Why a text was not read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unread {
    /// It is too large even with its lists shortened.
    TooLarge,
    /// It is not a JSON object.
    Invalid,
}

/// Reads objects with at most a certain number of elements in each list.
pub(crate) struct Reader {
    most_elements: usize,
    most_text: usize,
    /// The bytes of the current object so far: as a tree, and at least as JSON.
    tree: usize,
    text: usize,
    /// Where the current value is, as in `commits[].added`.
    place: String,
    /// The longest of the shortened lists, with their original lengths. The longest comes first.
    shortened: Vec<(String, usize)>,
}

impl Reader {
    /// `most_text` limits the texts of each object together, in bytes.
    pub(crate) fn new(most_elements: usize, most_text: usize) -> Self {
        Self { most_elements, most_text, tree: 0, text: 0, place: String::new(), shortened: Vec::new() }
    }

    pub(crate) fn object(&mut self, json: &[u8]) -> Result<Map<String, Value>, Unread> {
        (self.tree, self.text) = (0, 0);
        self.place.clear();
        let mut json = serde_json::Deserializer::from_slice(json);
        match self.deserialize(&mut json).and_then(|value| json.end().map(|()| value)) {
            Ok(Value::Object(object)) => Ok(object),
            Err(_) if self.is_full() => Err(Unread::TooLarge),
            _ => Err(Unread::Invalid),
        }
    }

    /// The lists that were shortened, as in `commits (4000)`.
    pub(crate) fn shortened(&self) -> Vec<String> {
        self.shortened.iter().map(|(place, count)| format!("{place} ({count})")).collect()
    }

    fn is_full(&self) -> bool {
        self.tree > MAX_TREE || self.text > self.most_text
    }

    fn take<E: Error>(&mut self, tree: usize, text: &str) -> Result<(), E> {
        self.tree += tree + text.len();
        self.text += text.len() + 1;
        if self.is_full() { Err(E::custom("too large")) } else { Ok(()) }
    }

    fn single<E: Error>(&mut self, value: impl Into<Value>) -> Result<Value, E> {
        self.take(VALUE, "").map(|()| value.into())
    }

    fn note_shortened(&mut self, count: usize) {
        let place: String = self.place.chars().take(MAX_NAME).collect();
        if self.shortened.iter().all(|(known, _)| *known != place) {
            let at = self.shortened.partition_point(|(_, longer)| *longer >= count);
            self.shortened.insert(at, (place, count));
            self.shortened.truncate(MAX_NAMED);
        }
    }
}

impl<'de> DeserializeSeed<'de> for &mut Reader {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for &mut Reader {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any JSON")
    }

    fn visit_unit<E: Error>(self) -> Result<Value, E> {
        self.single(Value::Null)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Value, E> {
        self.single(value)
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Value, E> {
        self.single(value)
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Value, E> {
        self.single(value)
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Value, E> {
        self.single(value)
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Value, E> {
        self.take(VALUE, value).map(|()| value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Value, A::Error> {
        self.take(2 * VALUE, "")?;
        let (mut items, around) = (Vec::new(), self.place.len());
        self.place.push_str("[]");
        while items.len() < self.most_elements {
            let Some(item) = seq.next_element_seed(&mut *self)? else { break };
            items.push(item);
        }
        self.place.truncate(around);
        let mut count = items.len();
        while count >= self.most_elements && seq.next_element::<IgnoredAny>()?.is_some() {
            count += 1;
        }
        if count > items.len() {
            self.note_shortened(count);
        }
        Ok(Value::Array(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        self.take(VALUE, "")?;
        let (mut fields, around) = (Map::new(), self.place.len());
        while let Some(name) = map.next_key::<String>()? {
            self.take(if fields.is_empty() { OBJECT } else { VALUE }, &name)?;
            if around > 0 {
                self.place.push('.');
            }
            self.place.push_str(&name);
            let value = map.next_value_seed(&mut *self)?;
            self.place.truncate(around);
            fields.insert(name, value);
        }
        Ok(Value::Object(fields))
    }
}

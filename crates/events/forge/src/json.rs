//! Lenient JSON types for forge payloads. A field that is null or has an unexpected type counts as missing,
//! so an unused field never causes a rejection. Strings and lists are truncated to fixed limits.

use std::borrow::Cow;
use std::fmt;
use std::marker::PhantomData;
use std::ops::Deref;

use serde::Deserialize;
use serde::de::value::MapAccessDeserializer;
use serde::de::{DeserializeOwned, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};

use crate::WebhookError;
use crate::error::malformed;

/// Longer strings are truncated. The limit fits the longest Linux path and any ref name.
const MAX_TEXT_BYTES: usize = 4096;
/// Longer lists are truncated. No forge lists more commits than this in a push.
const MAX_LIST_ITEMS: usize = 4096;

/// Deserializes a webhook body. Fails unless the body is a JSON object.
pub(crate) fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, WebhookError> {
    let object: Object<T> = serde_json::from_slice(body).map_err(malformed)?;
    object.0.ok_or_else(|| malformed("expected a JSON object"))
}

/// Replaces each unpaired surrogate escape with U+FFFD, so that a string that the forge truncated
/// mid-character does not make the whole body invalid.
pub(crate) fn repair_surrogates(json: Cow<'_, [u8]>) -> Cow<'_, [u8]> {
    let mut json = json;
    let mut at = 0;
    while let Some(found) = json.get(at..).and_then(|rest| rest.iter().position(|byte| *byte == b'\\')) {
        let here = at + found;
        at = match (surrogate(&json, here), surrogate(&json, here + 6)) {
            (Some(SurrogateHalf::First), Some(SurrogateHalf::Second)) => here + 12,
            (Some(_), _) => {
                json.to_mut()[here..here + 6].copy_from_slice(b"\\ufffd");
                here + 6
            }
            // Any other escape: skip the backslash and the character after it.
            (None, _) => here + 2,
        };
    }
    json
}

enum SurrogateHalf {
    First,
    Second,
}

/// Returns which half of a surrogate pair is escaped at offset `at`, or None if there is no such escape.
fn surrogate(json: &[u8], at: usize) -> Option<SurrogateHalf> {
    let digits = json.get(at..at + 6)?.strip_prefix(b"\\u")?;
    match u16::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()? {
        0xd800..=0xdbff => Some(SurrogateHalf::First),
        0xdc00..=0xdfff => Some(SurrogateHalf::Second),
        _ => None,
    }
}

/// A JSON string, truncated to 4096 bytes. Empty if the field is missing.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(crate) struct Text(String);

/// An unsigned integer. None if the field is missing or holds anything else.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Number(pub Option<u64>);

#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Flag(pub Option<bool>);

#[derive(Debug, Clone)]
pub(crate) struct Object<T>(pub Option<T>);

/// A JSON array. `is_truncated` is set if elements beyond `MAX_LIST_ITEMS` were dropped.
#[derive(Debug, Clone)]
pub(crate) struct List<T> {
    pub items: Vec<T>,
    pub is_truncated: bool,
}

/// A list of non-empty paths. They are concatenated in one string to save memory, because a push may list
/// thousands of commits with thousands of paths each.
#[derive(Debug, Default, Clone)]
pub(crate) struct Paths {
    text: String,
    ends: Vec<u32>,
    pub is_truncated: bool,
}

impl Paths {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &str> {
        let starts = [0].into_iter().chain(self.ends.iter().copied());
        starts.zip(&self.ends).map(|(start, end)| &self.text[start as usize..*end as usize])
    }
}

impl Text {
    /// Returns `other` when this text is empty.
    pub(crate) fn or(self, other: Text) -> Text {
        if self.0.is_empty() { other } else { self }
    }

    pub(crate) fn into_string(self) -> String {
        self.0
    }
}

impl Deref for Text {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl From<&str> for Text {
    fn from(text: &str) -> Self {
        Self(text[..text.floor_char_boundary(MAX_TEXT_BYTES)].to_owned())
    }
}

impl<T> Default for Object<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T: Default> Object<T> {
    /// Returns the object, or its default value if the field was missing.
    pub(crate) fn or_empty(self) -> T {
        self.0.unwrap_or_default()
    }
}

impl<T> Default for List<T> {
    fn default() -> Self {
        Self { items: Vec::new(), is_truncated: false }
    }
}

/// A JSON value of any type. Only the field for the value's type is set.
struct AnyValue<T, I> {
    text: Text,
    number: Number,
    flag: Flag,
    object: Object<T>,
    list: List<I>,
}

impl<T, I> Default for AnyValue<T, I> {
    fn default() -> Self {
        Self {
            text: Text::default(),
            number: Number::default(),
            flag: Flag::default(),
            object: Object::default(),
            list: List::default(),
        }
    }
}

struct AnyVisitor<T, I>(PhantomData<(T, I)>);

impl<'de, T: Deserialize<'de>, I: Deserialize<'de>> Visitor<'de> for AnyVisitor<T, I> {
    type Value = AnyValue<T, I>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any JSON")
    }

    fn visit_unit<E>(self) -> Result<Self::Value, E> {
        Ok(AnyValue::default())
    }

    fn visit_bool<E>(self, value: bool) -> Result<Self::Value, E> {
        Ok(AnyValue { flag: Flag(Some(value)), ..AnyValue::default() })
    }

    fn visit_u64<E>(self, value: u64) -> Result<Self::Value, E> {
        Ok(AnyValue { number: Number(Some(value)), ..AnyValue::default() })
    }

    fn visit_i64<E>(self, _: i64) -> Result<Self::Value, E> {
        Ok(AnyValue::default())
    }

    fn visit_f64<E>(self, _: f64) -> Result<Self::Value, E> {
        Ok(AnyValue::default())
    }

    fn visit_str<E>(self, value: &str) -> Result<Self::Value, E> {
        Ok(AnyValue { text: Text::from(value), ..AnyValue::default() })
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Self::Value, A::Error> {
        let mut list = List::default();
        while list.items.len() < MAX_LIST_ITEMS {
            match seq.next_element()? {
                Some(item) => list.items.push(item),
                None => return Ok(AnyValue { list, ..AnyValue::default() }),
            }
        }
        while seq.next_element::<IgnoredAny>()?.is_some() {
            list.is_truncated = true;
        }
        Ok(AnyValue { list, ..AnyValue::default() })
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
        let object = Object(Some(T::deserialize(MapAccessDeserializer::new(map))?));
        Ok(AnyValue { object, ..AnyValue::default() })
    }
}

fn deserialize_any_value<'de, D, T, I>(deserializer: D) -> Result<AnyValue<T, I>, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de>,
    I: Deserialize<'de>,
{
    deserializer.deserialize_any(AnyVisitor(PhantomData))
}

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(deserialize_any_value::<D, IgnoredAny, IgnoredAny>(deserializer)?.text)
    }
}

impl<'de> Deserialize<'de> for Number {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(deserialize_any_value::<D, IgnoredAny, IgnoredAny>(deserializer)?.number)
    }
}

impl<'de> Deserialize<'de> for Flag {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(deserialize_any_value::<D, IgnoredAny, IgnoredAny>(deserializer)?.flag)
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Object<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(deserialize_any_value::<D, T, IgnoredAny>(deserializer)?.object)
    }
}

impl<'de, I: Deserialize<'de>> Deserialize<'de> for List<I> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(deserialize_any_value::<D, IgnoredAny, I>(deserializer)?.list)
    }
}

impl<'de> Deserialize<'de> for Paths {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let list = List::<Text>::deserialize(deserializer)?;
        let mut paths = Self { is_truncated: list.is_truncated, ..Self::default() };
        for path in list.items.iter().filter(|path| !path.is_empty()) {
            paths.text.push_str(path);
            // The cast cannot overflow: a list has at most 4096 strings of 4096 bytes.
            paths.ends.push(paths.text.len() as u32);
        }
        paths.text.shrink_to_fit();
        paths.ends.shrink_to_fit();
        Ok(paths)
    }
}

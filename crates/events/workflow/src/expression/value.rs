//! The values of expressions, and how they are compared and converted.
//!
//! Rules: GitHub, "Operators" and "Object filters"; actions/languageservices `expressions/src/result.ts` and
//! `data/`. Strings are compared by UTF-16 units, ignoring case, as on GitHub.

use std::cmp::Ordering;
use std::collections::HashMap;
use std::sync::Arc;

use super::number;
use crate::budget::ENTRY_OVERHEAD_BYTES;

/// The result of an expression. Arrays and objects are reference-counted and compared by identity.
#[derive(Debug, Clone)]
pub enum Value {
    /// Looking up a missing property also yields null.
    Null,
    Boolean(bool),
    Number(f64),
    String(Arc<str>),
    Array(Arc<Array>),
    Object(Arc<Object>),
}

#[derive(Debug, Clone, Default)]
pub struct Array {
    pub items: Vec<Value>,
    /// True if the array is the result of the `*` filter. Indexing such an array indexes each of its items.
    pub filtered: bool,
}

/// A map that keeps insertion order and looks up names case-insensitively.
#[derive(Debug, Clone, Default)]
pub struct Object {
    entries: Vec<(Arc<str>, Value)>,
    index_by_name: HashMap<Box<str>, usize>,
    /// Lets `get` reject overlong names without case-folding them.
    longest_name_bytes: usize,
    /// Case-folded names whose values expressions must not read, each with the error message to give.
    withheld: Vec<(String, Arc<str>)>,
}

impl Value {
    #[must_use]
    pub fn text(text: impl AsRef<str>) -> Self {
        Self::String(Arc::from(text.as_ref()))
    }

    #[must_use]
    pub fn array(items: Vec<Self>) -> Self {
        Self::Array(Arc::new(Array { items, filtered: false }))
    }

    /// Builds an object. If two names are equal ignoring case, the first entry is kept.
    #[must_use]
    pub fn object<K: AsRef<str>>(entries: impl IntoIterator<Item = (K, Self)>) -> Self {
        let mut object = Object::default();
        for (name, value) in entries {
            object.insert(name.as_ref(), value);
        }
        Self::Object(Arc::new(object))
    }

    pub(crate) fn filtered(items: Vec<Self>) -> Self {
        Self::Array(Arc::new(Array { items, filtered: true }))
    }

    /// Estimates the size of a deep copy, in bytes. Shared parts count once per reference, as they would if
    /// the value were serialized.
    #[must_use]
    pub fn size(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::Null | Self::Boolean(_) | Self::Number(_) => 0,
                Self::String(text) => text.len(),
                Self::Array(array) => array.items.iter().map(Self::size).sum(),
                Self::Object(object) => object.size(),
            }
    }

    /// False, null, zero, NaN and the empty string are falsy. Everything else is truthy.
    #[must_use]
    pub fn is_truthy(&self) -> bool {
        match self {
            Self::Null => false,
            Self::Boolean(value) => *value,
            Self::Number(value) => *value != 0.0 && !value.is_nan(),
            Self::String(value) => !value.is_empty(),
            Self::Array(_) | Self::Object(_) => true,
        }
    }

    /// True for everything except arrays and objects.
    #[must_use]
    pub fn is_primitive(&self) -> bool {
        !matches!(self, Self::Array(_) | Self::Object(_))
    }

    /// Converts the value to a number. Arrays, objects and non-numeric strings become NaN.
    #[must_use]
    pub fn as_number(&self) -> f64 {
        match self {
            Self::Null => 0.0,
            Self::Boolean(value) => f64::from(u8::from(*value)),
            Self::Number(value) => *value,
            Self::String(value) => number::parse(value),
            Self::Array(_) | Self::Object(_) => f64::NAN,
        }
    }

    /// Converts the value to a string. As on GitHub, an array becomes `Array` and an object becomes `Object`.
    #[must_use]
    pub fn as_text(&self) -> Arc<str> {
        match self {
            Self::Null => Arc::from(""),
            Self::Boolean(value) => Arc::from(if *value { "true" } else { "false" }),
            Self::Number(value) => Arc::from(number::to_rounded_text(*value)),
            Self::String(value) => Arc::clone(value),
            Self::Array(_) => Arc::from("Array"),
            Self::Object(_) => Arc::from("Object"),
        }
    }

    /// Implements the `==` operator, which coerces types and ignores case.
    #[must_use]
    pub fn equals(&self, other: &Self) -> bool {
        match coerce(self, other) {
            (Self::Null, Self::Null) => true,
            (Self::Boolean(a), Self::Boolean(b)) => a == b,
            (Self::Number(a), Self::Number(b)) => a == b,
            (Self::String(a), Self::String(b)) => a.chars().map(fold).eq(b.chars().map(fold)),
            (Self::Array(a), Self::Array(b)) => Arc::ptr_eq(&a, &b),
            (Self::Object(a), Self::Object(b)) => Arc::ptr_eq(&a, &b),
            _ => false,
        }
    }

    /// Compares two values for `<` and `>`. Returns None for unordered values such as NaN, arrays and
    /// objects.
    #[must_use]
    pub fn order(&self, other: &Self) -> Option<Ordering> {
        match coerce(self, other) {
            (Self::Boolean(a), Self::Boolean(b)) => Some(a.cmp(&b)),
            (Self::Number(a), Self::Number(b)) => a.partial_cmp(&b),
            (Self::String(a), Self::String(b)) => {
                Some(fold_case(&a).encode_utf16().cmp(fold_case(&b).encode_utf16()))
            }
            _ => None,
        }
    }
}

/// Prepares two values for comparison. Scalars of different types both become numbers. Null and booleans also
/// become numbers when the other value is an array or an object.
fn coerce(left: &Value, right: &Value) -> (Value, Value) {
    use Value::{Array, Boolean, Null, Number, Object, String};
    match (left, right) {
        (Null, Null)
        | (Boolean(_), Boolean(_))
        | (Number(_), Number(_))
        | (String(_), String(_))
        | (Array(_) | Object(_), Array(_) | Object(_) | Number(_) | String(_))
        | (Number(_) | String(_), Array(_) | Object(_)) => (left.clone(), right.clone()),
        (Array(_) | Object(_), Null | Boolean(_)) => (left.clone(), Number(right.as_number())),
        (Null | Boolean(_), Array(_) | Object(_)) => (Number(left.as_number()), right.clone()),
        _ => (Number(left.as_number()), Number(right.as_number())),
    }
}

/// Converts to upper case one character at a time, so that the number of characters stays the same. The
/// dotless `ı` is not changed.
#[must_use]
pub fn fold_case(text: &str) -> String {
    text.chars().map(fold).collect()
}

fn fold(c: char) -> char {
    let mut upper = c.to_uppercase();
    match (upper.next(), upper.next()) {
        (Some(one), None) if c != 'ı' => one,
        _ => c,
    }
}

impl Object {
    /// Returns a copy with these entries added. They replace existing entries of the same name.
    #[must_use]
    pub fn with<K: AsRef<str>>(&self, new: impl IntoIterator<Item = (K, Value)>) -> Self {
        let mut all = Self::default();
        new.into_iter().for_each(|(name, value)| all.insert(name.as_ref(), value));
        self.iter().for_each(|(name, value)| all.insert(name, value.clone()));
        let withheld =
            self.withheld.iter().filter(|(name, _)| !all.index_by_name.contains_key(name.as_str()));
        all.withheld = withheld.cloned().collect();
        all
    }

    /// Returns a copy without the named entries.
    #[must_use]
    pub fn without(&self, names: &[&str]) -> Self {
        let mut rest = Self::default();
        let is_kept = |name: &str| names.iter().all(|other| !other.eq_ignore_ascii_case(name));
        self.iter()
            .filter(|(name, _)| is_kept(name))
            .for_each(|(name, value)| rest.insert(name, value.clone()));
        rest.withheld = self.withheld.iter().filter(|(name, _)| is_kept(name)).cloned().collect();
        rest
    }

    /// Adds an entry. Does nothing if the name already exists, ignoring case.
    pub fn insert(&mut self, name: &str, value: Value) {
        let at = self.entries.len();
        let place = self.index_by_name.entry(fold_case(name).into_boxed_str()).or_insert(at);
        if *place == at {
            self.entries.push((Arc::from(name), value));
            self.longest_name_bytes = self.longest_name_bytes.max(name.len());
        }
    }

    /// Looks up a value by name, ignoring case.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Value> {
        // Reject overlong names early, because an index after `*` is looked up once per item. Case folding
        // keeps the number of characters, and a character has at most four bytes.
        if name.len() > 4 * self.longest_name_bytes {
            return None;
        }
        self.index_by_name.get(fold_case(name).as_str()).map(|at| &self.entries[*at].1)
    }

    /// Marks a name as unreadable. An expression that uses the name or the whole object fails with `why`.
    pub fn withhold(&mut self, name: &str, why: &str) {
        self.withheld.push((fold_case(name), Arc::from(why)));
    }

    /// Returns why the value of `name` is withheld. If `name` is None, returns the reason for any withheld
    /// value.
    pub(crate) fn why_withheld(&self, name: Option<&str>) -> Option<&str> {
        let name = name.map(fold_case);
        let found = self.withheld.iter().find(|(known, _)| name.as_ref().is_none_or(|name| name == known));
        found.map(|(_, why)| &**why)
    }

    /// Estimates the size of a deep copy, like [`Value::size`].
    pub(crate) fn size(&self) -> usize {
        // Each name is stored as written and in folded case.
        ENTRY_OVERHEAD_BYTES
            + self
                .iter()
                .map(|(name, value)| ENTRY_OVERHEAD_BYTES + 2 * name.len() + value.size())
                .sum::<usize>()
    }

    /// Iterates over the entries in insertion order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Value)> {
        self.entries.iter().map(|(name, value)| (name.as_ref(), value))
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_array_is_equal_only_to_itself() {
        let array = Value::array(vec![]);
        assert!(array.equals(&array.clone()));
        assert!(!array.equals(&Value::array(vec![])));
        assert!(!array.equals(&Value::Null) && !array.equals(&Value::text("Array")));
    }

    #[test]
    fn texts_are_compared_without_case_and_in_utf_16() {
        assert!(Value::text("straße").equals(&Value::text("STRAßE")));
        assert!(!Value::text("ı").equals(&Value::text("I")));
        // By code point, the emoji would come last. Its first UTF-16 unit is less than U+FF5A.
        assert_eq!(Value::text("😀").order(&Value::text("\u{ff5a}")), Some(Ordering::Less));
    }

    #[test]
    fn name_is_found_in_a_case_that_takes_more_bytes() {
        let mut object = Object::default();
        object.insert("s", Value::Null);
        assert!(object.get("ſ").is_some() && object.get("sssss").is_none());
    }

    #[test]
    fn the_first_of_names_that_differ_in_case_is_kept() {
        let object = Value::object([("Ab", Value::Number(1.0)), ("aB", Value::Number(2.0))]);
        let Value::Object(object) = object else { panic!("{object:?}") };
        assert_eq!(object.len(), 1);
        assert!(object.get("AB").is_some_and(|v| v.equals(&Value::Number(1.0))));
    }
}

//! The values of expressions, and how they are compared and converted.
//!
//! Rules: GitHub, "Operators" and "Object filters"; actions/languageservices `expressions/src/result.ts` and
//! `data/`. Strings are compared by UTF-16 units and without case, as GitHub's service does (ordinal).

use std::cmp::Ordering;
use std::collections::HashMap;
use std::sync::Arc;

use super::number;
use crate::budget::ENTRY_OVERHEAD_BYTES;

/// A value. Arrays and objects are shared, and each equals only itself.
#[derive(Debug, Clone)]
pub enum Value {
    /// Also the value of everything that a context does not have.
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
    /// True for the result of `*`: an index then applies to each item.
    pub filtered: bool,
}

/// Names and values in order. Names are found without case.
#[derive(Debug, Clone, Default)]
pub struct Object {
    entries: Vec<(Arc<str>, Value)>,
    index_by_name: HashMap<Box<str>, usize>,
    /// Bytes of the longest name.
    longest_name_bytes: usize,
    /// Names in folded case whose values are withheld, with the reason.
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

    /// Of names that differ only in case, the first is kept.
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

    /// Approximate size of a deep copy in bytes. Shared parts count each time, as they do when the value is
    /// written out.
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

    /// NaN for arrays and objects.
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

    /// `Array` for an array and `Object` for an object.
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

    /// The result of `==`.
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

    /// The order for `<` and `>`. None if the values cannot be ordered, such as NaN, arrays and objects.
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

/// Converts both to numbers if their types differ and one is null or a boolean, or if one is a number and the
/// other a string.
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
    /// A copy in which these names have these values.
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

    /// A copy without these names.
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

    /// Adds a name. If it exists already, in any case, it keeps its first value.
    pub fn insert(&mut self, name: &str, value: Value) {
        let at = self.entries.len();
        let place = self.index_by_name.entry(fold_case(name).into_boxed_str()).or_insert(at);
        if *place == at {
            self.entries.push((Arc::from(name), value));
            self.longest_name_bytes = self.longest_name_bytes.max(name.len());
        }
    }

    /// Finds a value by its name, without case.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Value> {
        // An index after `*` is looked up in every item, so a long one must not be read each time. Folding keeps
        // the number of characters, and each has at most four bytes.
        if name.len() > 4 * self.longest_name_bytes {
            return None;
        }
        self.index_by_name.get(fold_case(name).as_str()).map(|at| &self.entries[*at].1)
    }

    /// Withholds the value of a name. An expression that uses it, or the whole context, fails with `why`.
    pub fn withhold(&mut self, name: &str, why: &str) {
        self.withheld.push((fold_case(name), Arc::from(why)));
    }

    /// Why the value of `name` is withheld, or without a name, why any value is.
    pub(crate) fn why_withheld(&self, name: Option<&str>) -> Option<&str> {
        let name = name.map(fold_case);
        let found = self.withheld.iter().find(|(known, _)| name.as_ref().is_none_or(|name| name == known));
        found.map(|(_, why)| &**why)
    }

    /// See [`Value::size`].
    pub(crate) fn size(&self) -> usize {
        // Each name is stored as written and in folded case.
        ENTRY_OVERHEAD_BYTES
            + self
                .iter()
                .map(|(name, value)| ENTRY_OVERHEAD_BYTES + 2 * name.len() + value.size())
                .sum::<usize>()
    }

    /// In order.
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

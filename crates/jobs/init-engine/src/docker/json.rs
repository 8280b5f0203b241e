//! Reads and changes the JSON objects of Docker's API.
//!
//! The daemon ignores the case of names, and reads several that match in their order, which a map would lose. Clients
//! send each name once, so the last one counts here. Values stay text, so whatever is not replaced passes unchanged.

use std::fmt;

use serde_core::de::{DeserializeOwned, MapAccess, Visitor};
use serde_core::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::{RawValue, to_raw_value};

/// The members of an object, in their order.
#[derive(Debug, Default)]
pub struct Object(Vec<(String, Box<RawValue>)>);

impl Object {
    pub fn parse(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }

    /// Returns None if the member is no `T`. A missing member counts as `null`, so an `Option` accepts it.
    pub fn get<T: DeserializeOwned>(&self, name: &str) -> Option<T> {
        let member = self.0.iter().rfind(|(own, _)| own.eq_ignore_ascii_case(name));
        serde_json::from_str(member.map_or("null", |(_, value)| value.get())).ok()
    }

    /// Replaces all members that the daemon would take for this one.
    pub fn set(&mut self, name: &str, value: impl Serialize) -> serde_json::Result<()> {
        let value = to_raw_value(&value)?;
        self.0.retain(|(own, _)| !own.eq_ignore_ascii_case(name));
        self.0.push((name.to_owned(), value));
        Ok(())
    }
}

impl Serialize for Object {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, value)| (name, value)))
    }
}

impl<'de> Deserialize<'de> for Object {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self::default())
    }
}

impl<'de> Visitor<'de> for Object {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut members: A) -> Result<Self, A::Error> {
        while let Some(member) = members.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_members_pass_unchanged() -> serde_json::Result<()> {
        let text = r#" { "z:,": ["é\"],\\", {"b": 1e400}] , "B" : null, "a": {"x":1}, "a": {}, "b": 1 } "#;
        let mut object = Object::parse(text).unwrap();
        object.set("b", "\"\n")?;
        let expected = r#"{"z:,":["é\"],\\", {"b": 1e400}],"a":{"x":1},"a":{},"b":"\"\n"}"#;
        assert_eq!(serde_json::to_string(&object)?, expected);
        Ok(())
    }

    #[test]
    fn last_member_with_a_name_in_any_case_counts() {
        let object = Object::parse(r#"{"name":"a","Name":"b","N\u0041ME":"\u0063","none":null}"#).unwrap();
        assert_eq!(object.get::<String>("Name").as_deref(), Some("c"));
        assert_eq!(object.get::<Option<u64>>("Name"), None);
        for name in ["none", "missing"] {
            assert_eq!(object.get::<String>(name), None);
            assert_eq!(object.get::<Option<String>>(name), Some(None));
        }
    }

    #[test]
    fn broken_object_is_not_taken_apart() {
        for text in ["", "[]", "{a:1}", r#"{"a"}"#, r#"{"a":1,}"#, r#"{"a":"}"#, r#"{"a":]}"#, r#"{"a":[}"#] {
            assert!(Object::parse(text).is_none(), "{text}");
        }
    }
}

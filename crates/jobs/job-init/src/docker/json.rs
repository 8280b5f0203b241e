//! Takes JSON apart one level at a time. Values stay text, so whatever is not replaced passes unchanged.

use std::fmt;

/// The members of an object, with their values as JSON.
#[derive(Debug, Default)]
pub struct Object(Vec<(String, String)>);

impl Object {
    pub fn parse(text: &str) -> Option<Self> {
        let mut members = Vec::new();
        for member in split(text.trim().strip_prefix('{')?.strip_suffix('}')?, b',')? {
            let [name, value] = split(member, b':')?[..] else { return None };
            members.push((unquote(name)?.to_owned(), value.to_owned()));
        }
        Some(Self(members))
    }

    /// Ignores the case of the name and takes `null` for a missing member, as Docker does.
    pub fn get(&self, name: &str) -> Option<&str> {
        let (_, value) = self.0.iter().rfind(|(own, _)| own.eq_ignore_ascii_case(name))?;
        Some(value.as_str()).filter(|value| *value != "null")
    }

    /// Returns a string with its escapes still in it.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.get(name).and_then(unquote)
    }

    pub fn set(&mut self, name: &str, json: impl ToString) {
        self.0.retain(|(own, _)| !own.eq_ignore_ascii_case(name));
        self.0.push((name.to_owned(), json.to_string()));
    }
}

impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let members = Vec::from_iter(self.0.iter().map(|(name, value)| format!("\"{name}\":{value}")));
        write!(f, "{{{}}}", members.join(","))
    }
}

pub fn items(array: &str) -> Option<Vec<&str>> {
    split(array.trim().strip_prefix('[')?.strip_suffix(']')?, b',')
}

pub fn array(items: impl IntoIterator<Item = impl ToString>) -> String {
    format!("[{}]", Vec::from_iter(items.into_iter().map(|item| item.to_string())).join(","))
}

/// Control characters become spaces.
pub fn quote(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"").replace(char::is_control, " "))
}

fn unquote(json: &str) -> Option<&str> {
    json.strip_prefix('"')?.strip_suffix('"')
}

/// Splits at the separators outside of strings and brackets. None if one of those stays open.
fn split(text: &str, separator: u8) -> Option<Vec<&str>> {
    if text.trim().is_empty() {
        return Some(Vec::new());
    }
    let mut parts = Vec::new();
    let mut start = 0;
    let mut depth = 0_usize;
    let mut is_in_string = false;
    let mut bytes = text.bytes().enumerate();
    while let Some((index, byte)) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_in_string = !is_in_string,
            _ if is_in_string => {}
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth = depth.checked_sub(1)?,
            _ if byte == separator && depth == 0 => {
                parts.push(text[start..index].trim());
                start = index + 1;
            }
            _ => {}
        }
    }
    parts.push(text[start..].trim());
    (depth == 0 && !is_in_string).then_some(parts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_members_pass_unchanged() {
        let mut object = Object::parse(r#" { "a:,": ["é\"],\\", {"b": 1e400}] , "B" : null } "#).unwrap();
        assert_eq!(object.get("b"), None);
        assert_eq!(object.get("A:,").and_then(items).unwrap(), [r#""é\"],\\""#, r#"{"b": 1e400}"#]);
        object.set("b", quote("\"\n"));
        assert_eq!(object.to_string(), r#"{"a:,":["é\"],\\", {"b": 1e400}],"b":"\" "}"#);
    }

    #[test]
    fn broken_object_is_not_taken_apart() {
        for text in ["", "[]", "{a:1}", r#"{"a"}"#, r#"{"a":1,}"#, r#"{"a":"}"#, r#"{"a":]}"#, r#"{"a":[}"#] {
            assert!(Object::parse(text).is_none(), "{text}");
        }
    }
}

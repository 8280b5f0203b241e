//! Reads and writes JSON for `fromJSON` and `toJSON`: names keep their order, numbers are exact, and the
//! depth is limited.
//!
//! `serde_json` cannot replace this. It refuses unpaired surrogates and numbers beyond the range of `f64`, which
//! GitHub accepts, and it prints numbers differently from JavaScript (`1.0` for `1`).

use std::collections::HashMap;

use super::number;
use super::value::{Array, Object, Value};

const MAX_DEPTH: usize = 100;

/// Why a text is not JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum JsonError {
    #[error("unexpected {found:?} at byte {at}")]
    UnexpectedCharacter { found: char, at: usize },
    #[error("unexpected end")]
    UnexpectedEnd,
    #[error("nested deeper than {MAX_DEPTH} levels")]
    TooDeep,
}

/// Parses a text that contains exactly one JSON value.
pub(crate) fn parse(text: &str) -> Result<Value, JsonError> {
    let mut reader = Reader { text, at: 0 };
    let value = reader.value(0)?;
    reader.skip_whitespace();
    if reader.at < text.len() { Err(reader.unexpected()) } else { Ok(value) }
}

struct Reader<'a> {
    text: &'a str,
    at: usize,
}

impl Reader<'_> {
    fn rest(&self) -> &str {
        &self.text[self.at..]
    }

    fn skip_whitespace(&mut self) {
        self.at += self.rest().bytes().take_while(|b| matches!(b, b' ' | b'\t' | b'\n' | b'\r')).count();
    }

    fn unexpected(&self) -> JsonError {
        match self.rest().chars().next() {
            Some(found) => JsonError::UnexpectedCharacter { found, at: self.at },
            None => JsonError::UnexpectedEnd,
        }
    }

    fn take(&mut self, wanted: &str) -> bool {
        self.skip_whitespace();
        let found = self.rest().starts_with(wanted);
        self.at += if found { wanted.len() } else { 0 };
        found
    }

    fn value(&mut self, depth: usize) -> Result<Value, JsonError> {
        if depth > MAX_DEPTH {
            return Err(JsonError::TooDeep);
        }
        self.skip_whitespace();
        match self.rest().bytes().next() {
            Some(b'{') => self.object(depth),
            Some(b'[') => self.array(depth),
            Some(b'"') => Ok(Value::text(self.string()?)),
            Some(b'-' | b'0'..=b'9') => self.number(),
            _ if self.take("true") => Ok(Value::Boolean(true)),
            _ if self.take("false") => Ok(Value::Boolean(false)),
            _ if self.take("null") => Ok(Value::Null),
            _ => Err(self.unexpected()),
        }
    }

    fn array(&mut self, depth: usize) -> Result<Value, JsonError> {
        self.at += 1;
        let mut items = Vec::new();
        if self.take("]") {
            return Ok(Value::array(items));
        }
        loop {
            items.push(self.value(depth + 1)?);
            if self.take("]") {
                return Ok(Value::array(items));
            }
            if !self.take(",") {
                return Err(self.unexpected());
            }
        }
    }

    /// Parses an object. If a key appears twice, the last value wins, as in other JSON parsers.
    fn object(&mut self, depth: usize) -> Result<Value, JsonError> {
        self.at += 1;
        let mut entries: Vec<(String, Value)> = Vec::new();
        let mut places: HashMap<String, usize> = HashMap::new();
        if self.take("}") {
            return Ok(Value::object(entries));
        }
        loop {
            self.skip_whitespace();
            if !self.rest().starts_with('"') {
                return Err(self.unexpected());
            }
            let name = self.string()?;
            if !self.take(":") {
                return Err(self.unexpected());
            }
            let value = self.value(depth + 1)?;
            match places.get(&name) {
                Some(at) => entries[*at].1 = value,
                None => {
                    places.insert(name.clone(), entries.len());
                    entries.push((name, value));
                }
            }
            if self.take("}") {
                return Ok(Value::object(entries));
            }
            if !self.take(",") {
                return Err(self.unexpected());
            }
        }
    }

    fn number(&mut self) -> Result<Value, JsonError> {
        let end = self.rest().find(|c: char| !matches!(c, '0'..='9' | '+' | '-' | '.' | 'e' | 'E'));
        let word = &self.rest()[..end.unwrap_or(self.rest().len())];
        let digits = word.strip_prefix('-').unwrap_or(word);
        let (mantissa, _) = digits.split_at(digits.find(['e', 'E']).unwrap_or(digits.len()));
        let (whole, decimals) = mantissa.split_once('.').map_or((mantissa, None), |(a, b)| (a, Some(b)));
        let leading_zero = whole.len() > 1 && whole.starts_with('0');
        let value = number::parse(word);
        if value.is_nan() || whole.is_empty() || leading_zero || decimals == Some("") {
            return Err(self.unexpected());
        }
        self.at += word.len();
        Ok(Value::Number(value))
    }

    fn string(&mut self) -> Result<String, JsonError> {
        self.at += 1;
        let mut read = String::new();
        loop {
            let plain =
                self.rest().find(|c: char| c == '"' || c == '\\' || c < ' ').unwrap_or(self.rest().len());
            read.push_str(&self.rest()[..plain]);
            self.at += plain;
            match self.rest().bytes().next() {
                Some(b'"') => {
                    self.at += 1;
                    return Ok(read);
                }
                Some(b'\\') => {
                    let c = self.escape()?;
                    read.push(c);
                }
                _ => return Err(self.unexpected()),
            }
        }
    }

    fn escape(&mut self) -> Result<char, JsonError> {
        let Some(letter) = self.rest().as_bytes().get(1).copied() else {
            return Err(JsonError::UnexpectedEnd);
        };
        let plain = match letter {
            b'"' => '"',
            b'\\' => '\\',
            b'/' => '/',
            b'b' => '\u{8}',
            b'f' => '\u{c}',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'u' => return self.unicode(),
            _ => return Err(self.unexpected()),
        };
        self.at += 2;
        Ok(plain)
    }

    /// Reads `\uXXXX`, or two of them for a surrogate pair. An unpaired surrogate becomes the replacement
    /// character.
    fn unicode(&mut self) -> Result<char, JsonError> {
        let first = self.code_unit()?;
        if !(0xD800..0xDC00).contains(&first) || !self.rest().starts_with("\\u") {
            return Ok(char::from_u32(first).unwrap_or(char::REPLACEMENT_CHARACTER));
        }
        let before = self.at;
        let second = self.code_unit()?;
        if (0xDC00..0xE000).contains(&second) {
            let both = 0x10000 + ((first - 0xD800) << 10) + (second - 0xDC00);
            return Ok(char::from_u32(both).unwrap_or(char::REPLACEMENT_CHARACTER));
        }
        self.at = before;
        Ok(char::REPLACEMENT_CHARACTER)
    }

    fn code_unit(&mut self) -> Result<u32, JsonError> {
        let digits = self.rest().get(2..6).filter(|d| d.bytes().all(|b| b.is_ascii_hexdigit()));
        let Some(unit) = digits.and_then(|digits| u32::from_str_radix(digits, 16).ok()) else {
            return Err(self.unexpected());
        };
        self.at += 6;
        Ok(unit)
    }
}

/// Writes a value as `JSON.stringify` does with an indentation of two spaces. None if the text exceeds `max`
/// bytes.
pub(crate) fn print(value: &Value, max: usize) -> Option<String> {
    let mut writer = Writer { out: String::new(), max };
    writer.value(value, 0)?;
    Some(writer.out)
}

struct Writer {
    out: String,
    max: usize,
}

impl Writer {
    fn put(&mut self, text: &str) -> Option<()> {
        self.out.push_str(text);
        (self.out.len() <= self.max).then_some(())
    }

    fn line(&mut self, depth: usize) -> Option<()> {
        self.put("\n")?;
        (0..depth).try_for_each(|_| self.put("  "))
    }

    fn value(&mut self, value: &Value, depth: usize) -> Option<()> {
        match value {
            Value::Null => self.put("null"),
            Value::Boolean(value) => self.put(if *value { "true" } else { "false" }),
            Value::Number(value) if !value.is_finite() => self.put("null"),
            Value::Number(value) => self.put(&number::to_shortest_text(*value)),
            Value::String(text) => self.string(text),
            Value::Array(array) => self.array(array, depth),
            Value::Object(object) => self.object(object, depth),
        }
    }

    fn array(&mut self, array: &Array, depth: usize) -> Option<()> {
        if array.items.is_empty() {
            return self.put("[]");
        }
        for (i, item) in array.items.iter().enumerate() {
            self.put(if i == 0 { "[" } else { "," })?;
            self.line(depth + 1)?;
            self.value(item, depth + 1)?;
        }
        self.line(depth)?;
        self.put("]")
    }

    fn object(&mut self, object: &Object, depth: usize) -> Option<()> {
        if object.is_empty() {
            return self.put("{}");
        }
        for (i, (name, value)) in object.iter().enumerate() {
            self.put(if i == 0 { "{" } else { "," })?;
            self.line(depth + 1)?;
            self.string(name)?;
            self.put(": ")?;
            self.value(value, depth + 1)?;
        }
        self.line(depth)?;
        self.put("}")
    }

    fn string(&mut self, text: &str) -> Option<()> {
        self.out.push('"');
        for c in text.chars() {
            match c {
                '"' => self.out.push_str("\\\""),
                '\\' => self.out.push_str("\\\\"),
                '\u{8}' => self.out.push_str("\\b"),
                '\u{c}' => self.out.push_str("\\f"),
                '\n' => self.out.push_str("\\n"),
                '\r' => self.out.push_str("\\r"),
                '\t' => self.out.push_str("\\t"),
                c if c < ' ' => self.out.push_str(&format!("\\u{:04x}", u32::from(c))),
                c => self.out.push(c),
            }
        }
        self.put("\"")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn again(text: &str) -> Option<String> {
        print(&parse(text).ok()?, 10_000)
    }

    #[test]
    fn parsed_json_is_printed_again() {
        for (text, wanted) in [
            (" {} ", "{}"),
            ("[ ]", "[]"),
            ("[1,-0.5,1e3,-0]", "[\n  1,\n  -0.5,\n  1000,\n  0\n]"),
            (r#"{"b":null,"a":{"x":true}}"#, "{\n  \"b\": null,\n  \"a\": {\n    \"x\": true\n  }\n}"),
            (r#""\u00e9\ud83d\ude00\n\u0001\/""#, "\"é😀\\n\\u0001/\""),
            (r#"{"a":1,"b":2,"a":3}"#, "{\n  \"a\": 3,\n  \"b\": 2\n}"),
            (r#""\ud800x""#, "\"\u{fffd}x\""),
        ] {
            assert_eq!(again(text).as_deref(), Some(wanted), "{text}");
        }
    }

    #[test]
    fn invalid_json_is_refused() {
        for text in [
            "",
            "{",
            "[1,]",
            "{a:1}",
            "{\"a\"}",
            "01",
            "1.",
            ".5",
            "+1",
            "'a'",
            "\"\n\"",
            "\"\\x\"",
            "nul",
            "1 2",
            "\"\\u12g4\"",
            "NaN",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
        let deep = |levels: usize| format!("{}{}", "[".repeat(levels), "]".repeat(levels));
        assert!(parse(&deep(100)).is_ok() && parse(&deep(200)).is_err() && parse(&deep(1_000_000)).is_err());
    }

    #[test]
    fn writing_stops_at_the_limit() {
        assert!(print(&Value::text("x".repeat(100)), 50).is_none());
    }
}

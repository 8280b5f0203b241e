//! Reads a file of settings in TOML or JSON, however an editor has saved it. Errors name the line.

use std::io::{self, Read};
use std::path::Path;

use common::text::shorten;
use serde::de::DeserializeOwned;
use toml::de::DeTable;

use super::Failure;

/// Stops an endless input. It is well above what nodes take, because a file is longer than its request.
const MAX_BYTES: u64 = 256 << 20;

pub struct TomlFile {
    text: String,
    has_secrets: bool,
}

pub struct KeyPlace {
    pub line: usize,
    /// How many parts of the key the file has.
    pub depth: usize,
}

impl TomlFile {
    /// The path `-` means stdin.
    pub fn read(path: &Path) -> Result<Self, Failure> {
        let read = || {
            let file: Box<dyn Read> = if path == Path::new("-") {
                Box::new(io::stdin())
            } else {
                Box::new(std::fs::File::open(path)?)
            };
            let mut bytes = Vec::new();
            if file.take(MAX_BYTES + 1).read_to_end(&mut bytes)? as u64 > MAX_BYTES {
                return Err(io::Error::other("it is larger than 256 MiB"));
            }
            common::encoding::decode(&bytes).map(|text| Self::new(&text)).map_err(|why| {
                let valid = bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
                io::Error::other(format!("line {}: {why}", Self::new(valid).line_at(usize::MAX)))
            })
        };
        read().map_err(|source| Failure::ReadInput { path: path.to_owned(), source })
    }

    pub fn new(text: &str) -> Self {
        Self { text: text.replace("\r\n", "\n").replace('\r', "\n"), has_secrets: false }
    }

    /// Keeps errors from quoting the file.
    pub fn with_secrets(self) -> Self {
        Self { has_secrets: true, ..self }
    }

    pub fn is_blank(&self) -> bool {
        self.text.lines().map(str::trim).all(|line| line.is_empty() || line.starts_with('#'))
    }

    fn is_json(&self) -> bool {
        self.text.trim_start().starts_with('{')
    }

    pub fn parse<T: DeserializeOwned>(&self) -> Result<T, String> {
        if self.is_json() {
            return serde_json::from_str(&self.text).map_err(|error| {
                let place = format!(" at line {} column {}", error.line(), error.column());
                self.explain(Some(error.line()), error.to_string().trim_end_matches(&place))
            });
        }
        toml::from_str(&self.text)
            .map_err(|error| self.explain(error.span().map(|span| self.line_at(span.start)), error.message()))
    }

    /// Returns the 1-based line number of a byte offset.
    fn line_at(&self, offset: usize) -> usize {
        self.text.bytes().take(offset).filter(|byte| *byte == b'\n').count() + 1
    }

    /// Finds a dotted key, or else the innermost of its tables.
    pub fn find_key(&self, dotted_key: &str) -> Option<KeyPlace> {
        let assignment = format!("{dotted_key} = 0");
        let path = DeTable::parse(&assignment).ok()?;
        let parts = std::iter::successors(path.get_ref().iter().next(), |(_, rest)| {
            rest.get_ref().as_table()?.iter().next()
        });
        let text = if self.is_json() { json_as_toml(&self.text) } else { self.text.clone() };
        // Some values of JSON are not TOML, such as null.
        let (file, _) = DeTable::parse_recoverable(&text);
        let mut table = match self.is_json() {
            true => file.get_ref().iter().next()?.1.get_ref().as_table(),
            false => Some(file.get_ref()),
        };
        let mut found = None;
        for (depth, (name, _)) in parts.enumerate() {
            let Some((key, value)) =
                table.and_then(|table| table.iter().find(|(key, _)| key.get_ref() == name.get_ref()))
            else {
                break;
            };
            found =
                Some(KeyPlace { line: text[..key.span().start].matches('\n').count() + 1, depth: depth + 1 });
            table = value.get_ref().as_table();
        }
        found
    }

    /// Adds the line's number and text to an error message, plus a hint for common mistakes.
    pub fn explain(&self, number: Option<usize>, why: &str) -> String {
        let why = shorten(&why.replace("expected u32", "expected a whole number, 0 to 4294967295"), 500);
        let Some(number) = number else { return why };
        if self.has_secrets {
            return format!("line {number}: expected KEY = \"VALUE\", with each key once");
        }
        let line = self.text.lines().nth(number.saturating_sub(1)).unwrap_or_default();
        let code = line.split('#').next().unwrap_or_default();
        let is_bare_header = code.trim_start().starts_with('[') && !code.contains(['"', '\'']);
        let hint = if let Some(odd) = code.chars().find(|c| !c.is_ascii() && !c.is_alphanumeric()) {
            format!("\nreplace the character U+{:04X} with a plain one", u32::from(odd))
        } else if is_bare_header && (code.contains('/') || code.matches('.').count() > 1) {
            "\nput a name with / or . in quotes, as in [repos.\"acme/web\"]".to_owned()
        } else {
            String::new()
        };
        // A secret may have been put here by mistake.
        let is_sensitive = ["token", "secret", "key", "url", "value"].iter().any(|word| line.contains(word));
        let line =
            if is_sensitive { line.split_inclusive(['=', ':']).next().unwrap_or_default() } else { line };
        format!("line {number}: {why}\n{}{hint}", shorten(&line.trim().replace('\t', " "), 200))
    }
}

/// Rewrites JSON as one inline table on the same lines, because only the parser for TOML tells where keys are.
fn json_as_toml(json: &str) -> String {
    json.replacen('{', "json = {", 1).replace("\":", "\"=")
}

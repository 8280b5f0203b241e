//! Reads the queue policy from a TOML or JSON file. Errors point to the offending line.

use std::io::{self, Read};
use std::path::Path;

use common::text::shorten;
use toml::de::DeTable;

use super::{Failure, input};
use api_model::dto::QueuePolicy;

const MAX_BYTES: u64 = 1 << 20;

/// Reads and validates a policy file of at most 1 MiB. The path `-` means stdin.
pub fn read(path: &Path) -> Result<QueuePolicy, Failure> {
    let read = || {
        let file: Box<dyn Read> =
            if path == Path::new("-") { Box::new(io::stdin()) } else { Box::new(std::fs::File::open(path)?) };
        let mut bytes = Vec::new();
        if file.take(MAX_BYTES + 1).read_to_end(&mut bytes)? as u64 > MAX_BYTES {
            return Err(io::Error::other("it is larger than 1 MiB"));
        }
        let text = input::decode_text(&bytes).map_err(io::Error::other)?;
        parse(&text).map_err(io::Error::other)
    };
    read().map_err(|source| Failure::ReadInput { path: path.to_owned(), source })
}

fn parse(text: &str) -> Result<QueuePolicy, String> {
    let text = &text.replace("\r\n", "\n").replace('\r', "\n");
    // Reject empty input. Otherwise a failed command earlier in a shell pipeline would reset all limits.
    if text.lines().map(str::trim).all(|line| line.is_empty() || line.starts_with('#')) {
        return Err(
            "it has no settings; to restore the defaults: echo '{}' | troupe queue policy set -".to_owned()
        );
    }
    let policy: QueuePolicy = if text.trim_start().starts_with('{') {
        serde_json::from_str(text).map_err(|error| {
            let (why, place) =
                (error.to_string(), format!(" at line {} column {}", error.line(), error.column()));
            with_location(text, Some(error.line()), why.trim_end_matches(&place))
        })?
    } else {
        toml::from_str(text).map_err(|error: toml::de::Error| {
            with_location(text, error.span().map(|span| line_at(text, span.start)), error.message())
        })?
    };
    policy.to_policy().map_err(|error| {
        let line = error.key().and_then(|key| line_of_key(text, &key));
        with_location(text, line, &error.to_string())
    })?;
    Ok(policy)
}

/// Returns the 1-based line number of a byte offset.
fn line_at(text: &str, offset: usize) -> usize {
    text.bytes().take(offset).filter(|byte| *byte == b'\n').count() + 1
}

/// Finds the line of a dotted TOML key. Returns `None` if the file does not have the key.
fn line_of_key(text: &str, dotted_key: &str) -> Option<usize> {
    let assignment = format!("{dotted_key} = 0");
    let (path, file) = (DeTable::parse(&assignment).ok()?, DeTable::parse(text).ok()?);
    let (mut path, mut table) = (path.get_ref(), file.get_ref());
    loop {
        let (name, rest) = path.iter().next()?;
        let (key, value) = table.iter().find(|(key, _)| key.get_ref() == name.get_ref())?;
        let Some(rest) = rest.get_ref().as_table() else { return Some(line_at(text, key.span().start)) };
        (path, table) = (rest, value.get_ref().as_table()?);
    }
}

/// Adds the line's number and text to an error message, plus a hint for common mistakes.
fn with_location(text: &str, number: Option<usize>, why: &str) -> String {
    let why = shorten(&why.replace("expected u32", "expected a whole number, 0 to 4294967295"), 500);
    let Some(number) = number else { return why };
    let line = text.lines().nth(number.saturating_sub(1)).unwrap_or_default();
    let code = line.split('#').next().unwrap_or_default();
    let is_bare_header = code.trim_start().starts_with('[') && !code.contains(['"', '\'']);
    let hint = if let Some(odd) = code.chars().find(|c| !c.is_ascii() && !c.is_alphanumeric()) {
        format!("\nreplace the character U+{:04X} with a plain one", u32::from(odd))
    } else if is_bare_header && (code.contains('/') || code.matches('.').count() > 1) {
        "\nput a name with / or . in quotes, as in [repos.\"acme/web\"]".to_owned()
    } else {
        String::new()
    };
    format!("line {number}: {why}\n{}{hint}", shorten(&line.trim().replace('\t', " "), 200))
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn invalid_setting_is_shown_with_its_line() {
        for (text, start) in [
            ("\naging_seconds = 0", "line 2: aging_seconds is 0"),
            ("[repos.\"acme/web\"]\n\nweight = 0", "line 3: repos.\"acme/web\".weight is 0"),
            ("[defaults]\nimage = \"a b\"", "line 2: defaults.image is \"a b\""),
            ("[groups.web]\nrepos = []", "line 2: groups.web.repos is empty"),
            ("\n[ad_hoc]\nmemory_mib = 512", "line 2: remove cpu_millis, memory_mib and image from ad_hoc"),
            ("[pools.Large]", "invalid pool \"Large\""),
        ] {
            let message = parse(text).unwrap_err();
            assert!(message.starts_with(start), "{message}");
        }
    }
}

//! Parses what a step writes to `GITHUB_OUTPUT`, `GITHUB_ENV`, `GITHUB_STATE` and `GITHUB_PATH`. Rules:
//! GitHub, "Environment files"; actions/runner `src/Runner.Worker/FileCommandManager.cs`.

use common::encoding::decode_lossy;

/// A malformed line of an environment file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {number}: {problem}: {start:?}")]
pub(super) struct LineError {
    /// Starts at 1.
    number: usize,
    /// The line's first characters.
    start: String,
    problem: LineProblem,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
enum LineProblem {
    #[error("missing delimiter after `<<`")]
    NoDelimiter,
    #[error("the closing delimiter is missing")]
    Unclosed,
    #[error("expected `NAME=value` or `NAME<<DELIMITER`")]
    NotAssignment,
    #[error("missing name")]
    NoName,
}

/// Returns the value that an environment file gives to a name. None for a malformed file, which fails its step.
#[must_use]
pub fn last_value(file: &[u8], name: &str) -> Option<String> {
    parse_pairs(file).ok()?.into_iter().rev().find_map(|(known, value)| (known == name).then_some(value))
}

/// Parses `NAME=value` lines and multi-line `NAME<<DELIMITER` blocks. Returns the pairs in file order.
pub(super) fn parse_pairs(bytes: &[u8]) -> Result<Vec<(String, String)>, LineError> {
    let text = decode_lossy(bytes);
    // A carriage return is part of the value. Only files of Windows have lost theirs.
    let mut lines = text.split('\n').enumerate();
    let mut found = Vec::new();
    while let Some((at, line)) = lines.next() {
        if matches!(line, "" | "\r") {
            continue;
        }
        let bad = |problem| LineError { number: at + 1, start: line.chars().take(60).collect(), problem };
        let equals = line.find('=');
        let heredoc = line.find("<<");
        let (name, value) = match (equals, heredoc) {
            (Some(equals), heredoc) if heredoc.is_none_or(|heredoc| equals < heredoc) => {
                (&line[..equals], line[equals + 1..].to_owned())
            }
            (_, Some(heredoc)) => {
                let name = &line[..heredoc];
                let delimiter = &line[heredoc + 2..];
                if delimiter.is_empty() {
                    return Err(bad(LineProblem::NoDelimiter));
                }
                let mut value = Vec::new();
                loop {
                    match lines.next() {
                        Some((_, line)) if line == delimiter => break,
                        Some((_, line)) => value.push(line),
                        None => return Err(bad(LineProblem::Unclosed)),
                    }
                }
                (name, value.join("\n"))
            }
            _ => return Err(bad(LineProblem::NotAssignment)),
        };
        if name.is_empty() {
            return Err(bad(LineProblem::NoName));
        }
        found.push((name.to_owned(), value));
    }
    Ok(found)
}

/// Converts a file of Windows to UTF-8 with line feeds. Windows PowerShell writes UTF-16 with a byte order mark.
pub(super) fn from_windows(bytes: &[u8]) -> Vec<u8> {
    decode_lossy(bytes).replace("\r\n", "\n").into_bytes()
}

/// Parses the contents of `GITHUB_PATH`: one directory per line.
pub(super) fn parse_paths(bytes: &[u8]) -> Vec<String> {
    decode_lossy(bytes)
        .lines()
        .map(|line| line.trim_start_matches('\u{feff}'))
        .filter(|line| !line.is_empty())
        .map(str::to_owned)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn environment_files_are_parsed() {
        let ok = |text: &str, wanted: &[(&str, &str)]| {
            let wanted: Vec<_> = wanted.iter().map(|(a, b)| ((*a).to_owned(), (*b).to_owned())).collect();
            assert_eq!(parse_pairs(text.as_bytes()), Ok(wanted), "{text:?}");
        };
        ok("", &[]);
        ok("a=1\nb=x=y\n\nc=\n", &[("a", "1"), ("b", "x=y"), ("c", "")]);
        ok("a=1\r\n\r\nb<<EOF\none\r\ntwo\nEOF\n", &[("a", "1\r"), ("b", "one\r\ntwo")]);
        ok("a<<EOF\none\n\ntwo\nEOF\nb=2", &[("a", "one\n\ntwo"), ("b", "2")]);
        ok("a=x<<y\nb<<E=F\nv\nE=F\n", &[("a", "x<<y"), ("b", "v")]);
        ok("a<<EOF\nEOF\n", &[("a", "")]);
        for (bad, word) in [
            ("word", "line 1"),
            ("ok=1\n=x", "line 2"),
            ("a<<\nb", "delimiter"),
            ("a<<EOF\nb\n EOF", "closing delimiter"),
            ("<<EOF\nEOF", "name"),
        ] {
            let why = parse_pairs(bad.as_bytes()).unwrap_err().to_string();
            assert!(why.contains(word), "{bad:?}: {why}");
        }
        assert_eq!(parse_paths(b"/a b\n\n/c\n"), ["/a b", "/c"]);
    }

    #[test]
    fn environment_files_follow_their_byte_order_mark() {
        let text = "\u{feff}a=é\r\n";
        let little = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for file in [text.as_bytes().to_vec(), little, big] {
            assert_eq!(from_windows(&file), "a=é\n".as_bytes());
            assert_eq!(last_value(&file, "a").as_deref(), Some("é\r"));
        }
    }
}

//! Recognises errors and warnings by the first words of a line.

/// How much of a line is examined. Every line of a log is checked while its job waits to finish.
const HEAD_BYTES: usize = 512;
const ESCAPE: u8 = 0x1b;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Level {
    Error,
    Warning,
}

/// Guesses a line's level from the words that compilers and test runners print.
#[must_use]
pub fn guess_level(line: &[u8]) -> Option<Level> {
    with_plain_head(line, level)
}

/// Calls `read` with the start of a line without escape sequences.
pub(crate) fn with_plain_head<T>(line: &[u8], read: impl FnOnce(&str) -> T) -> T {
    let bytes = &line[..line.len().min(HEAD_BYTES)];
    if !bytes.contains(&ESCAPE) {
        return read(head(bytes));
    }
    match without_colours(bytes, &mut [0; HEAD_BYTES]) {
        Some(plain) => read(head(plain)),
        None => read(head(&common::ansi::strip(bytes))),
    }
}

/// Spares the common sequences the full parser, which is slow and allocates. Returns `None` if there is any other.
fn without_colours<'a>(bytes: &[u8], buffer: &'a mut [u8; HEAD_BYTES]) -> Option<&'a [u8]> {
    let mut length = 0;
    for (index, mut text) in bytes.split(|byte| *byte == ESCAPE).enumerate() {
        if index > 0 {
            let sequence = text.strip_prefix(b"[")?;
            let action = sequence.iter().position(|byte| !matches!(byte, b'0'..=b';'))?;
            text = sequence[action].is_ascii_alphabetic().then(|| &sequence[action + 1..])?;
        }
        buffer[length..length + text.len()].copy_from_slice(text);
        length += text.len();
    }
    Some(&buffer[..length])
}

/// Returns the text up to the first invalid byte, without white space at its end.
fn head(bytes: &[u8]) -> &str {
    let valid = str::from_utf8(bytes).or_else(|error| str::from_utf8(&bytes[..error.valid_up_to()]));
    valid.unwrap_or_default().trim_ascii_end()
}

pub(crate) fn level(text: &str) -> Option<Level> {
    let (first, rest) = first_word(text);
    let error_if = |is_error: bool| is_error.then_some(Level::Error);
    match first {
        "FAIL" | "FAILED" | "[ERROR]" => Some(Level::Error),
        "[WARNING]" => Some(Level::Warning),
        "---" => error_if(rest.starts_with("FAIL:")),
        "not" => error_if(rest.starts_with("ok ")),
        "npm" => error_if(matches!(first_word(rest).0, "ERR!" | "error")),
        "thread" => error_if(rest.contains(" panicked at")),
        // The first word may be a source location or a program name, so also check the second word.
        _ => level_from_label(first.strip_suffix(':')?).or_else(|| level_from_label(first_word(rest).0)),
    }
}

fn level_from_label(word: &str) -> Option<Level> {
    match word.strip_suffix(':').unwrap_or(word) {
        "error" | "Error" | "ERROR" | "fatal" | "FATAL" | "FAIL" | "FAILED" | "panic" => Some(Level::Error),
        "warning" | "Warning" | "WARNING" => Some(Level::Warning),
        word => (word.starts_with("error[") || word.ends_with("Error")).then_some(Level::Error),
    }
}

/// Splits off the first word. Neither part begins with white space.
pub(crate) fn first_word(text: &str) -> (&str, &str) {
    let text = text.trim_ascii_start();
    let (first, rest) = text.split_at(text.bytes().position(|byte| byte <= b' ').unwrap_or(text.len()));
    (first, rest.trim_ascii_start())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_of_common_tools_are_recognised_and_mere_mentions_are_not() {
        let of = |line: &str| guess_level(line.as_bytes());
        for line in [
            "\x1b[1m\x1b[91merror[E0308]\x1b[0m: mismatched types",
            "\x1b[01m\x1b[Ka.c:3:5:\x1b[m\x1b[K \x1b[01;31m\x1b[Kerror: \x1b[m\x1b[Kexpected ';'",
            "\x1b]8;;file:///a.c\x07a.c:3:\x1b]8;;\x07 \x1b[31merror:\x1b(B no",
            "a.ts(3,5): error TS2322: no",
            "    --- FAIL: TestSum (0.00s)",
            "FAILED tests/test_a.py::test_b",
            "thread 'sum' (7) panicked at src/lib.rs:3:5:",
            "AssertionError: 1 != 2",
            "not ok 3 - sums",
            "npm error code 1",
        ] {
            assert_eq!(of(line), Some(Level::Error), "{line}");
        }
        for line in ["", "Compiling thiserror", "error.rs", "test error::shown ... ok", "errors: 0"] {
            assert_eq!(of(line), None, "{line}");
        }
        assert_eq!(of("a.c:1:1: warning: unused"), Some(Level::Warning));
        assert_eq!(guess_level(b"error: \xff"), Some(Level::Error));
    }
}

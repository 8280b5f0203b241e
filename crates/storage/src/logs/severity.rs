//! Recognises errors and warnings by the first words of a line.
//!
//! Every log line is checked while its job waits to finish, so only the start of each line is examined.

use domain::AnnotationLevel;
use workflow::steps::commands::{self, Command};

/// How much of a line is examined. Enough for a file path and the word after it.
const HEAD_BYTES: usize = 256;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Severity {
    /// The job reported the level with a workflow command, such as `::error::`.
    Reported(AnnotationLevel),
    /// The level was guessed from keywords that compilers and test runners print.
    Guessed(AnnotationLevel),
}

impl Severity {
    #[must_use]
    pub fn from_line(line: &[u8]) -> Option<Self> {
        let line = line.trim_ascii_start();
        match line {
            // The line is too short to contain any keyword.
            _ if line.len() < 4 => None,
            _ if commands::may_be_command(line) => match commands::parse(&String::from_utf8_lossy(line))? {
                Command::Annotate(annotation) => Some(Self::Reported(annotation.level)),
                _ => None,
            },
            _ => {
                let head = &line[..line.len().min(HEAD_BYTES)];
                guess_level(&common::ansi::strip(head)).map(Self::Guessed)
            }
        }
    }
}

fn guess_level(head: &[u8]) -> Option<AnnotationLevel> {
    let (first, rest) = first_word(head);
    let error_if = |is_error: bool| is_error.then_some(AnnotationLevel::Error);
    match first {
        b"FAIL" | b"FAILED" | b"[ERROR]" => Some(AnnotationLevel::Error),
        b"[WARNING]" => Some(AnnotationLevel::Warning),
        b"---" => error_if(rest.starts_with(b" FAIL:")),
        b"not" => error_if(rest.starts_with(b" ok ")),
        b"npm" => error_if(matches!(first_word(rest).0, b"ERR!" | b"error")),
        b"thread" => error_if(rest.windows(12).any(|words| words == b" panicked at")),
        // The first word may be a source location or a program name, so also check the second word.
        [label @ .., b':'] => level_from_label(label).or_else(|| level_from_label(first_word(rest).0)),
        _ => None,
    }
}

fn level_from_label(word: &[u8]) -> Option<AnnotationLevel> {
    match word.strip_suffix(b":").unwrap_or(word) {
        b"error" | b"ERROR" | b"fatal" | b"FATAL" | b"FAIL" | b"FAILED" | b"panic" => {
            Some(AnnotationLevel::Error)
        }
        b"warning" | b"Warning" | b"WARNING" => Some(AnnotationLevel::Warning),
        word => (word.starts_with(b"error[") || word.ends_with(b"Error")).then_some(AnnotationLevel::Error),
    }
}

fn first_word(text: &[u8]) -> (&[u8], &[u8]) {
    let text = text.trim_ascii_start();
    text.split_at(text.iter().position(|byte| *byte <= b' ').unwrap_or(text.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_of_common_tools_are_recognised_and_mere_mentions_are_not() {
        let of = |line: &str| Severity::from_line(line.as_bytes());
        for line in [
            "\x1b[1m\x1b[91merror[E0308]\x1b[0m: mismatched types",
            "\x1b[01m\x1b[Ka.c:3:5:\x1b[m\x1b[K \x1b[01;31m\x1b[Kerror: \x1b[m\x1b[Kexpected ';'",
            "a.ts(3,5): error TS2322: no",
            "    --- FAIL: TestSum (0.00s)",
            "FAILED tests/test_a.py::test_b",
            "thread 'sum' (7) panicked at src/lib.rs:3:5:",
            "AssertionError: 1 != 2",
            "not ok 3 - sums",
            "npm error code 1",
        ] {
            assert_eq!(of(line), Some(Severity::Guessed(AnnotationLevel::Error)), "{line}");
        }
        for line in
            ["", "Compiling thiserror", "error.rs", "test error::shown ... ok", "errors: 0", "::error"]
        {
            assert_eq!(of(line), None, "{line}");
        }
        assert_eq!(of("a.c:1:1: warning: unused"), Some(Severity::Guessed(AnnotationLevel::Warning)));
        assert_eq!(of(" ::error file=a::b"), Some(Severity::Reported(AnnotationLevel::Error)));
    }
}

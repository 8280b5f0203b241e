//! Makes the error messages of different attempts comparable. Pure.

use std::sync::LazyLock;

use regex::Regex;

/// What differs each time the same thing goes wrong. Other numbers count, because they may be an assertion's values.
static VOLATILE: LazyLock<Regex> = LazyLock::new(|| {
    let patterns = [
        r"[0-9]{4}[-/][0-9]{2}[-/][0-9]{2}[T ][0-9:.,]+",
        r"[0-9]{2}:[0-9]{2}:[0-9]{2}[0-9.,]*",
        r"\b[0-9][0-9.]* ?(ms|s|secs?|seconds)\b",
        r"\b0x[0-9a-fA-F]{9,}\b",
        r"\b[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}\b",
        r"/tmp/[^/ ]+/",
        r"(localhost|127\.0\.0\.1):[3-6][0-9]{4}\b",
        r"\b(pid|PID)[ =:]*[0-9]+|==[0-9]+==|\([0-9]+\) panicked",
    ];
    Regex::new(&patterns.join("|")).expect("the patterns are valid")
});

/// Returns a text for comparisons, not for people.
#[must_use]
pub fn stable_text(message: &str) -> String {
    Vec::from_iter(VOLATILE.replace_all(message, "\0").split_whitespace()).join(" ")
}

//! Decides how a browser should treat a file of an artifact. Pure.

use std::sync::LazyLock;

use regex::bytes::Regex;

pub const BINARY: &str = "application/octet-stream";
/// Browsers would download most other types of text, such as CSV, so those are sent as plain text.
const WEB_TEXT: [&str; 7] = [
    "text/html",
    "text/css",
    "text/javascript",
    "application/javascript",
    "application/json",
    "application/xhtml+xml",
    "image/svg+xml",
];

fn guess(path: &str) -> &'static str {
    mime_guess::from_path(path).first_raw().unwrap_or(BINARY)
}

/// Returns the type of a video or a sound, which players read in ranges.
pub(super) fn media_type(path: &str) -> Option<&'static str> {
    Some(guess(path)).filter(|guess| guess.starts_with("video/") || guess.starts_with("audio/"))
}

/// `head` is the start of the file.
pub fn content_type(path: &str, head: &[u8]) -> String {
    let guess = guess(path);
    // The head may end within a character.
    let is_utf8 = str::from_utf8(head).err().is_none_or(|error| error.error_len().is_none());
    let charset = if is_utf8 { "; charset=utf-8" } else { "" };
    if guess == "text/html" && head.windows(8).any(|word| word.eq_ignore_ascii_case(b"charset=")) {
        guess.to_owned()
    } else if WEB_TEXT.contains(&guess) {
        format!("{guess}{charset}")
    } else if is_utf16(head) || !head.contains(&0) && guess != "application/pdf" {
        format!("text/plain{charset}")
    } else if guess.starts_with("image/") || guess == "application/wasm" {
        guess.to_owned()
    } else {
        media_type(path).unwrap_or(BINARY).to_owned()
    }
}

fn is_utf16(head: &[u8]) -> bool {
    matches!(head, [0xff, 0xfe, ..] | [0xfe, 0xff, ..])
}

/// Returns the first place for a script in an HTML file. Before the doctype, it would change the layout's rules.
pub fn script_position(head: &[u8]) -> Option<usize> {
    static PROLOGUE: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(?is-u)^(\xEF\xBB\xBF)?(\s|<!--.*?-->|<\?[^>]*>)*(<!doctype[^>]*>)?")
            .expect("the pattern is valid")
    });
    PROLOGUE.find(head).filter(|_| !is_utf16(head)).map(|prologue| prologue.end())
}

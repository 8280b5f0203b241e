//! Treats text that others wrote: finds its URLs, replaces emoji codes, and disarms direction controls.

use std::ops::Range;

use common::text::is_direction_control;
use linkify::{LinkFinder, LinkKind};

/// Each link repeats its URL, so these limits keep a page in proportion to its text.
const MAX_LINKS: usize = 20;
const MAX_URL_BYTES: usize = 2000;

/// Returns the positions of the first HTTP and HTTPS URLs in a text.
pub fn urls(text: &str) -> Vec<Range<usize>> {
    if !text.contains("://") {
        return Vec::new();
    }
    // A masked secret is part of the URL, so the link would lead elsewhere.
    let is_usable = |url: &str| {
        (url.starts_with("https://") || url.starts_with("http://"))
            && url.len() <= MAX_URL_BYTES
            && !url.contains("***")
    };
    let found = LinkFinder::new().kinds(&[LinkKind::Url]).links(text).filter(|link| is_usable(link.as_str()));
    found.take(MAX_LINKS).map(|link| link.start()..link.end()).collect()
}

/// Replaces GitHub's emoji codes, such as `:tada:`.
pub fn with_emoji(mut text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    while let Some((before, rest)) = text.split_once(':') {
        let known = rest
            .split_once(':')
            .and_then(|(code, after)| Some((emojis::get_by_shortcode(code)?.as_str(), after)));
        let (shown, after) = known.unwrap_or((":", rest));
        out.extend([before, shown]);
        text = after;
    }
    out + text
}

/// Replaces the characters that would reverse the text after them, which may be Troupe's own. Keeps those in the values
/// of forms, which are sent back.
pub fn without_direction_controls(html: String) -> String {
    if html.is_ascii() || !html.contains(is_direction_control) {
        return html;
    }
    let mut out = String::with_capacity(html.len());
    for piece in html.split_inclusive('<') {
        let text_start =
            if piece.starts_with("textarea") { piece.len() } else { piece.find('>').unwrap_or(0) };
        let (tag, text) = piece.split_at(text_start);
        out.push_str(tag);
        out.extend(
            text.chars().map(|c| if is_direction_control(c) { char::REPLACEMENT_CHARACTER } else { c }),
        );
    }
    out
}

pub(crate) fn capitalized(text: &str) -> String {
    text.chars().take(1).flat_map(char::to_uppercase).chain(text.chars().skip(1)).collect()
}

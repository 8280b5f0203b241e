//! Links, emoji and direction controls in plain text.

use web::internals::text::{urls, with_emoji, without_direction_controls};

#[test]
fn only_web_addresses_are_links() {
    let text = "see (https://example.com/a_(b)). file:///a javascript://a http://example.com/?t=***&a";
    assert_eq!(Vec::from_iter(urls(text).into_iter().map(|url| &text[url])), ["https://example.com/a_(b)"]);
}

#[test]
fn only_known_codes_become_emoji() {
    assert_eq!(with_emoji("12:30::x::+1: a::b :nothing: :"), "12:30:❌👍 a::b :nothing: :");
}

#[test]
fn direction_controls_stay_only_in_form_values() {
    let html =
        |text: char| format!("<b>a{text}</b>{text}<input value=\"\u{202e}\"><textarea>\u{202e}</textarea>");
    assert_eq!(without_direction_controls(html('\u{202e}')), html('\u{fffd}'));
}

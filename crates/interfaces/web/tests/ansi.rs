//! Colours, links and control characters in the lines of a log.

use web::html::log::plain;
use web::internals::log::{coloured, linked};

#[test]
fn every_notation_of_a_colour_becomes_a_class() {
    for (codes, classes) in [
        ("1;91", "a-red a-bold"),
        ("38;5;46;4", "a-green a-under"),
        ("38;5;240", "a-grey"),
        ("38;2;0;0;90", "a-blue"),
        ("38:2::255:200:0", "a-yellow"),
        ("38:5:13", "a-magenta"),
        ("31;41", "a-red a-fill"),
        ("7;36", "a-cyan a-fill"),
        ("58;5;1;3;38;2;1", "a-italic"),
    ] {
        let shown = coloured(format!("\x1b[{codes}m<b>\x1b[m&").as_bytes()).into_string();
        assert_eq!(shown, format!("<span class=\"{classes}\">&lt;b&gt;</span>&amp;"), "{codes}");
    }
}

#[test]
fn url_is_one_link_across_colours() {
    let link = r#"<a rel="nofollow noreferrer" href="http://example.com:80/?a&amp;b">"#;
    let expected = format!("ä {link}http://example.com:<span class=\"a-bold\">80</span>/?a&amp;b</a>&quot;");
    assert_eq!(linked("ä http://example.com:\x1b[1m80\x1b[m/?a&b\"".as_bytes()).into_string(), expected);
}

#[test]
fn controls_leave_only_the_last_text() {
    assert_eq!(plain(b"10%\r50%\x1b[1Gdone\r"), "done");
    assert_eq!(plain(b"\x1b[2J\x1b]8;;link\x07a\0\x7f|\x08\tb\x1b["), "a\tb");
    assert_eq!(plain(b"\xc3a\xff\xc3\xa4"), "\u{fffd}a\u{fffd}ä");
}

//! The content types of artifacts' files, and where a script is added to a page.

use web::internals::artifact_content::{BINARY, content_type, script_position};

#[test]
fn type_follows_the_name_only_where_browsers_need_it() {
    for (path, head, expected) in [
        ("a.HTML", &b"<p>\xc3"[..], "text/html; charset=utf-8"),
        ("a.html", b"<meta CHARSET=latin1>", "text/html"),
        ("a.ts", b"let a", "text/plain; charset=utf-8"),
        ("Makefile", b"<script>", "text/plain; charset=utf-8"),
        ("a.log", b"\xff\xfea\0", "text/plain"),
        ("a.png", b"\x89PNG\0", "image/png"),
        ("app", b"\x7fELF\0", BINARY),
    ] {
        assert_eq!(content_type(path, head), expected, "{path}");
    }
}

#[test]
fn script_follows_the_doctype() {
    for prologue in ["", "\u{feff}", "<!DOCTYPE html>", "\u{feff}<?xml ?>\n<!-- > -->\n<!doctype html>"] {
        let page = format!("{prologue}<p><!-- a --><!doctype html>");
        assert_eq!(script_position(page.as_bytes()), Some(prologue.len()));
    }
    assert_eq!(script_position(b"\xff\xfe<\0"), None);
}

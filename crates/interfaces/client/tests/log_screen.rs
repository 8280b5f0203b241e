//! Job output keeps its colours on a terminal, and loses all other control sequences.

use client::internals::log_screen::TerminalFilter;

fn shown(pieces: &[&[u8]]) -> String {
    let mut screen = TerminalFilter::default();
    let text: String = pieces.iter().map(|piece| screen.push(piece)).collect();
    text + &screen.end()
}

#[test]
fn colours_and_text_stay() {
    for text in ["plain\n", "tab\tand\rback\n", "grün 漢字 🎭\n", "\u{1b}[1;31mred\u{1b}[0m\u{1b}[0m\n"]
    {
        let all = shown(&[text.as_bytes()]);
        assert_eq!(all.strip_suffix("\u{1b}[0m").unwrap_or(&all).trim_end(), text.trim_end());
        let bytes: Vec<&[u8]> = text.as_bytes().chunks(1).collect();
        assert_eq!(shown(&bytes), all, "cut anywhere, it is the same");
    }
}

#[test]
fn terminal_control_sequences_are_removed() {
    for (bytes, expected) in [
        (&b"\x1b]0;title\x07after\n"[..], "after\n"),
        (b"\x1b]8;;http://evil\x1b\\link\x1b]8;;\x1b\\\n", "link\n"),
        (b"\x1b[2J\x1b[1;1Hgone\n", "gone\n"),
        (b"\x1b[?1049h\x1b[6n\x1bcx\n", "x\n"),
        (b"\x1bPq#0;2\x1b\\sixel\n", "sixel\n"),
        (b"\xc2\x9b2J\xc2\x9d0;t\x07c1\n", "c1\n"),
        (b"a\0b\x08c\x7f\n", "a\u{fffd}b\u{fffd}c\u{fffd}\n"),
        (b"\xff\xfe bad\n", "\u{fffd}\u{fffd} bad\n"),
        ("\u{202e}txt.exe\u{2066}\n".as_bytes(), "\u{fffd}txt.exe\u{fffd}\n"),
        // An unterminated string hides only the rest of its line.
        (b"\x1b]0;never ended\nnext\n", "\nnext\n"),
        (b"\x1b[999999999999999999999999999999999999999999999999999999999999999999999999mx\n", "x\n"),
    ] {
        assert_eq!(shown(&[bytes]), expected, "{bytes:?}");
        let cut: Vec<&[u8]> = bytes.chunks(1).collect();
        assert_eq!(shown(&cut), expected, "cut: {bytes:?}");
    }
}

#[test]
fn the_end_resets_colours_and_ends_the_line() {
    assert_eq!(shown(&[b"no newline"]), "no newline\n");
    assert_eq!(shown(&[b"\x1b[31mred"]), "\u{1b}[31mred\u{1b}[0m\n");
    assert_eq!(shown(&[b"cut \xe2\x82"]), "cut \u{fffd}\n");
    assert_eq!(shown(&[b"\x1b[3"]), "");
    assert_eq!(shown(&[]), "");
}

//! Cutting the output of jobs into lines for a terminal.

use client::internals::job_output::{MAX_LINE_BYTES, for_terminal, take_lines};

#[test]
fn lines_come_whole_however_they_are_cut_and_none_is_endless() {
    let long = "x".repeat(MAX_LINE_BYTES + 1);
    let text = format!("one\n\n{long}\nlast");
    for size in [4093, 4096, text.len()] {
        let mut rest = Vec::new();
        let mut found = Vec::new();
        for part in text.as_bytes().chunks(size) {
            rest.extend_from_slice(part);
            take_lines(&mut rest, |line| {
                found.push(line.len());
                Ok(())
            })
            .unwrap();
        }
        assert_eq!(found, [3, 0, MAX_LINE_BYTES, 1], "in pieces of {size} bytes");
        assert_eq!(rest, b"last");
    }
}

#[test]
fn a_terminal_is_not_steered_and_shows_what_was_written_last() {
    for (line, expected) in [
        ("plain\r", "plain"),
        ("10%\r50%\r100%", "100%"),
        ("\u{1b}[2Jgone", "gone"),
        ("\u{1b}[31mred", "\u{1b}[31mred\u{1b}[0m"),
    ] {
        assert_eq!(for_terminal(line.as_bytes()), expected, "{line:?}");
    }
}

//! Makes job output safe for a terminal: keeps colour codes and removes all other control sequences.
//!
//! Only for terminals: files and pipes get every byte unchanged.

use common::ansi::{Scanner, Token};

use super::super::table::is_terminal_control;

/// Maximum length in bytes of a colour sequence's parameters. Longer sequences are dropped.
const MAX_COLOUR_PARAMS_BYTES: usize = 64;

/// A streaming filter that converts job output to terminal-safe text. Input may be split at any byte.
#[derive(Debug)]
pub struct TerminalFilter {
    scanner: Scanner,
    /// The bytes of an incomplete UTF-8 character at the end of the previous chunk.
    partial: Vec<u8>,
    coloured: bool,
    /// True while the last line has no newline.
    open: bool,
}

impl Default for TerminalFilter {
    fn default() -> Self {
        let (partial, coloured, open) = Default::default();
        Self { scanner: Scanner::for_terminal(), partial, coloured, open }
    }
}

impl TerminalFilter {
    /// Filters the next chunk of output and returns the text to print.
    pub fn push(&mut self, bytes: &[u8]) -> String {
        self.partial.extend_from_slice(bytes);
        let bytes = std::mem::take(&mut self.partial);
        let mut out = String::with_capacity(bytes.len());
        for chunk in bytes.utf8_chunks() {
            chunk.valid().chars().for_each(|c| self.push_char(c, &mut out));
            let bad = chunk.invalid();
            if bad.is_empty() {
                continue;
            }
            // Invalid bytes at the end of the input may be the start of a character that the next chunk
            // completes.
            let at_end = bad.as_ptr_range().end == bytes.as_ptr_range().end;
            if at_end && std::str::from_utf8(bad).is_err_and(|error| error.error_len().is_none()) {
                self.partial = bad.to_vec();
            } else {
                self.push_char('\u{fffd}', &mut out);
            }
        }
        out
    }

    /// Returns the text to print after the last chunk: a colour reset and a final newline, where needed.
    pub fn end(&mut self) -> String {
        let mut out = String::new();
        if !std::mem::take(&mut self.partial).is_empty() {
            self.push_char('\u{fffd}', &mut out);
        }
        self.scanner = Scanner::for_terminal();
        if std::mem::take(&mut self.coloured) {
            out.push_str("\u{1b}[0m");
        }
        if std::mem::take(&mut self.open) {
            out.push('\n');
        }
        out
    }

    fn push_char(&mut self, c: char, out: &mut String) {
        self.scanner.advance(c, |token| match token {
            Token::Char(c) => {
                out.push(if is_terminal_control(c) && !matches!(c, '\n' | '\r' | '\t') {
                    '\u{fffd}'
                } else {
                    c
                });
                self.open = c != '\n';
            }
            Token::Csi { action: b'm', raw_params, .. } if raw_params.len() <= MAX_COLOUR_PARAMS_BYTES => {
                self.coloured = true;
                out.extend(["\u{1b}[", raw_params, "m"]);
            }
            Token::Csi { .. } => {}
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
}

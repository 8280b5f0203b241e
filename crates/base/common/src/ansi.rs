//! Separates text from the escape sequences in terminal output.
//!
//! A newline ends every sequence, so an unterminated one hides only the rest of its line.

use std::borrow::Cow;

pub use anstyle_parse::Params;
use anstyle_parse::{Parser, Perform};

const ESCAPE: u8 = 0x1b;
const BELL: u8 = 0x07;
/// The ASCII control character CAN, which aborts the current escape sequence.
const CANCEL: u8 = 0x18;
/// Characters of an escape sequence beyond this limit are skipped, because the parser buffers window titles
/// and hyperlinks in memory.
const MAX_SEQUENCE_CHARS: usize = 4096;

#[derive(Debug, Clone, Copy)]
pub enum Token<'a> {
    /// A printable character, or a control character such as a tab.
    Char(char),
    /// A control sequence `ESC [ PARAMS ACTION`, such as a colour change (action `m`). `raw_params` is the
    /// unparsed parameter text, truncated to 4096 bytes.
    Csi { action: u8, params: &'a Params, raw_params: &'a str },
}

/// Splits terminal output into tokens. Drops every escape sequence except [`Token::Csi`], such as window
/// titles, hyperlinks, images and private modes.
#[derive(Debug, Default)]
pub struct Scanner {
    parser: Parser,
    raw_params: String,
    /// Characters read since the last token or the start of the current sequence.
    pending: usize,
    reads_c1_controls: bool,
}

impl Scanner {
    /// Creates a scanner that also recognises C1 controls, as terminals do. These are the single-character
    /// forms of `ESC [`, `ESC ]` and so on. The default scanner treats them as text, because they occur in
    /// double-encoded UTF-8.
    #[must_use]
    pub fn for_terminal() -> Self {
        Self { reads_c1_controls: true, ..Self::default() }
    }

    /// Reads one character, and calls `emit` if it completes a token.
    pub fn advance(&mut self, character: char, mut emit: impl FnMut(Token<'_>)) {
        let byte = match character {
            '\n' => CANCEL,
            '\u{90}' | '\u{98}' | '\u{9b}'..='\u{9f}' if self.reads_c1_controls => {
                self.feed(ESCAPE, character, &mut emit);
                character as u8 - 0x40
            }
            '\0'..='~' => character as u8,
            // Pass a placeholder, because the parser would mistake some UTF-8 bytes for control codes.
            _ => b'~',
        };
        self.feed(byte, character, &mut emit);
    }

    fn feed(&mut self, byte: u8, character: char, emit: &mut dyn FnMut(Token<'_>)) {
        match byte {
            ESCAPE | BELL | CANCEL => self.pending = 0,
            _ if self.pending >= MAX_SEQUENCE_CHARS => return,
            _ => self.pending += 1,
        }
        let Self { parser, raw_params, pending, .. } = self;
        match byte {
            ESCAPE => raw_params.clear(),
            b'0'..=b';' if raw_params.len() < MAX_SEQUENCE_CHARS => raw_params.push(character),
            _ => {}
        }
        let mut emit = |token: Token<'_>| {
            *pending = 0;
            emit(token);
        };
        parser.advance(&mut Performer { character, raw_params, emit: &mut emit }, byte);
    }
}

struct Performer<'a> {
    character: char,
    raw_params: &'a str,
    emit: &'a mut dyn FnMut(Token<'_>),
}

impl Perform for Performer<'_> {
    fn print(&mut self, _: char) {
        (self.emit)(Token::Char(self.character));
    }

    fn execute(&mut self, _: u8) {
        (self.emit)(Token::Char(self.character));
    }

    fn csi_dispatch(&mut self, params: &Params, intermediates: &[u8], _overflowed: bool, action: u8) {
        if intermediates.is_empty() {
            (self.emit)(Token::Csi { action, params, raw_params: self.raw_params });
        }
    }
}

/// Removes escape sequences. Keeps control characters and invalid UTF-8.
#[must_use]
pub fn strip(bytes: &[u8]) -> Cow<'_, [u8]> {
    if !bytes.contains(&ESCAPE) {
        return bytes.into();
    }
    let mut scanner = Scanner::default();
    let mut text = Vec::with_capacity(bytes.len());
    let mut read = |character: char, encoded: &[u8]| {
        scanner.advance(character, |token| {
            if matches!(token, Token::Char(_)) {
                text.extend_from_slice(encoded);
            }
        });
    };
    for chunk in bytes.utf8_chunks() {
        chunk.valid().chars().for_each(|c| read(c, c.encode_utf8(&mut [0; 4]).as_bytes()));
        if !chunk.invalid().is_empty() {
            read(char::REPLACEMENT_CHARACTER, chunk.invalid());
        }
    }
    text.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strip_removes_only_sequences() {
        for (bytes, text) in [
            (&b"\x1b[1;31ma\x1b[m\x1b[K\tb\x1b(B"[..], &b"a\tb"[..]),
            (b"\x1b]8;;http://a\x1b\\link\x1b]8;;\x07", b"link"),
            (b"\x1b]0;unterminated\nnext", b"\nnext"),
            (b"\x1bP\xe2\x9c\x93hidden\x1b\\\xe2\x9c\x93\xff", b"\xe2\x9c\x93\xff"),
            (b"\x1b[m\xc2\x9d failed", b"\xc2\x9d failed"),
        ] {
            assert_eq!(strip(bytes), text, "{bytes:?}");
        }
    }

    #[test]
    fn long_sequence_is_skipped_and_long_text_is_not() {
        let long = "1".repeat(3 * MAX_SEQUENCE_CHARS);
        assert_eq!(strip(format!("\x1b]0;{long}\x07{long}").as_bytes()), long.as_bytes());
    }

    #[test]
    fn parameters_are_reported_as_written() {
        let mut scanner = Scanner::default();
        let mut sequences = Vec::new();
        for character in "7\x1b[01;38:5:2m\x1b[?25l\x1b[G".chars() {
            scanner.advance(character, |token| {
                if let Token::Csi { action, raw_params, .. } = token {
                    sequences.push(format!("{raw_params}{}", char::from(action)));
                }
            });
        }
        assert_eq!(sequences, ["01;38:5:2m", "G"]);
    }
}

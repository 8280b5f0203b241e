//! Makes job output safe for a terminal: keeps colour codes and removes all other control sequences.
//!
//! Only for terminals: files and pipes get every byte unchanged.

use common::ansi::{Scanner, Token};
use common::encoding::Utf8Pieces;

use super::super::table::is_terminal_control;

/// Maximum length in bytes of a colour sequence's parameters. Longer sequences are dropped.
const MAX_COLOUR_PARAMS_BYTES: usize = 64;

/// A streaming filter that converts job output to terminal-safe text. Input may be split at any byte.
#[derive(Debug)]
pub struct TerminalFilter {
    scanner: Scanner,
    decoder: Utf8Pieces,
    coloured: bool,
    /// True while the last line has no newline.
    open: bool,
}

impl Default for TerminalFilter {
    fn default() -> Self {
        let (decoder, coloured, open) = Default::default();
        Self { scanner: Scanner::for_terminal(), decoder, coloured, open }
    }
}

impl TerminalFilter {
    /// Filters the next chunk of output and returns the text to print.
    pub fn push(&mut self, bytes: &[u8]) -> String {
        let mut out = String::with_capacity(bytes.len());
        for c in self.decoder.push(bytes).chars() {
            self.push_char(c, &mut out);
        }
        out
    }

    /// Returns the text to print after the last chunk: a colour reset and a final newline, where needed.
    pub fn end(&mut self) -> String {
        let mut out = String::new();
        for c in std::mem::take(&mut self.decoder).finish().chars() {
            self.push_char(c, &mut out);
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

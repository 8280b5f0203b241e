//! Turns the bytes of a report into text, whatever a tool has written.

use std::io::{self, BufRead, BufReader, Read};

use quick_xml::escape::resolve_xml_entity;

/// Of a long text, this many bytes are kept from its start, and at least as many from its end.
const KEPT_BYTES: usize = 16 << 10;
/// XML forbids the escape character, so pytest, Surefire, RSpec and others write these in its place.
const ESCAPE_SPELLINGS: [&str; 5] = ["#x1B[", "&#27;[", "&amp#27;[", "\\e[", "\u{fffd}["];

/// The start and the end of a text. Some runners begin with the error, and others end with it.
#[derive(Default)]
pub(super) struct Excerpt {
    start: Vec<u8>,
    end: Vec<u8>,
    has_gap: bool,
}

impl Excerpt {
    pub(super) fn push(&mut self, bytes: &[u8]) {
        let (first, rest) = bytes.split_at(bytes.len().min(KEPT_BYTES - self.start.len()));
        self.start.extend_from_slice(first);
        self.end.extend_from_slice(&rest[rest.len().saturating_sub(3 * KEPT_BYTES)..]);
        if self.end.len() > 2 * KEPT_BYTES {
            self.end.drain(..self.end.len() - KEPT_BYTES);
            self.has_gap = true;
        }
    }

    pub(super) fn text(&self) -> String {
        if !self.has_gap {
            return plain(&decode(&[&self.start[..], &self.end].concat()));
        }
        let end = self.end.splitn(2, |byte| *byte == b'\n').nth(1).unwrap_or_default();
        plain(&decode(&[without_cut_line(&self.start), "\n…\n".as_bytes(), end].concat()))
    }
}

/// A cut may go through a secret, whose part would not be masked. Of a long line, only the start is ever shown.
fn without_cut_line(cut: &[u8]) -> &[u8] {
    let last_line = cut.iter().rposition(|byte| *byte == b'\n').unwrap_or(0);
    if cut.len() - last_line > KEPT_BYTES / 2 { cut } else { &cut[..last_line] }
}

/// Decodes the start of an attribute's value.
pub(super) fn attribute_value(raw: &[u8]) -> String {
    let text = decode(&raw[..raw.len().min(KEPT_BYTES)]);
    let mut parts = text.split('&');
    let mut value = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let resolved = part.split_once(';').and_then(|(name, rest)| Some((reference(name)?, rest)));
        let (first, rest) = resolved.unwrap_or(('&', part));
        value.push(first);
        value.push_str(rest);
    }
    if raw.len() > KEPT_BYTES {
        value.truncate(without_cut_line(value.as_bytes()).len());
    }
    plain(&value)
}

/// Resolves `lt` or `#10`. Entities that a document declares are never expanded, because they can multiply its size.
pub(super) fn reference(name: &str) -> Option<char> {
    let Some(number) = name.strip_prefix('#') else { return resolve_xml_entity(name)?.chars().next() };
    let code = number.strip_prefix('x').map_or_else(|| number.parse(), |hex| u32::from_str_radix(hex, 16));
    char::from_u32(code.ok()?)
}

/// Reads UTF-8, and takes other bytes for Latin-1. The encoding that a report declares is often wrong.
fn decode(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().copied().map(char::from));
    }
    text
}

/// Removes escape sequences, and control characters other than tabs and newlines.
fn plain(text: &str) -> String {
    let mut text = text.to_owned();
    if text.contains('[') {
        text = ESCAPE_SPELLINGS.iter().fold(text, |text, spelling| text.replace(spelling, "\x1b["));
    }
    let mut text = String::from_utf8_lossy(&common::ansi::strip(text.as_bytes())).into_owned();
    text.retain(|c| !c.is_control() || matches!(c, '\t' | '\n'));
    text
}

/// Converts UTF-16, which tools on Windows write. Other input passes unchanged.
pub(super) fn without_utf16<'a>(mut input: impl BufRead + 'a) -> io::Result<Box<dyn BufRead + 'a>> {
    let mut start = Vec::new();
    input.by_ref().take(3).read_to_end(&mut start)?;
    let (unit, mark): (Option<ToUnit>, usize) = match start[..] {
        [0xff, 0xfe, ..] => (Some(u16::from_le_bytes), 2),
        [0xfe, 0xff, ..] => (Some(u16::from_be_bytes), 2),
        [b'<', 0, ..] => (Some(u16::from_le_bytes), 0),
        [0, b'<', ..] => (Some(u16::from_be_bytes), 0),
        [0xef, 0xbb, 0xbf] => (None, 3),
        _ => (None, 0),
    };
    let input = io::Cursor::new(start.split_off(mark)).chain(input);
    Ok(match unit {
        Some(unit) => Box::new(BufReader::new(Utf16 { input, unit })),
        None => Box::new(input),
    })
}

type ToUnit = fn([u8; 2]) -> u16;

struct Utf16<R> {
    input: R,
    unit: ToUnit,
}

impl<R: Read> Read for Utf16<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        // A unit becomes at most three bytes. One more unit may be needed to complete a pair.
        let units = (buffer.len() / 3).saturating_sub(1);
        let mut bytes = Vec::new();
        self.input.by_ref().take(2 * units as u64).read_to_end(&mut bytes)?;
        if bytes.last_chunk().is_some_and(|last| (0xd800..0xdc00).contains(&(self.unit)(*last))) {
            self.input.by_ref().take(2).read_to_end(&mut bytes)?;
        }
        let units = Vec::from_iter(bytes.as_chunks().0.iter().copied().map(self.unit));
        String::from_utf16_lossy(&units).as_bytes().read(buffer)
    }
}

//! Makes the texts of a report plain and short, whatever a tool has written.

use quick_xml::Reader;
use quick_xml::escape::resolve_xml_entity;
use quick_xml::events::Event;

/// Of a long text, this many bytes are kept from its start, and at least as many from its end.
const KEPT_BYTES: usize = 16 << 10;
/// XML forbids the escape character, so pytest, Surefire, RSpec and others write these in its place.
const ESCAPE_SPELLINGS: [&str; 4] = ["#x1B[", "&#27;[", "&amp#27;[", "\\e["];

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
            return plain(&String::from_utf8_lossy(&[&self.start[..], &self.end].concat()));
        }
        let end = self.end.splitn(2, |byte| *byte == b'\n').nth(1).unwrap_or_default();
        let parts = [without_cut_line(&self.start), "\n…\n".as_bytes(), end];
        plain(&String::from_utf8_lossy(&parts.concat()))
    }
}

/// A cut may go through a secret, whose part would not be masked. Of a long line, only the start is ever shown.
fn without_cut_line(cut: &[u8]) -> &[u8] {
    let last_line = cut.iter().rposition(|byte| *byte == b'\n').unwrap_or(0);
    if cut.len() - last_line > KEPT_BYTES / 2 { cut } else { &cut[..last_line] }
}

/// Decodes the start of an attribute's value.
pub(super) fn attribute_value(raw: &[u8]) -> String {
    let text = String::from_utf8_lossy(&raw[..raw.len().min(KEPT_BYTES)]);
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

/// Removes escape sequences, and control characters other than tabs and newlines.
fn plain(text: &str) -> String {
    let mut text = text.to_owned();
    if text.contains('[') {
        text = ESCAPE_SPELLINGS.iter().fold(text, |text, spelling| text.replace(spelling, "\x1b["));
        text = without_replaced_colours(&text);
    }
    let mut text = String::from_utf8_lossy(&common::ansi::strip(text.as_bytes())).into_owned();
    text.retain(|c| !c.is_control() || matches!(c, '\t' | '\n'));
    text
}

/// Some tools write U+FFFD for the escape character. It also stands for an invalid byte, so only colours are removed.
fn without_replaced_colours(text: &str) -> String {
    const START: &str = "\u{fffd}[";
    let mut parts = text.split(START);
    let mut kept = parts.next().unwrap_or_default().to_owned();

    for part in parts {
        match part.trim_start_matches(|c: char| c.is_ascii_digit() || c == ';').strip_prefix('m') {
            Some(rest) => kept.push_str(rest),
            None => kept.extend([START, part]),
        }
    }
    kept
}

/// Returns the encoding that the XML declaration at the start of a report names.
pub(super) fn declared_encoding(start: &[u8]) -> Option<String> {
    // The form of the declaration itself gives the byte order: XML 1.0, appendix F.
    match start {
        [b'<', 0, b'?', 0, ..] => return Some("UTF-16LE".to_owned()),
        [0, b'<', 0, b'?', ..] => return Some("UTF-16BE".to_owned()),
        _ => {}
    }

    let mut reader = Reader::from_reader(start.trim_ascii_start());
    let Ok(Event::Decl(declaration)) = reader.read_event() else { return None };
    let label = declaration.encoding()?.ok()?;
    Some(String::from_utf8_lossy(&label).into_owned())
}

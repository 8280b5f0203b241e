//! Turns the bytes of a file into text.
//!
//! A byte-order mark decides the encoding, or else the encoding that the file declares. Everything else is UTF-8:
//! nothing is guessed from the content. The mark is no part of the text.

use std::borrow::Cow;
use std::io::{self, BufRead, Chain, Cursor, Read};
use std::ops::Range;

use encoding_rs::{CoderResult, Decoder, Encoding, UTF_8};

use crate::text::shorten;

/// A declaration must end within this many bytes.
const START_BYTES: u64 = 1024;
const BUFFER_BYTES: usize = 8 << 10;
const MAX_LABEL_CHARS: usize = 40;
/// Labels that the library lacks or reads otherwise, each with the label to use instead.
const ALIASES: [(&str, &str); 10] = [
    // The library reads these as windows-1252, which has a letter for every byte and so would hide a wrong declaration.
    ("ascii", "utf-8"),
    ("us-ascii", "utf-8"),
    ("ansi_x3.4-1968", "utf-8"),
    // Python writes the names of its codecs into declarations.
    ("utf_8", "utf-8"),
    ("latin-1", "latin1"),
    ("latin_1", "latin1"),
    ("cp932", "shift_jis"),
    ("cp936", "gbk"),
    ("cp949", "euc-kr"),
    ("cp950", "big5"),
];
/// The library would take the first one for the mark of UTF-16.
const UTF_32_MARKS: [&[u8]; 2] = [b"\xff\xfe\0\0", b"\0\0\xfe\xff"];

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EncodingError {
    #[error("the encoding {label:?} is not supported")]
    Unsupported { label: String },
    #[error("expected {encoding}, but found invalid bytes")]
    InvalidBytes { encoding: &'static str },
}

/// Decodes a file that declares no encoding. Borrows UTF-8.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, EncodingError> {
    let encoding = choose_encoding(bytes, None)?;
    let (text, has_invalid_bytes) = encoding.decode_with_bom_removal(bytes);
    if has_invalid_bytes { Err(EncodingError::InvalidBytes { encoding: encoding.name() }) } else { Ok(text) }
}

/// Like [`decode`], but puts U+FFFD in the place of invalid bytes.
#[must_use]
pub fn decode_lossy(bytes: &[u8]) -> Cow<'_, str> {
    choose_encoding(bytes, None).unwrap_or(UTF_8).decode_with_bom_removal(bytes).0
}

/// `declared` is a label of the WHATWG Encoding Standard, which the file has at its start.
fn choose_encoding(start: &[u8], declared: Option<&str>) -> Result<&'static Encoding, EncodingError> {
    if UTF_32_MARKS.iter().any(|mark| start.starts_with(mark)) {
        return Err(EncodingError::Unsupported { label: "UTF-32".to_owned() });
    }
    if let Some((encoding, _)) = Encoding::for_bom(start) {
        return Ok(encoding);
    }

    let Some(label) = declared else { return Ok(UTF_8) };
    let alias = ALIASES.iter().find(|(name, _)| name.eq_ignore_ascii_case(label.trim()));
    let label = alias.map_or(label, |(_, standard)| standard);
    let Some(encoding) = Encoding::for_label_no_replacement(label.as_bytes()) else {
        return Err(EncodingError::Unsupported { label: shorten(label, MAX_LABEL_CHARS) });
    };

    // .NET declares UTF-16 in text that it then saves as UTF-8. A declaration in bytes of ASCII cannot be UTF-16.
    let is_declared_in_ascii = !start.iter().take(2).any(|byte| *byte == 0);
    Ok(if is_declared_in_ascii { encoding.output_encoding() } else { encoding })
}

/// The encoding from which a text was decoded.
#[derive(Debug, Clone, Copy)]
pub struct SourceEncoding(&'static Encoding);

impl SourceEncoding {
    /// Returns what a decoded text would say, had its bytes been read as UTF-8.
    #[must_use]
    pub fn read_as_utf8(self, text: &str) -> String {
        UTF_8.decode_without_bom_handling(&self.0.encode(text).0).0.into_owned()
    }
}

/// Decodes a stream to UTF-8, in constant memory.
///
/// Invalid bytes become U+FFFD and an unsupported encoding is read as UTF-8, so that the rest is not lost. Ask
/// [`Self::error`] at the end.
pub struct TextReader<R> {
    input: Chain<Cursor<Vec<u8>>, R>,
    decoder: Decoder,
    buffer: Vec<u8>,
    unread: Range<usize>,
    has_ended: bool,
    error: Option<EncodingError>,
}

impl<R: BufRead> TextReader<R> {
    /// `find_declared` gets the first 1,024 bytes, and returns the label of the encoding that they declare.
    pub fn new(mut input: R, find_declared: fn(&[u8]) -> Option<String>) -> io::Result<Self> {
        let mut start = Vec::new();
        input.by_ref().take(START_BYTES).read_to_end(&mut start)?;

        let (encoding, error) = match choose_encoding(&start, find_declared(&start).as_deref()) {
            Ok(encoding) => (encoding, None),
            Err(error) => (UTF_8, Some(error)),
        };
        Ok(Self {
            input: Cursor::new(start).chain(input),
            decoder: encoding.new_decoder_with_bom_removal(),
            buffer: vec![0; BUFFER_BYTES],
            unread: 0..0,
            has_ended: false,
            error,
        })
    }

    #[must_use]
    pub fn encoding(&self) -> SourceEncoding {
        SourceEncoding(self.decoder.encoding())
    }

    /// Returns why the text that was read so far may lack letters.
    pub fn error(&self) -> Option<&EncodingError> {
        self.error.as_ref()
    }
}

impl<R: BufRead> BufRead for TextReader<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.unread.is_empty() && !self.has_ended {
            let bytes = self.input.fill_buf()?;
            let is_last = bytes.is_empty();
            let (result, read, written, has_invalid_bytes) =
                self.decoder.decode_to_utf8(bytes, &mut self.buffer, is_last);

            self.input.consume(read);
            self.unread = 0..written;
            self.has_ended = is_last && result == CoderResult::InputEmpty;
            if has_invalid_bytes {
                let encoding = self.decoder.encoding().name();
                self.error.get_or_insert(EncodingError::InvalidBytes { encoding });
            }
        }
        Ok(&self.buffer[self.unread.clone()])
    }

    fn consume(&mut self, bytes: usize) {
        self.unread.start = self.unread.end.min(self.unread.start + bytes);
    }
}

impl<R: BufRead> Read for TextReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.fill_buf()?.read(buffer)?;
        self.consume(read);
        Ok(read)
    }
}

/// Decodes UTF-8 that arrives in pieces, as a program's output does. Invalid bytes become U+FFFD.
#[derive(Debug)]
pub struct Utf8Pieces(Decoder);

impl Default for Utf8Pieces {
    fn default() -> Self {
        Self(UTF_8.new_decoder_without_bom_handling())
    }
}

impl Utf8Pieces {
    /// Holds back the start of a character whose rest has not arrived.
    pub fn push(&mut self, bytes: &[u8]) -> String {
        self.decode(bytes, false)
    }

    /// Returns U+FFFD if the last piece has ended inside a character.
    pub fn finish(mut self) -> String {
        self.decode(&[], true)
    }

    fn decode(&mut self, bytes: &[u8], is_last: bool) -> String {
        // With this capacity, the decoder takes all bytes.
        let mut text = String::with_capacity(self.0.max_utf8_buffer_length(bytes.len()).unwrap_or_default());
        let _all_taken = self.0.decode_to_string(bytes, &mut text, is_last);
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn marked_forms(text: &str) -> [Vec<u8>; 3] {
        let marked = format!("\u{feff}{text}");
        let little = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
        [marked.into_bytes(), little, big]
    }

    #[test]
    fn mark_decides_and_is_removed() {
        assert_eq!(decode("aé𝄞".as_bytes()).as_deref(), Ok("aé𝄞"));
        for bytes in marked_forms("aé𝄞") {
            assert_eq!(decode(&bytes).as_deref(), Ok("aé𝄞"), "{bytes:?}");
            assert_eq!(decode_lossy(&bytes), "aé𝄞", "{bytes:?}");
        }
    }

    #[test]
    fn invalid_bytes_are_refused_or_replaced() {
        for (bytes, encoding, lossy) in [
            (&b"caf\xe9"[..], "UTF-8", "caf\u{fffd}"),
            (b"\xff", "UTF-8", "\u{fffd}"),
            (b"\xff\xfe\0\xd8", "UTF-16LE", "\u{fffd}"),
            (b"\xfe\xff\0a\0", "UTF-16BE", "a\u{fffd}"),
        ] {
            assert_eq!(decode(bytes), Err(EncodingError::InvalidBytes { encoding }));
            assert_eq!(decode_lossy(bytes), lossy);
        }
        assert_eq!(
            decode(b"\xff\xfe\0\0a\0\0\0"),
            Err(EncodingError::Unsupported { label: "UTF-32".to_owned() })
        );
    }

    #[test]
    fn stream_is_decoded_wherever_it_is_split() -> io::Result<()> {
        let text = "aé𝄞".repeat(5000);
        for bytes in marked_forms(&text) {
            for capacity in [1, 3, 1 << 20] {
                let input = io::BufReader::with_capacity(capacity, &bytes[..]);
                let mut reader = TextReader::new(input, |_| Some("Shift_JIS".to_owned()))?;
                assert_eq!(io::read_to_string(&mut reader)?, text);
                assert_eq!(reader.error(), None);
            }
        }
        Ok(())
    }

    #[test]
    fn stream_that_ends_inside_a_character_has_an_error() -> io::Result<()> {
        let mut reader = TextReader::new(&b"a\xc3"[..], |_| None)?;
        assert_eq!(io::read_to_string(&mut reader)?, "a\u{fffd}");
        assert_eq!(reader.error(), Some(&EncodingError::InvalidBytes { encoding: "UTF-8" }));
        Ok(())
    }

    #[test]
    fn pieces_give_the_same_text_wherever_they_are_split() {
        let bytes = b"\xef\xbb\xbfa\xc3\xa9\xff\xf0\x9d\x84\x9e\xe2\x82b\xf0\x9d";
        for size in 1..=bytes.len() {
            let mut pieces = Utf8Pieces::default();
            let text: String = bytes.chunks(size).map(|piece| pieces.push(piece)).collect();
            assert_eq!(text, "\u{feff}aé\u{fffd}𝄞\u{fffd}b");
            assert_eq!(pieces.finish(), "\u{fffd}");
        }
    }

    #[test]
    fn endless_stream_is_not_read_ahead() -> io::Result<()> {
        let reader =
            TextReader::new(io::BufReader::new(io::repeat(0xff)), |_| Some("windows-1251".to_owned()))?;
        assert_eq!(io::read_to_string(reader.take(100_000))?, "я".repeat(50_000));
        Ok(())
    }
}

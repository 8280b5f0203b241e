//! Parses server-sent events from a stream of bytes (WHATWG HTML, "Server-sent events").

use std::borrow::Cow;
use std::io::BufRead as _;
use std::ops::Range;

/// Maximum size of one event. Large enough for any run with all its jobs.
pub const MAX_EVENT_BYTES: usize = 4 << 20;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Event {
    pub id: Option<String>,
    /// The value of the `event:` field, or empty if there is none.
    pub kind: String,
    /// The lines of data, joined by `\n`.
    pub data: String,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("an event of more than {MAX_EVENT_BYTES} bytes")]
pub struct EventTooLong;

#[derive(Debug, Default)]
pub struct Parser {
    bytes: Vec<u8>,
    /// Start of the unparsed part of `bytes`.
    begin: usize,
    /// Where the search for the next newline resumes, so that no byte is scanned twice.
    searched: usize,
    /// The fields parsed so far of the current event.
    event: Event,
    has_data: bool,
}

impl Parser {
    pub fn push(&mut self, bytes: &[u8]) {
        self.bytes.drain(..self.begin);
        self.searched -= self.begin;
        self.begin = 0;
        self.bytes.extend_from_slice(bytes);
    }

    /// Returns the next complete event, or `None` if more input is needed. An event may consist of only an
    /// id.
    pub fn next_event(&mut self) -> Result<Option<Event>, EventTooLong> {
        while let Some(line) = self.line() {
            let line = &self.bytes[line];
            let line = line.strip_suffix(b"\r").unwrap_or(line);
            // Try `from_utf8` first, because it is much faster than the lossy conversion.
            let line = str::from_utf8(line).map_or_else(|_| String::from_utf8_lossy(line), Cow::Borrowed);
            if line.is_empty() {
                let event = std::mem::take(&mut self.event);
                if std::mem::take(&mut self.has_data) || event.id.is_some() {
                    return Ok(Some(event));
                }
                continue;
            }
            let (field, value) = line.split_once(':').unwrap_or((&line, ""));
            let value = value.strip_prefix(' ').unwrap_or(value);
            match field {
                "event" => self.event.kind = value.to_owned(),
                "id" if !value.contains('\0') => self.event.id = Some(value.to_owned()),
                "data" => {
                    if self.has_data {
                        self.event.data.push('\n');
                    }
                    self.event.data.push_str(value);
                    self.has_data = true;
                }
                // Comments only keep the connection alive; the other fields are not used here.
                _ => {}
            }
            if self.event.data.len() > MAX_EVENT_BYTES {
                return Err(EventTooLong);
            }
        }
        if self.bytes.len() - self.begin > MAX_EVENT_BYTES { Err(EventTooLong) } else { Ok(None) }
    }

    /// Consumes the next complete line and returns its range in `bytes`, without the newline.
    fn line(&mut self) -> Option<Range<usize>> {
        // `skip_until` scans many bytes at a time, which is faster than iterating over them.
        self.searched += (&self.bytes[self.searched..]).skip_until(b'\n').ok()?;
        let is_complete = self.bytes[self.begin..self.searched].ends_with(b"\n");
        is_complete.then(|| std::mem::replace(&mut self.begin, self.searched)..self.searched - 1)
    }
}

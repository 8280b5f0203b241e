//! Reads the head of an HTTP message from a stream, and leaves the body there.

use std::io::{self, BufRead};

use httparse::{EMPTY_HEADER, Header, Status};

/// Docker's daemon has the same limit. Registry credentials are sent as headers.
const MAX_BYTES: u64 = 1 << 20;

/// Returns the lines up to and including the first empty one.
pub fn read(input: impl BufRead) -> io::Result<Vec<u8>> {
    let mut input = input.take(MAX_BYTES);
    let mut head = Vec::new();
    loop {
        let start = head.len();
        input.read_until(b'\n', &mut head)?;
        match &head[start..] {
            b"" => return Err(io::ErrorKind::UnexpectedEof.into()),
            b"\r\n" | b"\n" => return Ok(head),
            _ => {}
        }
    }
}

/// Returns enough room for httparse to list all headers of `head`.
pub fn header_slots(head: &[u8]) -> Vec<Header<'_>> {
    vec![EMPTY_HEADER; head.iter().filter(|byte| **byte == b'\n').count()]
}

/// Converts a result of httparse for input that must be complete.
pub fn require_complete<T, E>(parsed: Result<Status<T>, E>) -> io::Result<T> {
    match parsed {
        Ok(Status::Complete(value)) => Ok(value),
        Ok(Status::Partial) => Err(io::ErrorKind::UnexpectedEof.into()),
        Err(_) => Err(io::ErrorKind::InvalidData.into()),
    }
}

pub struct ResponseHead {
    pub status: u16,
    pub content_length: Option<u64>,
}

impl ResponseHead {
    pub fn read(server: impl BufRead) -> io::Result<Self> {
        let head = read(server)?;
        let mut slots = header_slots(&head);
        let mut response = httparse::Response::new(&mut slots);
        require_complete(response.parse(&head))?;
        let length =
            response.headers.iter().find(|header| header.name.eq_ignore_ascii_case("content-length"));
        Ok(Self {
            status: response.code.ok_or(io::ErrorKind::InvalidData)?,
            content_length: length.and_then(|header| str::from_utf8(header.value).ok()?.parse().ok()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn response_head_is_read_without_its_body() -> io::Result<()> {
        let mut input = &b"HTTP/1.0 404 Not Found\r\nContent-Length: 4 \r\n\r\nbody"[..];
        let head = ResponseHead::read(&mut input)?;
        assert_eq!((head.status, head.content_length, input), (404, Some(4), &b"body"[..]));
        Ok(())
    }

    #[test]
    fn endless_head_is_refused() {
        assert!(read(io::BufReader::new(io::repeat(b'a'))).is_err());
    }
}

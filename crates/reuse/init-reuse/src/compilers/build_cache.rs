//! A client of the job's build cache. It keeps its connection, because most objects are small.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use init_system::http_head::ResponseHead;

/// Longer than the wait for a node that is restarting.
const TIMEOUT: Duration = Duration::from_secs(40);
const BUFFER_BYTES: usize = 256 * 1024;

pub(super) struct BuildCache {
    /// The address, and the path without a `/` at either end. None after a failure: the cache is then only a miss.
    place: Option<(String, String)>,
    connection: Option<BufReader<TcpStream>>,
}

impl BuildCache {
    pub(super) fn from_environment() -> Self {
        let url = std::env::var(super::URL_VARIABLE).unwrap_or_default();
        let place = url.strip_prefix("http://").and_then(|rest| rest.split_once('/'));
        Self { place: place.map(|(address, path)| (address.to_owned(), path.to_owned())), connection: None }
    }

    /// Returns whether the whole object was written to `to`.
    pub(super) fn get(&mut self, name: &str, to: &mut impl Write) -> bool {
        self.request("GET", name, &mut io::empty(), 0, to) == Some(200)
    }

    pub(super) fn has(&mut self, name: &str) -> bool {
        self.request("HEAD", name, &mut io::empty(), 0, &mut io::sink()) == Some(200)
    }

    pub(super) fn put(&mut self, name: &str, content: &mut impl Read, size: u64) -> io::Result<()> {
        match self.request("PUT", name, content, size, &mut io::sink()) {
            Some(200..300) => Ok(()),
            Some(status) => {
                Err(io::Error::other(format!("the node refused {size} bytes with status {status}")))
            }
            None => Err(io::Error::other(format!("the node did not take {size} bytes"))),
        }
    }

    /// Returns the status.
    pub(super) fn post(&mut self, name: &str, text: &str) -> Option<u16> {
        self.request("POST", name, &mut text.as_bytes(), text.len() as u64, &mut io::sink())
    }

    fn request(
        &mut self,
        method: &str,
        name: &str,
        body: &mut impl Read,
        size: u64,
        to: &mut impl Write,
    ) -> Option<u16> {
        let (address, path) = self.place.as_ref()?;
        let head =
            format!("{method} /{path}/{name} HTTP/1.1\r\nHost: {address}\r\nContent-Length: {size}\r\n\r\n");
        let open = self.connection.take().filter(|connection| is_open(connection.get_ref()));
        let was_open = open.is_some();
        let answer = open.map_or_else(|| connect(address), Ok).and_then(|mut connection| {
            connection.get_mut().write_all(head.as_bytes())?;
            if io::copy(body, connection.get_mut())? < size {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            let status = match method {
                "HEAD" => ResponseHead::read(&mut connection)?.status,
                _ => read_response(&mut connection, to)?,
            };
            Ok((status, connection))
        });
        match answer {
            Ok((status, connection)) => {
                self.connection = Some(connection);
                Some(status)
            }
            // The node may have closed this connection a moment ago, so the next request tries a new one.
            Err(_) if was_open => None,
            Err(_) => {
                self.place = None;
                None
            }
        }
    }
}

/// Has the node put a warning on the job. The log cannot take it, because that ends with the last step.
pub(super) fn warn(doing: &str, error: &io::Error) {
    let text = format!("cannot {doing}: {error}");
    if BuildCache::from_environment().post("troupe-warning", &text) != Some(200) {
        eprintln!("troupe-init: {text}");
    }
}

/// The node closes a connection that is idle, as while a large package compiles.
fn is_open(connection: &TcpStream) -> bool {
    let peeked = connection.set_nonblocking(true).and_then(|()| connection.peek(&mut [0]));
    peeked.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
        && connection.set_nonblocking(false).is_ok()
}

fn connect(address: &str) -> io::Result<BufReader<TcpStream>> {
    let stream = TcpStream::connect(address)?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    Ok(BufReader::with_capacity(BUFFER_BYTES, stream))
}

/// Returns the status. The node states the length of each answer.
fn read_response(connection: &mut impl BufRead, to: &mut impl Write) -> io::Result<u16> {
    let ResponseHead { status, content_length } = ResponseHead::read(&mut *connection)?;
    let length = content_length.ok_or(io::ErrorKind::InvalidData)?;
    // `io::copy` would pass the body through a small buffer of its own.
    let mut body = connection.take(length);
    while body.limit() > 0 {
        let piece = body.fill_buf()?;
        if piece.is_empty() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let count = to.write_all(piece).map(|()| piece.len())?;
        body.consume(count);
    }
    Ok(status)
}

#[cfg(test)]
mod tests {
    use std::net::{Shutdown, TcpListener};

    use super::*;

    #[test]
    fn upload_takes_a_new_connection_if_the_node_has_closed_the_idle_one() {
        let node = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = node.local_addr().unwrap().to_string();
        let idle = connect(&address).unwrap();
        assert!(is_open(idle.get_ref()));
        node.accept().unwrap().0.shutdown(Shutdown::Both).unwrap();
        assert_eq!(idle.get_ref().peek(&mut [0]).unwrap(), 0);
        let serving = std::thread::spawn(move || {
            let (mut stream, _) = node.accept().unwrap();
            stream.write_all(b"HTTP/1.1 201 Created\r\nContent-Length: 0\r\n\r\n").unwrap();
            io::read_to_string(stream).unwrap()
        });
        let mut cache = BuildCache { place: Some((address, "job".to_owned())), connection: Some(idle) };
        cache.put("object", &mut &b"content"[..], 7).unwrap();
        drop(cache);
        assert!(serving.join().unwrap().ends_with("\r\n\r\ncontent"));
    }
}

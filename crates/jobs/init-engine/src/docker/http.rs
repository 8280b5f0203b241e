//! As much of HTTP as it takes to route the requests of Docker's clients, and to make a few.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;

use init_system::http_head::{self, ResponseHead, require_complete};
use serde_json::{Value, json};

/// How a client begins HTTP/2, which httparse refuses. The engine serves gRPC that way.
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\n";
const MAX_BODY_BYTES: u64 = 32 << 20;

/// A request without its body.
#[derive(Debug)]
pub struct Head {
    pub method: String,
    /// The path with its query.
    pub target: String,
    version: &'static str,
    headers: Vec<(String, Vec<u8>)>,
}

impl Head {
    pub fn read(client: impl BufRead) -> io::Result<Self> {
        let head = http_head::read(client)?;
        if head == HTTP2_PREFACE {
            return Ok(Self {
                method: "PRI".into(),
                target: "*".into(),
                version: "HTTP/2.0",
                headers: Vec::new(),
            });
        }
        let mut slots = http_head::header_slots(&head);
        let mut request = httparse::Request::new(&mut slots);
        require_complete(request.parse(&head))?;
        Ok(Self {
            method: request.method.unwrap_or_default().to_owned(),
            target: request.path.unwrap_or_default().to_owned(),
            version: if request.version == Some(0) { "HTTP/1.0" } else { "HTTP/1.1" },
            headers: request.headers.iter().map(|header| (header.name.into(), header.value.into())).collect(),
        })
    }

    /// The parts of the path, without the API's version.
    pub fn path(&self) -> Vec<&str> {
        let path = self.target.split('?').next().unwrap_or_default();
        let is_version = |part: &&str| part.strip_prefix('v').is_some_and(|rest| rest.parse::<f32>().is_ok());
        path.split('/').filter(|part| !part.is_empty()).skip_while(is_version).collect()
    }

    /// Returns a parameter of the query, without decoding it.
    pub fn parameter(&self, name: &str) -> Option<&str> {
        self.target.split(['?', '&']).skip(1).find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
    }

    fn remove_header(&mut self, name: &str) -> Option<String> {
        let (_, value) = self.headers.remove(self.find_header(name)?);
        Some(String::from_utf8_lossy(&value).into_owned())
    }

    fn find_header(&self, name: &str) -> Option<usize> {
        self.headers.iter().position(|(known, _)| known.eq_ignore_ascii_case(name))
    }

    /// Reads the whole body. Call [`Self::set_body_length`] before the head is passed on.
    pub fn read_body(&mut self, input: impl BufRead, mut client: impl Write) -> io::Result<Vec<u8>> {
        if self.remove_header("expect").is_some() {
            client.write_all(b"HTTP/1.1 100 Continue\r\n\r\n")?;
        }
        let mut input = input.take(MAX_BODY_BYTES);
        let mut body = Vec::new();
        let length = self.remove_header("content-length").map_or(Ok(0), |text| text.parse());
        if self.remove_header("transfer-encoding").is_none() {
            input.take(length.map_err(io::Error::other)?).read_to_end(&mut body)?;
            return Ok(body);
        }
        loop {
            let mut line = String::new();
            input.read_line(&mut line)?;
            let (_, length) = require_complete(httparse::parse_chunk_size(line.as_bytes()))?;
            (&mut input).take(length).read_to_end(&mut body)?;
            input.skip_until(b'\n')?;
            if length == 0 {
                return Ok(body);
            }
        }
    }

    pub fn set_body_length(&mut self, bytes: usize) {
        self.headers.push(("Content-Length".to_owned(), bytes.to_string().into_bytes()));
    }

    /// Encodes the head so that its request is the last of the connection, unless the protocol changes.
    pub fn encode_as_last(&self) -> Vec<u8> {
        let stays_open = self.version != "HTTP/1.1" || self.find_header("upgrade").is_some();
        let mut bytes = format!("{} {} {}\r\n", self.method, self.target, self.version).into_bytes();
        for (name, value) in &self.headers {
            if stays_open || !name.eq_ignore_ascii_case("connection") {
                bytes.extend([name.as_bytes(), b": ", value, b"\r\n"].concat());
            }
        }
        bytes.extend(if stays_open { "\r\n" } else { "Connection: close\r\n\r\n" }.as_bytes());
        bytes
    }
}

/// A response with a body of JSON.
#[derive(Debug, Clone)]
pub struct Response {
    pub status: u16,
    pub body: String,
}

impl Response {
    /// An error that Docker's clients show.
    pub fn unavailable(message: &str) -> Self {
        Self::error(503, message)
    }

    pub fn error(status: u16, message: &str) -> Self {
        Self { status, body: json!({ "message": message }).to_string() }
    }

    pub fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }

    pub fn encode(&self) -> Vec<u8> {
        let Self { status, body } = self;
        let reason = if self.is_success() { "OK" } else { "Error" };
        let headers =
            format!("Content-Type: application/json\r\nContent-Length: {}\r\nConnection: close", body.len());
        format!("HTTP/1.1 {status} {reason}\r\n{headers}\r\n\r\n{body}").into_bytes()
    }

    pub fn json(&self) -> io::Result<Value> {
        Ok(serde_json::from_str(&self.body)?)
    }
}

/// Makes one request. It uses HTTP/1.0, so that the response does not come in chunks.
pub fn request(
    mut server: UnixStream,
    method: &str,
    target: &str,
    body: impl AsRef<[u8]>,
) -> io::Result<Response> {
    let body = body.as_ref();
    let headers = format!("Host: docker\r\nContent-Type: application/json\r\nContent-Length: {}", body.len());
    server
        .write_all(&[format!("{method} {target} HTTP/1.0\r\n{headers}\r\n\r\n").as_bytes(), body].concat())?;
    let mut input = BufReader::new(server.take(MAX_BODY_BYTES));
    let status = ResponseHead::read(&mut input)?.status;
    Ok(Response { status, body: io::read_to_string(input)? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_becomes_the_last_of_its_connection_unless_it_upgrades() -> io::Result<()> {
        let encoded = |text: &str| Head::read(text.as_bytes()).map(|head| head.encode_as_last());
        let plain = encoded("GET /_ping HTTP/1.1\r\nHost: a\r\nconnection: keep-alive\r\n\r\nbody")?;
        assert_eq!(plain, b"GET /_ping HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
        for text in
            ["POST /grpc HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n", "PRI * HTTP/2.0\r\n\r\n"]
        {
            assert_eq!(encoded(text)?, text.as_bytes());
        }
        assert!(["", "\r\n", "GET\r\n\r\n", "GET / HTTP/1.1\r\n"].iter().all(|text| encoded(text).is_err()));
        Ok(())
    }

    #[test]
    fn body_is_read_by_its_length_or_in_chunks() -> io::Result<()> {
        for rest in [
            "content-length: 3\r\n\r\nabc",
            "Transfer-Encoding: chunked\r\n\r\n2;x\r\nab\r\n1\r\nc\r\n0\r\n\r\n",
        ] {
            let request = format!("POST / HTTP/1.1\r\n{rest}");
            let mut input = request.as_bytes();
            let mut head = Head::read(&mut input)?;
            assert_eq!(head.read_body(&mut input, io::sink())?, b"abc");
            assert!(input.is_empty() && head.headers.is_empty());
        }
        Ok(())
    }

    #[test]
    fn path_has_neither_version_nor_query() -> io::Result<()> {
        for (target, path) in
            [("/v1.45/containers/v2/json?a=/b", "containers v2 json"), ("/volumes", "volumes")]
        {
            assert_eq!(
                Head::read(format!("GET {target} HTTP/1.1\r\n\r\n").as_bytes())?.path().join(" "),
                path
            );
        }
        Ok(())
    }
}

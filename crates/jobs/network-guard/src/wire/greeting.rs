//! Finds the server's name in the first bytes that a client sends. Decrypts nothing.

use http::Uri;
use http::uri::Authority;
use tls_parser::{TlsExtension, TlsMessage, TlsMessageHandshake};

/// How many bytes of one connection are read.
pub(crate) const MAX_GREETING_BYTES: usize = 8192;
const MAX_HEADERS: usize = 128;
const MAX_NAME_CHARS: usize = 253;
const TLS_HANDSHAKE: u8 = 0x16;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Greeting {
    Incomplete,
    /// The server name of TLS, or the header `Host`.
    Named(String),
    /// Another protocol, or a greeting without a name.
    Unnamed,
}

impl Greeting {
    pub(crate) fn parse(bytes: &[u8]) -> Self {
        let found = match bytes.first() {
            None => Self::Incomplete,
            Some(&TLS_HANDSHAKE) => Self::from_tls(bytes),
            Some(_) => Self::from_http(bytes),
        };
        if found == Self::Incomplete && bytes.len() >= MAX_GREETING_BYTES { Self::Unnamed } else { found }
    }

    fn from_tls(mut bytes: &[u8]) -> Self {
        // A handshake message may span several records.
        let mut message = Vec::new();
        loop {
            let (rest, record) = match tls_parser::parse_tls_raw_record(bytes) {
                Ok(parsed) => parsed,
                Err(error) if error.is_incomplete() => return Self::Incomplete,
                Err(_) => return Self::Unnamed,
            };
            message.extend_from_slice(record.data);
            match tls_parser::parse_tls_message_handshake(&message) {
                Ok((_, TlsMessage::Handshake(TlsMessageHandshake::ClientHello(hello)))) => {
                    return Self::from_name(
                        hello.ext.and_then(server_name).map(String::from_utf8_lossy).as_deref(),
                    );
                }
                Err(error) if error.is_incomplete() => bytes = rest,
                _ => return Self::Unnamed,
            }
        }
    }

    fn from_http(bytes: &[u8]) -> Self {
        let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
        let parsed = httparse::Request::new(&mut headers).parse(bytes);
        // The parser leaves the headers that it has read, also if more are to come.
        match headers.iter().find(|header| header.name.eq_ignore_ascii_case("host")) {
            Some(host) => Self::from_name(Authority::try_from(host.value).ok().as_ref().map(Authority::host)),
            None if parsed.is_ok_and(|status| status.is_partial()) => Self::Incomplete,
            None => Self::Unnamed,
        }
    }

    fn from_name(name: Option<&str>) -> Self {
        name.map_or(Self::Unnamed, |name| Self::Named(plain_host(name)))
    }
}

/// Skips the other extensions unread, so that none of them can hide the name.
fn server_name(mut extensions: &[u8]) -> Option<&[u8]> {
    loop {
        if let Ok((_, TlsExtension::SNI(names))) = tls_parser::parse_tls_extension_sni(extensions) {
            return names.first().map(|(_, name)| *name);
        }
        (extensions, _) = tls_parser::parse_tls_extension_unknown(extensions).ok()?;
    }
}

/// Returns a host in lower case, without a final dot or the brackets of an address.
pub(crate) fn plain_host(host: &str) -> String {
    let host = host.trim_start_matches('[').trim_end_matches([']', '.']);
    // One character too many keeps a name that was cut off from matching any rule.
    host.chars().take(MAX_NAME_CHARS + 1).map(|one| one.to_ascii_lowercase()).collect()
}

/// Returns the host and the port that a request to a proxy asks for.
pub(crate) fn proxy_target(uri: &Uri) -> Option<(String, u16)> {
    let usual_port = match uri.scheme_str() {
        Some("http") => Some(80),
        Some("https") => Some(443),
        Some("ftp") => Some(21),
        _ => None,
    };
    Some((plain_host(uri.host()?), uri.port_u16().or(usual_port)?))
}

/// Like [`proxy_target`], for bytes that may begin with a request.
pub(crate) fn requested_target(bytes: &[u8]) -> Option<(String, u16)> {
    let mut request = httparse::Request::new(&mut []);
    let _has_headers = request.parse(bytes);
    proxy_target(&request.version.and(request.path)?.parse().ok()?)
}

#[cfg(test)]
pub(crate) mod tests {
    use std::sync::Arc;

    use super::*;

    pub(crate) fn client_hello(name: &'static str) -> Vec<u8> {
        let config =
            rustls::ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
        let config = config.with_safe_default_protocol_versions().unwrap();
        let config = config.with_root_certificates(rustls::RootCertStore::empty()).with_no_client_auth();
        let mut client = rustls::ClientConnection::new(Arc::new(config), name.try_into().unwrap()).unwrap();
        let mut bytes = Vec::new();
        client.write_tls(&mut bytes).unwrap();
        bytes
    }

    #[test]
    fn name_is_found_with_its_last_byte_and_no_earlier() {
        for bytes in
            [client_hello("Example.com"), b"GET / HTTP/1.1\r\nA: b\r\nhOst: Example.com.:81\r\n".to_vec()]
        {
            for length in 0..bytes.len() {
                assert_eq!(Greeting::parse(&bytes[..length]), Greeting::Incomplete, "{length}");
            }
            assert_eq!(Greeting::parse(&bytes), Greeting::Named("example.com".to_owned()));
        }
    }

    #[test]
    fn name_is_found_in_the_hello_of_an_old_client_across_records() {
        let start = &[1, 0, 0, 58, 3, 1][..];
        let random = &[0; 32];
        let session_cipher_and_compression = [0, 0, 2, 0, 0x2f, 1, 0];
        let only_extension = b"\0\x0f\0\0\0\x0b\0\x09\0\0\x06a.test";
        let hello = [start, random, &session_cipher_and_compression, only_extension].concat();
        let records =
            hello.chunks(7).flat_map(|part| [&[TLS_HANDSHAKE, 3, 1, 0, part.len() as u8], part].concat());
        assert_eq!(Greeting::parse(&Vec::from_iter(records)), Greeting::Named("a.test".to_owned()));
    }

    #[test]
    fn other_protocols_have_no_name() {
        let endless = [b'a'; MAX_GREETING_BYTES];
        for bytes in
            [&client_hello("10.0.0.1"), &b"SSH-2.0-x\r\n"[..], b"GET / HTTP/1.0\r\n\r\n", &[0, 0], &endless]
        {
            assert_eq!(Greeting::parse(bytes), Greeting::Unnamed, "{bytes:?}");
        }
    }

    #[test]
    fn request_to_a_proxy_names_its_target() {
        let target = |line| requested_target(format!("{line} HTTP/1.1\r\nHost: other\r\n\r\n").as_bytes());
        assert_eq!(target("CONNECT [fd00::1]:22"), Some(("fd00::1".to_owned(), 22)));
        assert_eq!(target("GET http://user@Example.com/a"), Some(("example.com".to_owned(), 80)));
        assert_eq!(target("GET /a"), None);
    }
}

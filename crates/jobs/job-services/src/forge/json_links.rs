//! Makes the links in a forge's JSON lead to the node. Works on a stream, so an answer of any size takes little memory.
//! Pure.

use super::addresses::Addresses;

/// A longer string is neither a link nor the name of one.
const MAX_HELD_BYTES: usize = 8192;
/// These links are what a user has stored, not addresses of the API's objects.
const USERS_LINKS: [&[u8]; 4] = [b"target_url", b"details_url", b"log_url", b"environment_url"];

#[derive(Clone, Copy)]
enum Position {
    BetweenStrings,
    InString,
    AfterBackslash,
}

pub(super) struct LinkRewriter {
    addresses: Addresses,
    position: Position,
    /// The current string so far. None once it has become too long.
    held: Option<Vec<u8>>,
    /// Whether the last string was a name such as `url`, whose value has not ended yet.
    expects_link: bool,
}

impl LinkRewriter {
    pub(super) fn new(addresses: Addresses) -> Self {
        Self { addresses, position: Position::BetweenStrings, held: None, expects_link: false }
    }

    /// Takes the next part of the JSON, and returns what can be sent on.
    pub(super) fn rewrite(&mut self, part: &[u8]) -> Vec<u8> {
        let mut output = Vec::with_capacity(part.len());
        for &byte in part {
            match (self.position, byte) {
                (Position::BetweenStrings, b'"') => {
                    self.position = Position::InString;
                    self.held = Some(Vec::new());
                    output.push(byte);
                    continue;
                }
                (Position::BetweenStrings, _) => {
                    self.expects_link &= byte == b':' || byte.is_ascii_whitespace()
                }
                (Position::InString, b'"') => output.extend(self.end_string()),
                (Position::InString, b'\\') => self.position = Position::AfterBackslash,
                _ => self.position = Position::InString,
            }
            self.held.as_mut().unwrap_or(&mut output).push(byte);
            if let Some(long) = self.held.take_if(|held| held.len() > MAX_HELD_BYTES) {
                output.extend(long);
            }
        }
        output
    }

    fn end_string(&mut self) -> Vec<u8> {
        let text = self.held.take().unwrap_or_default();
        let link = str::from_utf8(&text).ok().filter(|_| self.expects_link);
        let own_link = link.and_then(|link| self.addresses.at_node(link));
        self.position = Position::BetweenStrings;
        self.expects_link = matches!(&text[..], b"url" | b"href" | b"self")
            || text.ends_with(b"_url") && !USERS_LINKS.contains(&&text[..]);
        own_link.map_or(text, String::into_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_links_change_wherever_the_stream_is_cut() {
        let json = r#"{"url": "LINK/a", "body":"https://api.h/a", "title":"ü \"url\":\"https://api.h/a\\", "long":"LONG",
            "list":["url","https://api.h/a"], "target_url":"https://api.h/a", "html_url":"https://api.host/a",
            "base":{"issues_url":"LINK/a/issues{/number}"}, "size":1.50}"#
            .replace("LONG", &"\\\"".repeat(MAX_HELD_BYTES));
        let addresses =
            Addresses { forge_api: "https://api.h".to_owned(), own_api: "http://node".to_owned() };
        let sent = json.replace("LINK", &addresses.forge_api);
        for size in [1, 2, 7, sent.len()] {
            let mut rewriter = LinkRewriter::new(addresses.clone());
            let got = Vec::from_iter(sent.as_bytes().chunks(size).flat_map(|part| rewriter.rewrite(part)));
            assert_eq!(String::from_utf8_lossy(&got), json.replace("LINK", "http://node"), "{size}");
        }
    }
}

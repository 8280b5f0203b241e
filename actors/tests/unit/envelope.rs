//! The encoding of messages between nodes.

use actors::gateway::{MAX_ENVELOPE_BYTES, Request};
use actors::internals::{decode, encode};

#[test]
fn an_envelope_over_the_cap_is_neither_sent_nor_read() {
    assert!(encode(&vec![1u8; MAX_ENVELOPE_BYTES + 1]).is_err());
    assert!(decode::<Vec<u8>>(&vec![1u8; MAX_ENVELOPE_BYTES + 1]).is_err());
    assert_eq!(encode(&Request::Ping).and_then(|bytes| decode(&bytes)).ok(), Some(Request::Ping));
}

//! Editing a value that the terminal does not show.

use std::io::ErrorKind;

use client::internals::hidden_input::read_keys;

#[test]
fn keys_edit_end_and_abandon_the_value() {
    assert_eq!(read_keys("aü\x7fb\r\nx\x15c\r\x04rest".as_bytes()).unwrap(), b"ab\nc\n");
    assert_eq!(read_keys(&b"half\x03\x04"[..]).unwrap_err().kind(), ErrorKind::Interrupted);
    assert_eq!(read_keys(&b"half"[..]).unwrap_err().kind(), ErrorKind::Interrupted);
}

//! Turning a shell's output into valid UTF-8.

use client::internals::shell_utf8::Repair;

#[test]
fn split_characters_survive_and_wrong_bytes_are_replaced() {
    let mut repair = Repair::default();
    let pieces: [&[u8]; 4] = [b"a\xe2", b"\x82", b"\xac\xff", b"\xc3b"];
    assert_eq!(pieces.map(|piece| repair.push(piece)), ["a", "", "€\u{fffd}", "\u{fffd}b"]);
}

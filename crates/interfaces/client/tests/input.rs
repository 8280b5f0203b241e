//! Decoding input files as UTF-8 or UTF-16.

use client::input::{NotText, decode_text};

#[test]
fn texts_are_read_by_their_marks() {
    let utf16 = |mark: [u8; 2], unit: fn(u16) -> [u8; 2]| {
        [mark.to_vec(), "aé𝄞".encode_utf16().flat_map(unit).collect()].concat()
    };
    for bytes in [
        "aé𝄞".as_bytes().to_vec(),
        "\u{feff}aé𝄞".as_bytes().to_vec(),
        utf16([0xff, 0xfe], u16::to_le_bytes),
        utf16([0xfe, 0xff], u16::to_be_bytes),
    ] {
        assert_eq!(decode_text(&bytes).as_deref(), Ok("aé𝄞"), "{bytes:?}");
    }
    for bad in [&b"a\xff"[..], &[0xff, 0xfe, 0, 0xd8], &[0xff]] {
        assert_eq!(decode_text(bad), Err(NotText), "{bad:?}");
    }
}

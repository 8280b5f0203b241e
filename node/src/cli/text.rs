//! Decodes text files as UTF-8, or as UTF-16 with a byte-order mark, which PowerShell's `>` writes.

/// Returns the text without its byte-order mark.
pub fn decoded(bytes: &[u8]) -> Result<String, String> {
    let units = |unit: fn([u8; 2]) -> u16| {
        bytes[2..].chunks(2).map(move |pair| unit([pair[0], *pair.get(1).unwrap_or(&0)]))
    };
    let text = match bytes {
        [0xff, 0xfe, ..] => char::decode_utf16(units(u16::from_le_bytes)).collect::<Result<String, _>>().ok(),
        [0xfe, 0xff, ..] => char::decode_utf16(units(u16::from_be_bytes)).collect::<Result<String, _>>().ok(),
        _ => {
            std::str::from_utf8(bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes)).ok().map(str::to_owned)
        }
    };
    text.ok_or_else(|| "expected UTF-8, or UTF-16 with a byte-order mark".to_owned())
}

#[cfg(test)]
mod tests {
    use super::decoded;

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
            assert_eq!(decoded(&bytes).as_deref(), Ok("aé𝄞"), "{bytes:?}");
        }
        for bad in [&b"a\xff"[..], &[0xff, 0xfe, 0, 0xd8], &[0xff]] {
            assert!(decoded(bad).is_err(), "{bad:?}");
        }
    }
}

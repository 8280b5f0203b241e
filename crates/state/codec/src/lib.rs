//! Encodes everything that is stored or sent between nodes: one byte with the format version, then bincode.
//!
//! No other crate may use bincode, so that it can be replaced in one place. Decoding has a memory limit and
//! must consume every byte. Wire types are not recursive. Each record declares which format version added a
//! field (`domain::SinceFormat`).

/// The newest format version that this build reads and writes.
pub use domain::FORMAT as VERSION;
use domain::{FIRST_FORMAT, with_format_version, write_in_lowest_format};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The maximum size of an encoded value. Larger data is transferred as a blob.
pub const MAX_BYTES: usize = 16 * 1024 * 1024;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot decode {what}: it is empty")]
    Empty { what: &'static str },
    #[error(
        "cannot decode {what}: unsupported format version {found}, this build reads {FIRST_FORMAT} to \
         {VERSION}; a later release wrote the data, or it is damaged"
    )]
    Version { what: &'static str, found: u8 },
    #[error("cannot decode {what}: {found} bytes, the limit is {limit}")]
    TooLarge { what: &'static str, found: usize, limit: usize },
    #[error("cannot decode {what}: {left} bytes are left over")]
    Trailing { what: &'static str, left: usize },
    #[error("cannot decode {what}: {why}")]
    Malformed {
        what: &'static str,
        /// The error message from bincode.
        why: String,
    },
    #[error("cannot encode {what}: {why}")]
    Encode {
        what: &'static str,
        /// The error message from bincode.
        why: String,
    },
}

impl From<Error> for std::io::Error {
    fn from(error: Error) -> Self {
        std::io::Error::new(std::io::ErrorKind::InvalidData, error)
    }
}

fn config() -> impl bincode::config::Config {
    bincode::config::standard().with_limit::<MAX_BYTES>()
}

/// Large enough for most values, so that the buffer rarely has to grow while encoding.
const INITIAL_BUFFER_BYTES: usize = 1024;

/// Encodes a value, prefixed with the format version byte.
pub fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::with_capacity(INITIAL_BUFFER_BYTES);
    encode_into(value, &mut bytes)?;
    Ok(bytes)
}

/// Appends the encoded value to `bytes`.
///
/// # Errors
/// Fails if the value cannot be serialised. `bytes` may then end with a partly encoded value.
pub fn encode_into<T: Serialize>(value: &T, bytes: &mut Vec<u8>) -> Result<(), Error> {
    let before = bytes.len();
    write_in_lowest_format(|version| {
        bytes.truncate(before);
        bytes.push(version);
        bincode::serde::encode_into_std_write(value, &mut *bytes, config())
    })
    .map_err(encode_error::<T>)?;
    Ok(())
}

/// Returns the number of bytes that [`encode`] produces for a value.
pub fn encoded_len<T: Serialize>(value: &T) -> Result<u64, Error> {
    write_in_lowest_format(|_| {
        let mut counter = Counter(1);
        bincode::serde::encode_into_std_write(value, &mut counter, config()).map(|_| counter.0)
    })
    .map_err(encode_error::<T>)
}

fn encode_error<T>(error: bincode::error::EncodeError) -> Error {
    Error::Encode { what: std::any::type_name::<T>(), why: error.to_string() }
}

/// Like [`encoded_len`], for checks against a limit: a value that cannot be encoded exceeds every limit.
pub fn size_of<T: Serialize>(value: &T) -> u64 {
    encoded_len(value).unwrap_or(u64::MAX)
}

/// A writer that counts bytes and discards them.
struct Counter(u64);

impl std::io::Write for Counter {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0 += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// Decodes a value. Rejects input larger than `limit` or [`MAX_BYTES`].
///
/// Malformed input cannot cause a panic or unbounded memory use.
pub fn decode<T: DeserializeOwned>(bytes: &[u8], limit: usize) -> Result<T, Error> {
    let what = std::any::type_name::<T>();
    let limit = limit.min(MAX_BYTES);
    if bytes.len() > limit {
        return Err(Error::TooLarge { what, found: bytes.len(), limit });
    }
    let (version, rest) = bytes.split_first().ok_or(Error::Empty { what })?;
    if !(FIRST_FORMAT..=VERSION).contains(version) {
        return Err(Error::Version { what, found: *version });
    }
    let (value, used) = with_format_version(*version, || bincode::serde::decode_from_slice(rest, config()))
        .map_err(|e| Error::Malformed { what, why: e.to_string() })?;
    match rest.len() - used {
        0 => Ok(value),
        left => Err(Error::Trailing { what, left }),
    }
}

#[cfg(test)]
mod tests {
    use domain::SinceFormat;

    use super::*;

    #[test]
    fn bad_bytes_give_errors() -> Result<(), Error> {
        let good = encode(&("text".to_owned(), 7_u64))?;
        type Pair = (String, u64);
        assert_eq!(decode::<Pair>(&good, 100)?, ("text".to_owned(), 7));
        assert_eq!(encoded_len(&("text".to_owned(), 7_u64))?, good.len() as u64);
        assert!(matches!(decode::<Pair>(&[], 100), Err(Error::Empty { .. })));
        assert!(matches!(decode::<Pair>(&good, 3), Err(Error::TooLarge { limit: 3, .. })));
        let mut longer = good.clone();
        longer.push(0);
        assert!(matches!(decode::<Pair>(&longer, 100), Err(Error::Trailing { left: 1, .. })));
        let mut other = good.clone();
        other[0] = VERSION + 1;
        assert!(matches!(decode::<Pair>(&other, 100), Err(Error::Version { .. })));
        for cut in 1..good.len() {
            assert!(
                matches!(decode::<Pair>(&good[..cut], 100), Err(Error::Malformed { .. })),
                "cut at {cut}"
            );
        }
        Ok(())
    }

    /// A record of the first format version. Two fields were added later, one of them in a nested record.
    #[derive(Debug, Clone, Default, PartialEq, serde::Serialize, serde::Deserialize)]
    struct Outer {
        name: String,
        inner: Vec<Inner>,
        note: SinceFormat<2, Option<String>>,
    }

    #[derive(Debug, Clone, Default, PartialEq, serde::Serialize, serde::Deserialize)]
    struct Inner {
        size: u64,
        color: SinceFormat<2, u8>,
    }

    #[test]
    fn a_new_field_is_read_from_old_bytes_and_written_only_when_it_is_set() -> Result<(), Error> {
        let old = encode(&("a".to_owned(), vec![7_u64, 8]))?;
        let mut outer = Outer { name: "a".to_owned(), ..Outer::default() };
        outer.inner = [7, 8].map(|size| Inner { size, ..Inner::default() }).into();
        assert_eq!((old[0], decode::<Outer>(&old, 100)?), (1, outer.clone()));
        assert_eq!(encode(&outer)?, old);

        outer.inner[1].color = SinceFormat(9);
        let new = encode(&outer)?;
        assert_eq!((new[0], decode::<Outer>(&new, 100)?), (2, outer.clone()));
        assert_eq!(encoded_len(&outer)?, new.len() as u64);
        // Encoding appends and leaves the existing bytes as they are.
        let mut behind = b"before".to_vec();
        encode_into(&outer, &mut behind)?;
        assert_eq!(behind, [b"before", &new[..]].concat());
        // The next value is encoded in the first version again.
        assert_eq!(encode(&7_u8)?, [1, 7]);
        Ok(())
    }

    #[test]
    fn false_length_reserves_no_memory() {
        // The version, then a length of 2^63. A decoder without a limit would reserve that much memory and
        // abort.
        let mut bytes = vec![FIRST_FORMAT, 253];
        bytes.extend_from_slice(&(1_u64 << 63).to_le_bytes());
        assert!(matches!(decode::<Vec<u8>>(&bytes, 1000), Err(Error::Malformed { .. })));
        assert!(matches!(decode::<String>(&bytes, 1000), Err(Error::Malformed { .. })));
    }
}

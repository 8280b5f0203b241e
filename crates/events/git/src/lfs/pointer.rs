//! Parses Git LFS pointers, the small files that stand in for large files in a commit. The format is
//! specified in `docs/spec.md` of git-lfs.

/// Maximum size of a pointer, in bytes.
pub(super) const MAX_BYTES: u64 = 1024;
const FIRST_LINE: &str = "version https://git-lfs.github.com/spec/v1";

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Object {
    /// SHA-256 of the content, in hexadecimal.
    pub(super) oid: String,
    /// Size of the content, in bytes.
    pub(super) size: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PointerError {
    #[error("unknown line in the LFS pointer: {line:?}")]
    UnknownLine { line: String },
    #[error("the LFS pointer has no SHA-256 oid or no size")]
    Incomplete,
}

impl Object {
    /// Parses a pointer. None if the file is not a pointer.
    ///
    /// # Errors
    /// Fails if the pointer is malformed.
    pub(super) fn parse_pointer(bytes: &[u8]) -> Result<Option<Self>, PointerError> {
        let Some(rest) = bytes.strip_prefix(FIRST_LINE.as_bytes()).and_then(|rest| rest.strip_prefix(b"\n"))
        else {
            return Ok(None);
        };
        let mut oid = None;
        let mut size = None;
        for line in String::from_utf8_lossy(rest).lines() {
            match line.split_once(' ') {
                Some(("oid", value)) => {
                    oid = value.strip_prefix("sha256:").filter(|oid| is_oid(oid)).map(str::to_owned)
                }
                Some(("size", value)) => size = value.parse().ok(),
                _ => return Err(PointerError::UnknownLine { line: line.to_owned() }),
            }
        }
        match (oid, size) {
            (Some(oid), Some(size)) => Ok(Some(Self { oid, size })),
            _ => Err(PointerError::Incomplete),
        }
    }
}

fn is_oid(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|b| b.is_ascii_digit() || (b'a'..=b'f').contains(&b))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pointer_is_known_and_every_other_file_stands_for_itself() {
        let oid = "ab".repeat(32);
        let good = format!("{FIRST_LINE}\noid sha256:{oid}\nsize 12\n");
        assert_eq!(Object::parse_pointer(good.as_bytes()), Ok(Some(Object { oid: oid.clone(), size: 12 })));
        for other in ["", "x", "version https://git-lfs.github.com/spec/v2\n"] {
            assert_eq!(Object::parse_pointer(other.as_bytes()), Ok(None), "{other:?}");
        }
        let extension = format!("ext-0-x sha256:{oid}");
        for (bad, error) in [
            (format!("oid sha256:{oid}\nsize -1\n"), PointerError::Incomplete),
            (format!("oid sha256:{oid}\n"), PointerError::Incomplete),
            ("oid sha256:../../x\nsize 1\n".to_owned(), PointerError::Incomplete),
            (format!("oid md5:{oid}\nsize 1\n"), PointerError::Incomplete),
            (
                format!("{extension}\noid sha256:{oid}\nsize 1\n"),
                PointerError::UnknownLine { line: extension },
            ),
        ] {
            assert_eq!(
                Object::parse_pointer(format!("{FIRST_LINE}\n{bad}").as_bytes()),
                Err(error),
                "{bad:?}"
            );
        }
    }
}

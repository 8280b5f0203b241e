//! Reads and decodes the input files given on the command line.

use std::borrow::Cow;
use std::io::Read;
use std::path::Path;

use super::Failure;
use api_model::dto::MAX_SECRET_BYTES;
use common::encoding;
use sha2::{Digest as _, Sha256};

/// Reads a file, or stdin if the path is `-`.
pub fn read_bytes(path: &Path) -> Result<Vec<u8>, Failure> {
    let read = || {
        if path != Path::new("-") {
            return std::fs::read(path);
        }
        let mut bytes = Vec::new();
        std::io::stdin().read_to_end(&mut bytes).map(|_| bytes)
    };
    read().map_err(|source| Failure::ReadInput { path: path.to_owned(), source })
}

pub fn read_text(path: &Path) -> Result<String, Failure> {
    encoding::decode(&read_bytes(path)?).map(Cow::into_owned).map_err(|why| invalid_file(path, why))
}

/// Returns the text itself, or for `@FILE` that of the file.
pub fn text_or_file(text: &str) -> Result<String, Failure> {
    text.strip_prefix('@').map_or_else(|| Ok(text.to_owned()), |path| read_text(Path::new(path)))
}

pub fn invalid_file(path: &Path, why: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Failure {
    Failure::ReadInput {
        path: path.to_owned(),
        source: std::io::Error::new(std::io::ErrorKind::InvalidData, why),
    }
}

/// Returns the SHA-256 of a file in hexadecimal.
pub fn hash_file(path: &Path) -> Result<String, Failure> {
    let hash = || {
        let mut file = std::fs::File::open(path)?;
        let mut digest = Sha256::new();
        let mut block = vec![0; 64 * 1024];
        while let read @ 1.. = file.read(&mut block)? {
            digest.update(&block[..read]);
        }
        Ok(hex::encode(digest.finalize()))
    };
    hash().map_err(|source| Failure::ReadInput { path: path.to_owned(), source })
}

/// Reads a secret from a file. Strips the byte-order mark and trailing newlines that editors add.
pub fn read_secret_file(path: &Path) -> Result<String, Failure> {
    let file = std::fs::File::open(path);
    read_secret(file.map_err(|source| Failure::ReadInput { path: path.to_owned(), source })?, path)
}

/// Reads a secret and strips its byte-order mark and trailing newlines. `path` is used only in errors.
pub fn read_secret(from: impl Read, path: &Path) -> Result<String, Failure> {
    let mut text = String::new();
    // Read slightly past the size limit, so that the API rejects an oversized value and reports the limit.
    let limit = MAX_SECRET_BYTES as u64 + 6;
    let read = from.take(limit).read_to_string(&mut text);
    read.map_err(|source| Failure::ReadInput { path: path.to_owned(), source })?;
    Ok(common::text::trim_secret(&text).to_owned())
}

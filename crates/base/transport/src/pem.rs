//! Reads certificates and keys from PEM files.

use std::path::Path;

use common::error::Cause;
use rustls_pki_types::pem::{self, PemObject};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

use crate::Error;

pub(crate) fn bad_file(path: &Path, why: impl Into<Cause>) -> Error {
    Error::BadFile { path: path.to_owned(), why: why.into() }
}

pub(crate) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, Error> {
    CertificateDer::pem_slice_iter(read(path)?.as_bytes())
        .collect::<Result<_, _>>()
        .map_err(|e| damaged(path, &e))
}

pub(crate) fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, Error> {
    let text = read(path)?;
    PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|error| match error {
        _ if text.contains("ENCRYPTED") => {
            bad_file(path, "the key has a passphrase; remove it with `openssl pkey`")
        }
        pem::Error::NoItemsFound => bad_file(path, "holds no private key in PEM format"),
        error => damaged(path, &error),
    })
}

/// Builds an error without the PEM library's message, which could quote bytes of a private key.
fn damaged(path: &Path, error: &pem::Error) -> Error {
    match error {
        pem::Error::MissingSectionEnd { .. } => bad_file(path, "is incomplete: a line -----END is missing"),
        _ => bad_file(path, "is damaged: expected base64 between the lines -----BEGIN and -----END"),
    }
}

/// Reads a PEM file and removes byte order marks and spaces around lines. Also splits PEM blocks that were
/// concatenated without a line break, because the parser would silently skip the second block.
fn read(path: &Path) -> Result<String, Error> {
    let bytes = std::fs::read(path).map_err(|source| Error::File {
        action: "read",
        path: path.to_owned(),
        source,
    })?;
    let text = common::encoding::decode_lossy(&bytes)
        .replace('\u{feff}', "")
        .replace("----------BEGIN", "-----\n-----BEGIN");
    Ok(text.split(['\r', '\n']).flat_map(|line| [line.trim(), "\n"]).collect())
}

//! The cluster's own certificate authority (CA). Creates the CA's key and certificate, and issues node
//! certificates.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair, KeyUsagePurpose};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use sha2::{Digest, Sha256};
use time::{Duration, OffsetDateTime};

use crate::{Error, Files, PeerName};

mod https;
mod signer;

pub use signer::{MAX_REQUEST_BYTES, Signer, check_request};

/// A DNS name in every node's certificate. It lets a node verify a seed whose name it does not know yet.
pub(crate) const CLUSTER_DNS: &str = "cluster.troupe";
const CA_DAYS: i64 = 3650;
/// The usual lifetime of a node's certificate.
pub const CERTIFICATE_DAYS: i64 = 825;

fn issue_error(error: rcgen::Error) -> Error {
    Error::Issue { source: error }
}

/// Returns the SHA-256 of a DER-encoded certificate. A joining node uses it to recognise the cluster's CA.
#[must_use]
pub fn fingerprint(certificate: &[u8]) -> [u8; 32] {
    Sha256::digest(certificate).into()
}

/// Returns whether a PEM file can be read, and has the certificate with this fingerprint.
#[must_use]
pub fn bundle_has(path: &Path, wanted: [u8; 32]) -> bool {
    let text = fs::read(path).unwrap_or_default();
    CertificateDer::pem_slice_iter(&text).map_while(Result::ok).any(|one| fingerprint(&one) == wanted)
}

/// Creates the certificate and the key of a CA, in PEM format.
pub fn generate() -> Result<(String, String), Error> {
    let key = KeyPair::generate().map_err(issue_error)?;
    let mut params = CertificateParams::new(Vec::new()).map_err(issue_error)?;
    params.distinguished_name.push(DnType::CommonName, "Troupe cluster CA");
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    set_validity(&mut params, OffsetDateTime::now_utc(), CA_DAYS);
    let certificate = params.self_signed(&key).map_err(issue_error)?;
    Ok((certificate.pem(), key.serialize_pem()))
}

/// Creates a CA in `dir`: `ca.pem` and `ca-key.pem` (mode 0600), valid for ten years.
///
/// # Errors
/// [`Error::Exists`] when one of the files exists. Nothing is written then, because a second CA would split
/// the cluster.
pub fn init(dir: &Path) -> Result<(), Error> {
    let certificate_path = dir.join("ca.pem");
    let key_path = dir.join("ca-key.pem");
    check_absent([&certificate_path, &key_path])?;
    let (certificate, key) = generate()?;
    fs::create_dir_all(dir).map_err(|source| Error::File {
        action: "create",
        path: dir.to_owned(),
        source,
    })?;
    write_new(&key_path, &key, 0o600)?;
    write_new(&certificate_path, &certificate, 0o644)
}

/// Creates a node's key and certificate with the CA in `ca_dir`: `NAME.pem` and `NAME-key.pem` (mode 0600) in
/// `out`. Adds a copy of `ca.pem` if there is none. `days` may be negative, for tests of expiry.
///
/// # Errors
/// See [`Signer::load`] and [`install`]. Nothing is written after an error of either.
pub fn issue(ca_dir: &Path, out: &Path, name: &PeerName, days: i64) -> Result<Files, Error> {
    let files = files(out, name);
    check_absent([&files.cert, &files.key])?;
    let signer = Signer::load(&ca_dir.join("ca.pem"), &ca_dir.join("ca-key.pem"))?;
    let request = request(name)?;
    let certificate = signer.sign(&request.csr_pem, name, days)?;
    install(out, name, &request.key_pem, &certificate, signer.bundle())
}

/// A joining node's private key and certificate request. Only the request is sent to the CA; the key never
/// leaves the node.
#[derive(Clone)]
pub struct Request {
    /// The private key (PKCS #8).
    pub key_pem: String,
    pub csr_pem: String,
}

/// Debug output must not contain the key.
impl std::fmt::Debug for Request {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Request").field("csr_pem", &self.csr_pem).finish_non_exhaustive()
    }
}

/// Creates a key and a certificate request for `name`. The request proves that its sender has the key.
pub fn request(name: &PeerName) -> Result<Request, Error> {
    request_for(name, &KeyPair::generate().map_err(issue_error)?)
}

fn request_for(name: &PeerName, key: &KeyPair) -> Result<Request, Error> {
    let mut params = CertificateParams::new(vec![name.dns()]).map_err(issue_error)?;
    params.distinguished_name.push(DnType::CommonName, name.as_str());
    let csr = params.serialize_request(key).and_then(|csr| csr.pem()).map_err(issue_error)?;
    Ok(Request { key_pem: key.serialize_pem(), csr_pem: csr })
}

/// Writes a node's key (mode 0600) and certificate to `out`, with the same file names as [`issue`]. Also
/// writes the CA's certificate if it is missing.
///
/// # Errors
/// Fails with [`Error::Exists`], and writes nothing, if `out` already has a certificate or key for the node.
pub fn install(
    out: &Path,
    name: &PeerName,
    key_pem: &str,
    certificate_pem: &str,
    ca_pem: &str,
) -> Result<Files, Error> {
    let files = files(out, name);
    check_absent([&files.cert, &files.key])?;
    fs::create_dir_all(out).map_err(|source| Error::File {
        action: "create",
        path: out.to_owned(),
        source,
    })?;
    write_new(&files.key, key_pem, 0o600)?;
    write_new(&files.cert, certificate_pem, 0o644)?;
    if !files.ca.exists() {
        write_new(&files.ca, ca_pem, 0o644)?;
    }
    Ok(files)
}

fn files(out: &Path, name: &PeerName) -> Files {
    Files {
        ca: out.join("ca.pem"),
        cert: out.join(format!("{name}.pem")),
        key: out.join(format!("{name}-key.pem")),
    }
}

/// Makes the certificate valid until `days` after `now`. It is valid from 1970 on: a later start protects nothing
/// within one cluster, and would lock out machines whose clocks are behind the signer's.
fn set_validity(params: &mut CertificateParams, now: OffsetDateTime, days: i64) {
    params.not_before = OffsetDateTime::UNIX_EPOCH;
    params.not_after = now + Duration::days(days);
}

/// Fails if either file exists, even as a dangling symbolic link. Call this before writing, so that a
/// conflict cannot leave a key without its certificate.
fn check_absent(paths: [&Path; 2]) -> Result<(), Error> {
    for path in paths {
        match fs::symlink_metadata(path) {
            Ok(_) => return Err(Error::Exists { path: path.to_owned() }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(source) => return Err(Error::File { action: "look for", path: path.to_owned(), source }),
        }
    }
    Ok(())
}

fn write_new(path: &Path, text: &str, mode: u32) -> Result<(), Error> {
    let mut file =
        OpenOptions::new().write(true).create_new(true).mode(mode).open(path).map_err(|source| {
            if source.kind() == io::ErrorKind::AlreadyExists {
                Error::Exists { path: path.to_owned() }
            } else {
                Error::File { action: "create", path: path.to_owned(), source }
            }
        })?;
    file.write_all(text.as_bytes()).and_then(|()| file.sync_all()).map_err(|source| Error::File {
        action: "write",
        path: path.to_owned(),
        source,
    })
}

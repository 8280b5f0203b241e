//! Signs node certificates with the CA's key.
//!
//! Only the public key is taken from a certificate request. Requested names, key usages and CA flags are
//! ignored.

use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use common::error::Cause;
use rcgen::{
    CertificateParams, CertificateSigningRequestParams, DnType, ExtendedKeyUsagePurpose, Issuer, KeyPair,
    KeyUsagePurpose, PublicKeyData,
};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, CertificateSigningRequestDer};
use time::OffsetDateTime;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::{CERTIFICATE_DAYS, CLUSTER_DNS, fingerprint, issue_error, request_for, set_validity};
use crate::pem::bad_file;
use crate::{Error, Files, PeerName};

pub const MAX_REQUEST_BYTES: usize = 16 * 1024;

pub struct Signer {
    pub(super) issuer: Issuer<'static, KeyPair>,
    pub(super) certificate: CertificateDer<'static>,
    /// When the CA's certificate expires. Issued certificates expire no later than this.
    pub(super) until: OffsetDateTime,
    bundle: String,
    ca_path: PathBuf,
    key_path: PathBuf,
    pub(super) now: Arc<dyn Fn() -> SystemTime + Send + Sync>,
}

/// Debug output must not contain the key.
impl fmt::Debug for Signer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Signer").field("until", &self.until).finish_non_exhaustive()
    }
}

/// Validates a certificate request as [`Signer::sign`] does, but does not need the CA's key.
pub fn check_request(csr_pem: &str) -> Result<(), Error> {
    read_request(csr_pem).map(drop)
}

fn read_request(csr_pem: &str) -> Result<CertificateSigningRequestParams, Error> {
    let refused = |why: Cause| Error::Request { why };
    if csr_pem.len() > MAX_REQUEST_BYTES {
        let why = format!("it is too large: {} bytes, the limit is {MAX_REQUEST_BYTES}", csr_pem.len());
        return Err(refused(why.into()));
    }
    let der =
        CertificateSigningRequestDer::from_pem_slice(csr_pem.as_bytes()).map_err(|e| refused(e.into()))?;
    // Parsing also verifies the request's signature.
    CertificateSigningRequestParams::from_der(&der).map_err(|e| refused(e.into()))
}

fn read(path: &Path) -> Result<String, Error> {
    fs::read_to_string(path).map_err(|source| Error::File { action: "read", path: path.to_owned(), source })
}

impl Signer {
    /// Reads the CA's certificate and key. During a CA rotation the file holds several certificates, and the
    /// signer uses the certificate that matches the key.
    ///
    /// # Errors
    /// [`Error::WrongKey`] when the key belongs to none of the certificates, [`Error::NotValidNow`] when its
    /// certificate has expired.
    pub fn load(ca: &Path, key: &Path) -> Result<Self, Error> {
        let bundle = read(ca)?;
        let pair = KeyPair::from_pem(&read(key)?).map_err(|e| bad_file(key, e))?;
        let mut refused = Error::WrongKey { key: key.to_owned(), cert: ca.to_owned() };
        for der in CertificateDer::pem_slice_iter(bundle.as_bytes()) {
            let der = der.map_err(|e| bad_file(ca, e))?;
            let (_, parsed) = X509Certificate::from_der(&der).map_err(|e| bad_file(ca, e))?;
            if parsed.public_key().subject_public_key.data.as_ref() != pair.der_bytes() {
                continue;
            }
            let validity = parsed.validity();
            let until = validity.not_after.to_datetime();
            if until < OffsetDateTime::now_utc() {
                let from = validity.not_before.to_string();
                let to = validity.not_after.to_string();
                refused = Error::NotValidNow { path: ca.to_owned(), from, to };
                continue;
            }
            let issuer = Issuer::from_ca_cert_der(&der, pair).map_err(issue_error)?;
            return Ok(Self {
                issuer,
                certificate: der,
                until,
                bundle,
                ca_path: ca.to_owned(),
                key_path: key.to_owned(),
                now: Arc::new(SystemTime::now),
            });
        }
        Err(refused)
    }

    /// Makes the lifetime of certificates count by this clock, instead of the machine's.
    #[must_use]
    pub fn with_clock(self, now: impl Fn() -> SystemTime + Send + Sync + 'static) -> Self {
        Self { now: Arc::new(now), ..self }
    }

    /// Reads the same files again, because the CA may have been replaced.
    ///
    /// # Errors
    /// See [`Signer::load`].
    pub fn reload(&self) -> Result<Self, Error> {
        Ok(Self { now: Arc::clone(&self.now), ..Self::load(&self.ca_path, &self.key_path)? })
    }

    /// Returns the fingerprint of the CA certificate that this signer uses.
    #[must_use]
    pub fn fingerprint(&self) -> [u8; 32] {
        fingerprint(&self.certificate)
    }

    /// Returns all CA certificates in PEM format, to be saved as a node's `ca.pem`.
    #[must_use]
    pub fn bundle(&self) -> &str {
        &self.bundle
    }

    /// Returns a new certificate for a node's name and key if less than a third of the usual lifetime is left, and the
    /// CA lasts longer. Also replaces one that is not valid yet, because a wrong clock has dated it. The key stays, so that only one file changes.
    pub fn renew(&self, Files { cert, key, .. }: &Files) -> Result<Option<String>, Error> {
        let der = CertificateDer::from_pem_slice(read(cert)?.as_bytes()).map_err(|e| bad_file(cert, e))?;
        let (_, old) = X509Certificate::from_der(&der).map_err(|e| bad_file(cert, e))?;
        let until = old.validity().not_after.to_datetime();
        let now = OffsetDateTime::from((self.now)());
        let ends_soon = until < self.until && (until - now).whole_days() < CERTIFICATE_DAYS / 3;
        let is_valid_yet = old.validity().not_before.to_datetime() <= now;
        if is_valid_yet && !ends_soon {
            return Ok(None);
        }
        let name = old.subject().iter_common_name().find_map(|name| name.as_str().ok()?.parse().ok());
        let name = name.ok_or_else(|| bad_file(cert, "it names no node"))?;
        let key = KeyPair::from_pem(&read(key)?).map_err(|e| bad_file(key, e))?;
        self.sign(&request_for(&name, &key)?.csr_pem, &name, CERTIFICATE_DAYS).map(Some)
    }

    /// Issues a PEM certificate for the node `expected` and the request's public key. The certificate expires
    /// after `days`, or with the CA's certificate if that is sooner.
    ///
    /// # Errors
    /// [`Error::Request`] when the request is too large, malformed, or not signed with its own key.
    pub fn sign(&self, csr_pem: &str, expected: &PeerName, days: i64) -> Result<String, Error> {
        let mut params =
            CertificateParams::new(vec![expected.dns(), CLUSTER_DNS.to_owned()]).map_err(issue_error)?;
        params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        self.issue(params, csr_pem, expected, days)
    }

    /// Issues a worker's certificate. It names no node and is only for clients, so no release takes it for a peer's.
    pub fn sign_worker(&self, csr_pem: &str, id: &PeerName) -> Result<String, Error> {
        let params = CertificateParams::new(vec![id.worker_dns()]).map_err(issue_error)?;
        self.issue(params, csr_pem, id, CERTIFICATE_DAYS)
    }

    fn issue(
        &self,
        mut params: CertificateParams,
        csr_pem: &str,
        expected: &PeerName,
        days: i64,
    ) -> Result<String, Error> {
        let asked = read_request(csr_pem)?.public_key;
        params.distinguished_name.push(DnType::CommonName, expected.as_str());
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages.push(ExtendedKeyUsagePurpose::ClientAuth);
        params.use_authority_key_identifier_extension = true;
        set_validity(&mut params, (self.now)().into(), days);
        params.not_after = params.not_after.min(self.until);
        let certificate = params.signed_by(&asked, &self.issuer).map_err(issue_error)?;
        Ok(certificate.pem())
    }
}

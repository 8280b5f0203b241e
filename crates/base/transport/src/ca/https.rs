//! The certificate that a peer issues to itself for its HTTP port.

use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, KeyPair, KeyUsagePurpose};
use rustls::client::verify_server_name;
use rustls::server::ParsedCertificate;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, ServerName};
use time::{Duration, OffsetDateTime};
use x509_parser::prelude::{FromDer, X509Certificate};

use super::{CLUSTER_DNS, Signer, issue_error};
use crate::Error;

/// Apple's systems accept at most 825 days from the first day to the last.
const DAYS: i64 = 790;
/// Allows for clocks that are behind.
const DAYS_BEFORE: i64 = 30;

impl Signer {
    /// Returns a new certificate for `hosts`, followed by the CA's certificate and the new key, in PEM format. Returns
    /// None if `current` is still right, because browsers warn again about each new certificate.
    pub fn renew_for_https(&self, current: &[u8], hosts: &[String]) -> Result<Option<String>, Error> {
        let valid = hosts.iter().map(String::as_str).filter(|host| ServerName::try_from(*host).is_ok());
        let names = Vec::from_iter(valid.chain([CLUSTER_DNS]).map(str::to_owned));
        let now = OffsetDateTime::from((self.now)());
        if self.is_current(current, &names, now) {
            return Ok(None);
        }

        let mut params = CertificateParams::new(names.clone()).map_err(issue_error)?;
        params.distinguished_name.push(DnType::CommonName, &names[0]);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        params.not_before = now - Duration::days(DAYS_BEFORE);
        params.not_after = self.until.min(now + Duration::days(DAYS));

        let key = KeyPair::generate().map_err(issue_error)?;
        let certificate = params.signed_by(&key, &self.issuer).map_err(issue_error)?;
        Ok(Some(format!("{}{}\n{}", certificate.pem(), self.bundle(), key.serialize_pem())))
    }

    fn is_current(&self, pem: &[u8], names: &[String], now: OffsetDateTime) -> bool {
        let Ok(der) = CertificateDer::from_pem_slice(pem) else { return false };
        let (Ok((_, own)), Ok((_, ca)), Ok(parsed)) = (
            X509Certificate::from_der(&der),
            X509Certificate::from_der(&self.certificate),
            ParsedCertificate::try_from(&der),
        ) else {
            return false;
        };

        let has_name = |name: &String| {
            ServerName::try_from(name.as_str()).is_ok_and(|name| verify_server_name(&parsed, &name).is_ok())
        };
        let until = own.validity().not_after.to_datetime();
        let ends_soon = until < self.until && (until - now).whole_days() < DAYS / 3;
        own.verify_signature(Some(ca.public_key())).is_ok()
            && names.iter().all(has_name)
            && own.validity().not_before.to_datetime() <= now
            && !ends_soon
    }
}

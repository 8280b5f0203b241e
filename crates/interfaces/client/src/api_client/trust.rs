//! Decides which HTTPS servers get a token: the nodes of the CA that a token or a link marks, and servers whose
//! certificate this machine trusts.

use std::sync::{Arc, OnceLock};

use domain::{CLUSTER_DNS, CaMark};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use rustls_platform_verifier::Verifier;
use sha2::{Digest as _, Sha256};

/// Those of the link and of the token. After the CA is replaced, only one may be current.
pub(super) type Marks = [Option<CaMark>; 2];

pub(super) fn settings(marks: Marks) -> Result<ClientConfig, Error> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let trust = Trust { marks, provider: Arc::clone(&provider), machine: OnceLock::new() };
    Ok(ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(trust))
        .with_no_client_auth())
}

#[derive(Debug)]
struct Trust {
    marks: Marks,
    provider: Arc<CryptoProvider>,
    /// Loaded on first use, because reading the machine's CAs takes longer than most commands. None if it has none.
    machine: OnceLock<Option<Verifier>>,
}

impl Trust {
    fn is_marked(&self, certificate: &CertificateDer<'_>) -> bool {
        self.marks.contains(&Some(CaMark::of(Sha256::digest(certificate).into())))
    }

    fn verifier_of(&self, ca: &CertificateDer<'_>) -> Result<Arc<WebPkiServerVerifier>, Error> {
        let mut roots = RootCertStore::empty();
        roots.add(ca.clone().into_owned())?;
        WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&self.provider))
            .build()
            .map_err(|error| Error::General(error.to_string()))
    }
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if let Some(ca) = intermediates.iter().find(|shown| self.is_marked(shown)) {
            // Only peers have this name, and any peer may get the token, at whichever address it is reached.
            let any_peer = ServerName::try_from(CLUSTER_DNS).map_err(|_| Error::UnsupportedNameType)?;
            return self.verifier_of(ca)?.verify_server_cert(end_entity, &[], &any_peer, ocsp_response, now);
        }

        let machine = self.machine.get_or_init(|| Verifier::new(Arc::clone(&self.provider)).ok());
        let machine = machine.as_ref().ok_or(CertificateError::UnknownIssuer)?;
        machine.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, cert, dss, &self.provider.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, cert, dss, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

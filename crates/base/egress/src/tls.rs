//! The CAs that HTTP clients trust.

use reqwest::{Certificate, Client, ClientBuilder};

/// Begins a client that trusts the CAs in `pem` besides those of the machine.
pub(crate) fn trusting(pem: &str) -> ClientBuilder {
    // This fails only if a TLS crypto provider is already installed, which is fine.
    drop(rustls::crypto::ring::default_provider().install_default());
    Client::builder().tls_certs_merge(Certificate::from_pem_bundle(pem.as_bytes()).unwrap_or_default())
}

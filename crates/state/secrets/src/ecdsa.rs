//! Signs and verifies with ECDSA, P-256 and SHA-256, which is what cosign uses by default.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::rand::SystemRandom;
use ring::signature::{
    ECDSA_P256_SHA256_ASN1, ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair as _, UnparsedPublicKey,
};

/// What precedes the point in the DER form of every such public key (RFC 5480).
const KEY_INFO_PREFIX: &[u8] = b"\x30\x59\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07\x03\x42\x00";
const POINT_BYTES: usize = 65;
const BEGIN: &str = "-----BEGIN PUBLIC KEY-----";
const END: &str = "-----END PUBLIC KEY-----";

/// A private key. Clones are cheap.
#[derive(Clone)]
pub struct EcdsaKey(Arc<EcdsaKeyPair>);

impl EcdsaKey {
    /// Creates a key, and its text for [`Self::parse`]. Returns None if the system's random number generator fails.
    #[must_use]
    pub fn generate() -> Option<(String, Self)> {
        let text = STANDARD.encode(
            EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, &SystemRandom::new()).ok()?,
        );
        Self::parse(&text).map(|key| (text, key))
    }

    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let key = EcdsaKeyPair::from_pkcs8(
            &ECDSA_P256_SHA256_ASN1_SIGNING,
            &STANDARD.decode(text).ok()?,
            &SystemRandom::new(),
        );
        key.ok().map(Arc::new).map(Self)
    }

    #[must_use]
    pub fn public(&self) -> EcdsaPublicKey {
        EcdsaPublicKey(self.0.public_key().as_ref().into())
    }

    /// Returns None if the system's random number generator fails.
    #[must_use]
    pub fn sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        Some(self.0.sign(&SystemRandom::new(), message).ok()?.as_ref().to_vec())
    }
}

/// An uncompressed point.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EcdsaPublicKey(pub Arc<[u8]>);

impl EcdsaPublicKey {
    /// Reads one or more keys in PEM format.
    ///
    /// # Errors
    /// Says why the text has no such keys.
    pub fn parse_all(text: &str) -> Result<Vec<Self>, &'static str> {
        let mut keys = Vec::new();
        for block in text.split(BEGIN).skip(1) {
            let (body, _) = block.split_once(END).ok_or("expected a line with END PUBLIC KEY")?;
            let der = STANDARD
                .decode(String::from_iter(body.split_whitespace()))
                .map_err(|_| "expected base64 in the key")?;
            let point = der.strip_prefix(KEY_INFO_PREFIX).filter(|point| point.len() == POINT_BYTES);
            keys.push(Self(point.ok_or("expected an ECDSA key for the curve P-256")?.into()));
        }
        if keys.is_empty() { Err("expected a line with BEGIN PUBLIC KEY") } else { Ok(keys) }
    }

    #[must_use]
    pub fn to_pem(&self) -> String {
        let der = [KEY_INFO_PREFIX, &self.0].concat();
        let lines = String::from_iter(der.chunks(48).map(|line| STANDARD.encode(line) + "\n"));
        format!("{BEGIN}\n{lines}{END}\n")
    }

    #[must_use]
    pub fn name(&self) -> String {
        crate::key_name(&self.0)
    }

    #[must_use]
    pub fn has_signed(&self, message: &[u8], signature: &[u8]) -> bool {
        UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, &self.0).verify(message, signature).is_ok()
    }
}

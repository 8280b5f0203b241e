//! Signs JSON Web Tokens with RSA: those of a GitHub App, and the identity tokens of jobs.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use ring::rand::SystemRandom;
use ring::signature::{RSA_PKCS1_SHA256, RsaKeyPair, RsaPublicKeyComponents};
use rsa::RsaPrivateKey;
use rsa::pkcs8::{EncodePrivateKey as _, LineEnding};
use rsa::rand_core::OsRng;
use sha2::{Digest, Sha256};

#[derive(Debug, thiserror::Error)]
pub enum SigningKeyError {
    #[error("cannot read the private key {}: {source}", path.display())]
    Unreadable { path: PathBuf, source: std::io::Error },
    /// The message names the file, but must not show its content.
    #[error("cannot read a private RSA key in PEM format from {}: {why}", path.display())]
    Invalid { path: PathBuf, why: RsaKeyError },
}

/// Why a text is no private RSA key, or why no key can be created. No message shows the key.
#[derive(Debug, thiserror::Error)]
pub enum RsaKeyError {
    #[error("there is no line with BEGIN")]
    NoBegin,
    #[error("the line with BEGIN is incomplete")]
    IncompleteBegin,
    #[error("there is no line with END")]
    NoEnd,
    #[error(transparent)]
    Base64(#[from] base64::DecodeError),
    #[error("expected an unencrypted RSA key, found {found:?}")]
    OtherKind { found: String },
    #[error("{0}")]
    Rejected(ring::error::KeyRejected),
    #[error(transparent)]
    Generate(#[from] rsa::Error),
    #[error(transparent)]
    Encode(#[from] rsa::pkcs8::Error),
}

/// A private RSA key. Clones share the key and are cheap.
#[derive(Clone)]
pub struct SigningKey(Arc<RsaKeyPair>);

impl fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SigningKey")
    }
}

impl SigningKey {
    /// Reads an unencrypted PEM key in PKCS #1 format, as GitHub issues it, or in PKCS #8 format. Blocking.
    ///
    /// # Errors
    /// Returns [`SigningKeyError`] if the file is unreadable or holds no such key.
    pub fn read(path: &Path) -> Result<Self, SigningKeyError> {
        let text = std::fs::read_to_string(path)
            .map_err(|source| SigningKeyError::Unreadable { path: path.to_owned(), source })?;
        Self::parse(&text).map_err(|why| SigningKeyError::Invalid { path: path.to_owned(), why })
    }

    /// Reads the text of such a file.
    ///
    /// # Errors
    /// Returns the reason why the text is no such key.
    pub fn parse(text: &str) -> Result<Self, RsaKeyError> {
        let begin = text.split("-----BEGIN ").nth(1).ok_or(RsaKeyError::NoBegin)?;
        let (kind, rest) = begin.split_once("-----").ok_or(RsaKeyError::IncompleteBegin)?;
        let (body, _) = rest.split_once("-----END ").ok_or(RsaKeyError::NoEnd)?;
        let body: String = body.split_whitespace().collect();
        let der = STANDARD.decode(body)?;
        let key = match kind {
            "RSA PRIVATE KEY" => RsaKeyPair::from_der(&der),
            "PRIVATE KEY" => RsaKeyPair::from_pkcs8(&der),
            other => return Err(RsaKeyError::OtherKind { found: other.to_owned() }),
        };
        key.map(|key| Self(Arc::new(key))).map_err(RsaKeyError::Rejected)
    }

    /// Creates a key of 2,048 bits, and its text for [`Self::parse`]. Blocking.
    ///
    /// # Errors
    /// Returns the library's reason if it cannot create or encode a key.
    pub fn generate() -> Result<(String, Self), RsaKeyError> {
        // ring signs with RSA keys, but creates none.
        let key = RsaPrivateKey::new(&mut OsRng, 2048)?;
        let text = key.to_pkcs8_pem(LineEnding::LF)?;
        Self::parse(&text).map(|key| (text.to_string(), key))
    }

    /// Returns the modulus and the exponent, big-endian.
    #[must_use]
    pub fn public_numbers(&self) -> (Vec<u8>, Vec<u8>) {
        let RsaPublicKeyComponents { n, e } = self.0.public().into();
        (n, e)
    }

    /// Signs a header and claims in JSON with RS256. Returns None if the system's random number generator fails.
    #[must_use]
    pub fn sign_jwt(&self, header: &str, claims: &str) -> Option<String> {
        let text = format!("{}.{}", URL_SAFE_NO_PAD.encode(header), URL_SAFE_NO_PAD.encode(claims));
        let mut signature = vec![0; self.0.public().modulus_len()];
        self.0.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), text.as_bytes(), &mut signature).ok()?;
        Some(format!("{text}.{}", URL_SAFE_NO_PAD.encode(signature)))
    }
}

/// Returns the name of the key with this modulus or point.
#[must_use]
pub fn key_name(public: &[u8]) -> String {
    hex::encode(&Sha256::digest(public)[..16])
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use ring::signature::{KeyPair, RSA_PKCS1_2048_8192_SHA256, UnparsedPublicKey};

    use super::*;

    type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

    #[test]
    fn keys_in_both_formats_sign() -> Result {
        let dir = tempfile::tempdir()?;
        for format in ["PEM", "PKCS8"] {
            let file = dir.path().join(format);
            let args = ["-q", "-t", "rsa", "-b", "2048", "-m", format, "-N", "", "-f"];
            assert!(Command::new("ssh-keygen").args(args).arg(&file).status()?.success());
            let key = SigningKey::read(&file)?;
            let token = key.sign_jwt("a", "b").ok_or("no signature")?;
            let signature = URL_SAFE_NO_PAD.decode(token.strip_prefix("YQ.Yg.").ok_or("wrong parts")?)?;
            let public = UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA256, key.0.public_key().as_ref());
            assert!(
                public.verify(b"YQ.Yg", &signature).is_ok() && public.verify(b"YQ.YQ", &signature).is_err()
            );
        }
        Ok(())
    }

    #[test]
    fn other_files_are_refused_with_the_reason() {
        let why = |text: &str| SigningKey::parse(text).unwrap_err().to_string();
        assert!(why("ssh-rsa AAAA").contains("no line with BEGIN"));
        assert!(why("-----BEGIN OPENSSH PRIVATE KEY-----\nAAAA\n-----END X").contains("OPENSSH"));
        assert!(!why("-----BEGIN PRIVATE KEY-----\nAAAA\n-----END").is_empty());
    }
}

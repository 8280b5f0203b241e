//! Creates RSA signatures, which a GitHub App needs to authenticate.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::rand::SystemRandom;
use ring::signature::{RSA_PKCS1_SHA256, RsaKeyPair};

#[derive(Debug, thiserror::Error)]
pub enum SigningKeyError {
    #[error("cannot read the private key {}: {source}", path.display())]
    Unreadable { path: PathBuf, source: std::io::Error },
    /// The message names the file, but must not show its content.
    #[error("cannot read a private RSA key in PEM format from {}: {why}", path.display())]
    Invalid { path: PathBuf, why: String },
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
    pub fn parse(text: &str) -> Result<Self, String> {
        let begin = text.split("-----BEGIN ").nth(1).ok_or("there is no line with BEGIN")?;
        let (kind, rest) = begin.split_once("-----").ok_or("the line with BEGIN is incomplete")?;
        let (body, _) = rest.split_once("-----END ").ok_or("there is no line with END")?;
        let body: String = body.split_whitespace().collect();
        let der = STANDARD.decode(body).map_err(|error| error.to_string())?;
        let key = match kind {
            "RSA PRIVATE KEY" => RsaKeyPair::from_der(&der),
            "PRIVATE KEY" => RsaKeyPair::from_pkcs8(&der),
            other => return Err(format!("expected an unencrypted RSA key, found {other:?}")),
        };
        key.map(|key| Self(Arc::new(key))).map_err(|error| error.to_string())
    }

    /// Signs `text` with PKCS #1 v1.5 and SHA-256. Returns None if the system's random number generator
    /// fails.
    #[must_use]
    pub fn sign(&self, text: &str) -> Option<Vec<u8>> {
        let mut signature = vec![0; self.0.public().modulus_len()];
        self.0.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), text.as_bytes(), &mut signature).ok()?;
        Some(signature)
    }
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
            let signature = key.sign("a text").ok_or("no signature")?;
            let public = UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA256, key.0.public_key().as_ref());
            assert!(
                public.verify(b"a text", &signature).is_ok() && public.verify(b"b text", &signature).is_err()
            );
        }
        Ok(())
    }

    #[test]
    fn other_files_are_refused_with_the_reason() {
        let why = |text: &str| SigningKey::parse(text).err().unwrap_or_default();
        assert!(why("ssh-rsa AAAA").contains("no line with BEGIN"));
        assert!(why("-----BEGIN OPENSSH PRIVATE KEY-----\nAAAA\n-----END X").contains("OPENSSH"));
        assert!(!why("-----BEGIN PRIVATE KEY-----\nAAAA\n-----END").is_empty());
    }
}

//! The secrets of tokens. `troupe login` creates one itself, and the cluster learns only its hash.

use domain::{CaMark, Digest};
use sha2::{Digest as _, Sha256};

/// Returns the SHA-256 digest of a secret. The cluster stores only this digest.
#[must_use]
pub fn hash(secret: &str) -> [u8; 32] {
    Sha256::digest(secret.as_bytes()).into()
}

#[must_use]
pub fn new_secret(mark: CaMark) -> String {
    mark.token_secret(rand::random())
}

/// Returns the code that `troupe login` shows for the hash of its new token. Typing it on the page proves that the
/// person sits at that terminal, and has not just followed a link.
#[must_use]
pub fn login_code(token_hash: &Digest) -> String {
    // Without vowels, so that the code spells no word and has no O or I that look like digits.
    const LETTERS: &[u8] = b"BCDFGHJKLMNPQRSTVWXZ";
    let digest = hash(&format!("login {}", hex::encode(token_hash)));
    let letters: String =
        digest[..8].iter().map(|byte| char::from(LETTERS[usize::from(*byte) % LETTERS.len()])).collect();
    format!("{}-{}", &letters[..4], &letters[4..])
}

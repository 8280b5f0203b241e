//! Encrypts ("seals") secrets before they enter the Raft log, so that the log, snapshots and backups never
//! hold them in plain text. A secret is decrypted ("opened") only where it is used.
//!
//! The keys are in a file on every node, and never in the replicated state.

mod ecdsa;
mod reload;
mod signing;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use domain::KeyId;
use domain::limits::MAX_KEYS;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use sha2::{Digest, Sha256};
use tokio::sync::watch;

pub use ecdsa::{EcdsaKey, EcdsaPublicKey};
pub use signing::{RsaKeyError, SigningKey, SigningKeyError, key_name};

const KEY_BYTES: usize = 32;
/// The format version of sealed secrets. The layout is: version (1 byte), key id (4 bytes), nonce (12 bytes),
/// AES-256-GCM ciphertext, tag (16 bytes).
const VERSION: u8 = 1;
const ID_BYTES: usize = 4;
const NONCE_BYTES: usize = 12;
const HEADER_BYTES: usize = 1 + ID_BYTES + NONCE_BYTES;

/// What a secret is used for. A secret sealed for one purpose cannot be opened for another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose<'a> {
    /// The secret that verifies a repository's incoming webhooks.
    Webhooks,
    Fetching,
    /// The token that sends commit statuses to the forge.
    Statuses,
    /// A secret for jobs. Holds the secret's name.
    Jobs(&'a str),
    /// A secret for the jobs of one environment. Holds the environment's name in lower case and the secret's
    /// name.
    Environment(&'a str, &'a str),
    /// A notification rule's webhook URL. Holds the rule's name.
    RuleUrl(&'a str),
    /// The secret that signs a notification rule's webhooks. Holds the rule's name.
    RuleSecret(&'a str),
    /// A connection's client secret and tokens. Holds the connection's name.
    Connection(&'a str),
    /// A person's tokens for a provider. Holds the connection's name and the provider's id of the person.
    Person(&'a str, &'a str),
    /// A secret for the jobs of many repositories. Holds the name prefix and the secret's name.
    Prefix(&'a str, &'a str),
    /// A private key that signs the identity tokens of jobs.
    IdentityKey,
    /// A private key that signs the statements about artifacts.
    ProvenanceKey,
    /// A stored setting of the nodes. Holds its name.
    Setting(&'a str),
}

/// Used in place of a repository name when sealing the secrets of connections, people and name prefixes. No
/// repository can have this name.
pub const CLUSTER_SCOPE: &str = "the cluster";

/// Used in place of a repository name when sealing a notification rule's secrets. No repository can have this
/// name.
pub const NOTIFICATION_RULES_SCOPE: &str = "notification rules";

#[derive(Debug, thiserror::Error)]
pub enum KeyFileError {
    #[error("failed to read the key file {}: {source} (see secrets.key_file)", path.display())]
    Unreadable { path: PathBuf, source: io::Error },
    /// A line is not a valid key. The message must not quote the line, which may be a mistyped key.
    #[error(
        "invalid key in line {line} of the key file {}: expected 32 bytes in base64 or hexadecimal \
         (openssl rand -base64 32)",
        path.display()
    )]
    NotAKey {
        path: PathBuf,
        /// The line number, starting at 1.
        line: usize,
    },
    #[error("the key file {} holds {found} keys; expected 1 to {MAX_KEYS}", path.display())]
    KeyCount { path: PathBuf, found: usize },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "cannot store a secret: this node has no key for secrets. Give all nodes the same key file \
     (openssl rand -base64 32 > FILE; secrets.key_file = \"FILE\")"
)]
pub struct NoKey;

/// Why a secret cannot be opened. The message never shows the secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize, thiserror::Error)]
pub enum OpenError {
    #[error(
        "sealed with a key that this node does not have; give all nodes the same secrets.key_file, \
         or store it again"
    )]
    UnknownKey,
    #[error("damaged, or sealed for another purpose; store it again, a secret with `troupe secret set`")]
    Damaged,
}

/// This node's keys for sealing and opening secrets. Empty by default. Clones are cheap and share the keys,
/// even after a reload.
#[derive(Clone, Default)]
pub struct Vault {
    keys: Arc<watch::Sender<Keys>>,
}

/// New secrets are sealed with the first key. The other keys are used only to open secrets.
type Keys = Arc<[Key]>;

/// Notifies when the keys of a vault are replaced.
pub struct KeyWatcher(watch::Receiver<Keys>);

impl KeyWatcher {
    /// Waits until the keys are replaced. Never returns if the vault has been dropped.
    pub async fn changed(&mut self) {
        if self.0.changed().await.is_err() {
            std::future::pending().await
        }
    }
}

struct Key {
    id: KeyId,
    key: LessSafeKey,
}

// Not derived, so that the keys never appear in debug output.
impl std::fmt::Debug for Vault {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Vault({} keys)", self.keys().len())
    }
}

impl Vault {
    /// Reads a key file with one key per line: 32 bytes in base64 or hexadecimal. Empty lines and lines that
    /// start with `#` are ignored.
    ///
    /// # Errors
    /// Returns [`KeyFileError`] if the file is unreadable, has an invalid line, or has no keys or too many.
    pub fn read(path: &Path) -> Result<Self, KeyFileError> {
        Ok(Self { keys: Arc::new(watch::Sender::new(read_key_file(path)?)) })
    }

    /// Returns a watcher that wakes when the keys are replaced.
    #[must_use]
    pub fn changes(&self) -> KeyWatcher {
        KeyWatcher(self.keys.subscribe())
    }

    fn keys(&self) -> Keys {
        Arc::clone(&self.keys.borrow())
    }

    /// Returns the key ids. The first is the key that seals new secrets.
    #[must_use]
    pub fn key_ids(&self) -> Arc<[KeyId]> {
        key_ids(&self.keys())
    }

    /// Encrypts `text` for one purpose in one repository. The secret is bound to the repository's name and
    /// not its id, because two repositories that are registered concurrently may get the same id.
    ///
    /// # Errors
    /// Returns [`NoKey`] if the vault has no keys.
    pub fn seal(&self, repo: &str, purpose: Purpose<'_>, text: &str) -> Result<Vec<u8>, NoKey> {
        let keys = self.keys();
        let key = keys.first().ok_or(NoKey)?;
        let nonce: [u8; NONCE_BYTES] = rand::random();
        let mut bytes = text.as_bytes().to_vec();
        let bound = Aad::from(associated_data(repo, purpose));
        // This fails only for a text of more than 64 GiB.
        let tag = key
            .key
            .seal_in_place_separate_tag(Nonce::assume_unique_for_key(nonce), bound, &mut bytes)
            .map_err(|_| NoKey)?;
        Ok([&[VERSION][..], &key.id.0, &nonce, &bytes, tag.as_ref()].concat())
    }

    /// Decrypts a secret that was sealed with the same `repo` and `purpose`.
    ///
    /// # Errors
    /// Returns [`OpenError`] if the key is unknown, or if the secret is damaged or was sealed for something
    /// else.
    pub fn open(&self, repo: &str, purpose: Purpose<'_>, sealed: &[u8]) -> Result<String, OpenError> {
        let id = sealing_key_id(sealed).ok_or(OpenError::Damaged)?;
        let (head, rest) = sealed.split_at_checked(HEADER_BYTES).ok_or(OpenError::Damaged)?;
        let nonce = &head[HEADER_BYTES - NONCE_BYTES..];
        let nonce = Nonce::try_assume_unique_for_key(nonce).map_err(|_| OpenError::Damaged)?;
        let keys = self.keys();
        let key = keys.iter().find(|key| key.id == id).ok_or(OpenError::UnknownKey)?;
        let mut bytes = rest.to_vec();
        let bound = Aad::from(associated_data(repo, purpose));
        let opened = key.key.open_in_place(nonce, bound, &mut bytes).map_err(|_| OpenError::Damaged)?;
        String::from_utf8(opened.to_vec()).map_err(|_| OpenError::Damaged)
    }
}

/// Returns the id of the key that sealed these bytes. None if they are not a sealed secret.
#[must_use]
pub fn sealing_key_id(sealed: &[u8]) -> Option<KeyId> {
    let (version, rest) = sealed.split_first()?;
    rest.first_chunk().filter(|_| *version == VERSION).copied().map(KeyId)
}

fn key_ids(keys: &[Key]) -> Arc<[KeyId]> {
    keys.iter().map(|key| key.id).collect()
}

fn read_key_file(path: &Path) -> Result<Keys, KeyFileError> {
    let text = std::fs::read_to_string(path)
        .map_err(|source| KeyFileError::Unreadable { path: path.to_owned(), source })?;
    let lines = text.lines().map(str::trim).enumerate();
    let keys: Keys = lines
        .filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
        .map(|(at, line)| {
            parse_key(line).ok_or_else(|| KeyFileError::NotAKey { path: path.to_owned(), line: at + 1 })
        })
        .collect::<Result<_, _>>()?;
    if !(1..=MAX_KEYS).contains(&keys.len()) {
        return Err(KeyFileError::KeyCount { path: path.to_owned(), found: keys.len() });
    }
    Ok(keys)
}

fn parse_key(text: &str) -> Option<Key> {
    let bytes = hex::decode(text).or_else(|_| STANDARD.decode(text)).ok()?;
    let bytes: [u8; KEY_BYTES] = bytes.try_into().ok()?;
    let digest = Sha256::new().chain_update(b"troupe key id\0").chain_update(bytes).finalize();
    let id = digest.first_chunk().copied().map(KeyId)?;
    Some(Key { id, key: LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &bytes).ok()?) })
}

/// Builds the AES-GCM associated data that binds a secret to its repository and purpose. The encoding is
/// unambiguous, because names cannot contain the NUL separator.
fn associated_data(repo: &str, purpose: Purpose<'_>) -> Vec<u8> {
    let (kind, name) = match purpose {
        Purpose::Webhooks => ("webhooks", String::new()),
        Purpose::Fetching => ("fetching", String::new()),
        Purpose::Statuses => ("statuses", String::new()),
        Purpose::IdentityKey => ("identity key", String::new()),
        Purpose::ProvenanceKey => ("provenance key", String::new()),
        Purpose::Setting(name) => ("setting", name.to_owned()),
        Purpose::RuleUrl(name) => ("rule url", name.to_owned()),
        Purpose::RuleSecret(name) => ("rule secret", name.to_owned()),
        Purpose::Connection(name) => ("connection", name.to_owned()),
        Purpose::Person(connection, subject) => ("person", format!("{connection}\0{subject}")),
        Purpose::Prefix(prefix, name) => ("prefix", format!("{prefix}\0{name}")),
        Purpose::Jobs(name) => ("jobs", name.to_owned()),
        Purpose::Environment(environment, name) => ("environment", format!("{environment}\0{name}")),
    };
    format!("troupe secret\0{repo}\0{kind}\0{name}").into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

    const A: &str = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";
    const B: &str = "//////////////////////////////////////////8=";

    fn vault(text: &str) -> Result<Vault> {
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(file.path(), text)?;
        Ok(Vault::read(file.path())?)
    }

    #[test]
    fn sealed_secret_opens_only_for_its_purpose() -> Result {
        let vault = vault(A)?;
        let sealed = vault.seal("team/app", Purpose::Jobs("TOKEN"), "s3cret \u{e9}\n")?;
        assert_eq!(vault.open("team/app", Purpose::Jobs("TOKEN"), &sealed)?, "s3cret \u{e9}\n");
        assert!(!String::from_utf8_lossy(&sealed).contains("s3cret"));
        for (repo, purpose) in [
            ("team/apq", Purpose::Jobs("TOKEN")),
            ("team/app", Purpose::Jobs("TOKEM")),
            ("team/app", Purpose::Environment("live", "TOKEN")),
            ("team/app", Purpose::Webhooks),
            ("team/app", Purpose::Fetching),
            ("team/app", Purpose::Statuses),
        ] {
            assert_eq!(vault.open(repo, purpose, &sealed), Err(OpenError::Damaged), "{repo} {purpose:?}");
        }
        // Sealing the same text twice gives different bytes.
        assert_ne!(vault.seal("team/app", Purpose::Jobs("TOKEN"), "s3cret \u{e9}\n")?, sealed);
        assert_eq!(vault.open("r", Purpose::Webhooks, &vault.seal("r", Purpose::Webhooks, "")?)?, "");
        Ok(())
    }

    #[test]
    fn changed_or_truncated_secret_does_not_open() -> Result {
        let vault = vault(A)?;
        let sealed = vault.seal("r", Purpose::Webhooks, "x")?;
        for bit in 0..sealed.len() * 8 {
            let mut changed = sealed.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert!(vault.open("r", Purpose::Webhooks, &changed).is_err(), "bit {bit}");
        }
        for length in 0..sealed.len() {
            assert!(vault.open("r", Purpose::Webhooks, &sealed[..length]).is_err(), "{length} bytes");
        }
        Ok(())
    }

    #[test]
    fn key_is_replaced_by_putting_the_new_one_first() -> Result {
        let old = vault(A)?;
        let both = vault(&format!("# of today\n{B}\n\n{A}\n"))?;
        let new = vault(B)?;
        let first = old.seal("r", Purpose::Statuses, "x")?;
        assert_eq!(both.open("r", Purpose::Statuses, &first)?, "x");
        assert_eq!(new.open("r", Purpose::Statuses, &first), Err(OpenError::UnknownKey));
        let second = both.seal("r", Purpose::Statuses, "y")?;
        assert_eq!(new.open("r", Purpose::Statuses, &second)?, "y");
        assert_eq!(old.open("r", Purpose::Statuses, &second), Err(OpenError::UnknownKey));
        Ok(())
    }

    #[test]
    fn bad_key_file_is_named_and_its_content_is_not_shown() -> Result {
        assert_eq!(Vault::default().seal("r", Purpose::Webhooks, "x"), Err(NoKey));
        assert_eq!(Vault::default().open("r", Purpose::Webhooks, &[1; 64]), Err(OpenError::UnknownKey));
        for (text, words) in [
            ("", "holds 0 keys"),
            ("# none\n", "holds 0 keys"),
            (&format!("{A}\nnot-a-key"), "line 2"),
            (&A[..62], "line 1"),
            (&format!("{A}\n").repeat(17), "holds 17 keys"),
        ] {
            let error = vault(text).map(drop).unwrap_err().to_string();
            assert!(error.contains(words) && !error.contains("not-a-key"), "{error}");
        }
        assert!(Vault::read(Path::new("/nonexistent/keys")).is_err());
        assert_eq!(format!("{:?}", vault(A)?), "Vault(1 keys)");
        Ok(())
    }
}

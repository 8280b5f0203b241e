//! The keys that sign identity tokens and statements, and the segments in which statements are stored.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::limits::MAX_SEALED_BYTES;
use crate::{Blob, Refusal, RunId, Sealed, Timestamp, invalid};

const MAX_PUBLIC_BYTES: usize = 1024;

/// An RSA key. The numbers are big-endian.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct IdentityKey {
    pub modulus: Arc<[u8]>,
    pub exponent: Arc<[u8]>,
    pub private: Sealed,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ScheduledKey {
    pub key: IdentityKey,
    /// It signs from then on, until the next key does.
    pub signs_from: Timestamp,
}

impl IdentityKey {
    pub fn check(&self) -> Result<(), Refusal> {
        let is_small = self.modulus.len() + self.exponent.len() <= MAX_PUBLIC_BYTES;
        match is_small && self.private.0.len() <= MAX_SEALED_BYTES {
            true => Ok(()),
            false => Err(invalid("key", "it is too large")),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ProvenanceKey {
    /// An uncompressed point on the curve P-256.
    pub public: Arc<[u8]>,
    /// Empty once a newer key signs.
    pub private: Sealed,
    pub created_at: Timestamp,
}

/// A blob with statements, and an index of their files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StatementSegment {
    pub blob: Blob,
    pub statements: u64,
    /// When its newest statement was signed.
    pub signed_at: Timestamp,
}

/// The statements of a run: those about the artifacts of one name, or all.
pub type StatementScope = (RunId, Option<Arc<str>>);

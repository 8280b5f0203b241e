//! The hash function that names a repository's objects. A mirror takes that of its server.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ObjectFormat {
    Sha1,
    Sha256,
}

impl ObjectFormat {
    /// `id` must not be abbreviated.
    pub(super) fn from_id(id: &str) -> Self {
        if id.len() == 2 * Self::Sha256.hash_bytes() { Self::Sha256 } else { Self::Sha1 }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Sha1 => "sha1",
            Self::Sha256 => "sha256",
        }
    }

    pub(super) fn hash_bytes(self) -> usize {
        match self {
            Self::Sha1 => 20,
            Self::Sha256 => 32,
        }
    }

    pub(super) fn hash(self, bytes: &[u8]) -> Vec<u8> {
        match self {
            Self::Sha1 => <sha1::Sha1 as sha1::Digest>::digest(bytes).to_vec(),
            Self::Sha256 => <sha2::Sha256 as sha2::Digest>::digest(bytes).to_vec(),
        }
    }

    /// Returns the id of the empty tree. Git knows this object even if the repository does not store it.
    pub(super) fn empty_tree(self) -> String {
        hex::encode(self.hash(b"tree 0\0"))
    }

    /// Returns the part of a repository's `config` file that selects this format.
    pub(super) fn config(self) -> String {
        format!("[core]\nrepositoryFormatVersion = 1\n[extensions]\nobjectFormat = {}\n", self.name())
    }
}

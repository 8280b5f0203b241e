//! Counts the memory of whatever a small file can multiply: by aliases, matrices, actions or expressions.
//!
//! Must not depend on what is counted. docs/memory.md lists all budgets.

pub(crate) const MIB: usize = 1024 * 1024;
/// About what a value or an entry of a map takes besides its text, in bytes.
pub(crate) const ENTRY: usize = 128;

/// A number of bytes that may be used. Once it is exceeded, it stays so.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Budget {
    limit: usize,
    used: usize,
}

/// Completes a sentence such as "the steps take".
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("more than {} MiB", .limit / MIB)]
pub(crate) struct Exceeded {
    limit: usize,
}

impl Budget {
    pub(crate) const fn mebibytes(limit: usize) -> Self {
        Self { limit: limit * MIB, used: 0 }
    }

    pub(crate) fn take(&mut self, bytes: usize) -> Result<(), Exceeded> {
        self.add(bytes);
        self.check()
    }

    /// Counts bytes that are already in use. The next check fails if they were too many.
    pub(crate) fn add(&mut self, bytes: usize) {
        self.used = self.used.saturating_add(bytes);
    }

    pub(crate) fn used(&self) -> usize {
        self.used
    }

    pub(crate) fn check(&self) -> Result<(), Exceeded> {
        if self.used > self.limit { Err(Exceeded { limit: self.limit }) } else { Ok(()) }
    }
}

/// About the bytes that these texts take.
pub(crate) fn size_of_texts<'a>(texts: impl IntoIterator<Item = &'a String>) -> usize {
    texts.into_iter().map(|text| size_of::<String>() + text.len()).sum()
}

/// About the bytes that these names and values take.
pub(crate) fn size_of_variables(variables: &[(String, String)]) -> usize {
    variables.iter().map(|(name, value)| ENTRY + name.len() + value.len()).sum()
}

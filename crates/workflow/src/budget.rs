//! Limits the memory that a small file can claim through aliases, matrices, actions or expressions.

pub(crate) const MIB: usize = 1024 * 1024;
/// Approximate memory use of a value or map entry, without its text.
pub(crate) const ENTRY_OVERHEAD_BYTES: usize = 128;

/// A number of bytes that may be used. An exceeded budget never recovers.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Budget {
    limit: usize,
    used: usize,
}

/// Completes a sentence such as "the steps take".
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("more than {} MiB", .limit / MIB)]
pub(crate) struct BudgetExceeded {
    limit: usize,
}

impl Budget {
    pub(crate) const fn mebibytes(limit: usize) -> Self {
        Self { limit: limit * MIB, used: 0 }
    }

    pub(crate) fn take(&mut self, bytes: usize) -> Result<(), BudgetExceeded> {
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

    pub(crate) fn check(&self) -> Result<(), BudgetExceeded> {
        if self.used > self.limit { Err(BudgetExceeded { limit: self.limit }) } else { Ok(()) }
    }
}

/// Approximate memory use in bytes.
pub(crate) fn size_of_texts<'a>(texts: impl IntoIterator<Item = &'a String>) -> usize {
    texts.into_iter().map(|text| size_of::<String>() + text.len()).sum()
}

/// Approximate memory use in bytes.
pub(crate) fn size_of_variables(variables: &[(String, String)]) -> usize {
    variables.iter().map(|(name, value)| ENTRY_OVERHEAD_BYTES + name.len() + value.len()).sum()
}

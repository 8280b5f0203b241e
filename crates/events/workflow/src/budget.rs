//! Limits how much memory a small file can allocate through aliases, matrices, actions or expressions.

pub(crate) const MIB: usize = 1024 * 1024;
/// Approximate memory use of a value or map entry, without its text.
pub(crate) const ENTRY_OVERHEAD_BYTES: usize = 128;

/// Tracks memory use against a limit. Once the limit is exceeded, every later check fails.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Budget {
    limit: usize,
    used: usize,
}

/// Displays as "more than N MiB", to follow the start of a message such as "the steps take".
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("more than {} MiB", .limit / MIB)]
pub struct BudgetExceeded {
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

    /// Adds bytes that are already allocated, without checking the limit.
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

/// Estimates the memory use of the strings, in bytes.
pub(crate) fn size_of_texts<'a>(texts: impl IntoIterator<Item = &'a String>) -> usize {
    texts.into_iter().map(|text| size_of::<String>() + text.len()).sum()
}

/// Estimates the memory use of the name-value pairs, in bytes.
pub(crate) fn size_of_variables(variables: &[(String, String)]) -> usize {
    variables.iter().map(|(name, value)| ENTRY_OVERHEAD_BYTES + name.len() + value.len()).sum()
}

//! The limits on large files that error messages name.

/// Maximum number of large files in one checkout.
pub(super) const MAX_FILES: usize = 20_000;
/// Maximum total size of the large files in one checkout.
pub(super) const MAX_BYTES: u64 = 32 * 1024 * 1024 * 1024;
/// Maximum size of a batch API response.
pub(super) const MAX_ANSWER_BYTES: usize = 4 * 1024 * 1024;
pub(super) const MAX_REDIRECTS: usize = 3;

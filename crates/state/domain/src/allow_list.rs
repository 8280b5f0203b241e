//! What can be wrong with an allow-list, such as one of refs or of repositories.
//!
//! The messages become refusals, which all nodes must word alike.

use crate::limits::MAX_LIST_ENTRIES;

/// Maximum length of a pattern for refs or for repository names.
pub(crate) const MAX_PATTERN_BYTES: usize = 255;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AllowListError {
    #[error("{found} entries, the limit is {MAX_LIST_ENTRIES}")]
    TooManyEntries { found: usize },
    #[error("a pattern needs 1 to {MAX_PATTERN_BYTES} bytes")]
    RefPatternLength,
    #[error("{pattern:?} contains {found:?}; expected one name, with *, ** or a leading !")]
    RefPatternCharacter { pattern: String, found: char },
    #[error("{pattern:?} matches no ref; write main, release/* or refs/tags/v*")]
    MatchesNoRef { pattern: String },
    #[error("{pattern:?} excludes refs; put a pattern before it that includes some")]
    BeginsWithExclusion { pattern: String },
    #[error("expected branches or tags, found {pattern:?}")]
    NotBranchOrTag { pattern: String },
    #[error("expected one name in each entry, such as acme/web or acme/*, found {pattern:.80?}")]
    NamePattern { pattern: String },
    #[error("expected at least one repository, or ad hoc jobs")]
    EmptyGrant,
}

//! Why a segment or an index cannot be used.

use std::io;

use common::error::Cause;
use rusqlite::ErrorCode;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Database(#[from] rusqlite::Error),
    #[error(transparent)]
    Encoding(#[from] codec::Error),
    #[error("a later release wrote the segment, or it is damaged")]
    UnknownSegment,
    #[error("the index is damaged: {0}")]
    Damaged(#[source] Cause),
    #[error("the index is not open")]
    Closed,
}

impl Error {
    /// Returns whether only a new index helps.
    pub(crate) fn is_damage(&self) -> bool {
        match self {
            Self::Database(error) => {
                matches!(
                    error.sqlite_error_code(),
                    Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase)
                )
            }
            other => matches!(other, Self::Damaged(_)),
        }
    }
}

impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        match error {
            Error::Io(error) => error,
            other => Self::other(other),
        }
    }
}

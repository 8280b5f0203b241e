//! Pagination of lists. A request gives `limit` (1 to 500) and `cursor`, the last id of the previous page.

use std::ops::Bound;

use super::problem::Problem;
use crate::declaration::QueryParam;
pub use api_model::page::{DEFAULT_LIMIT, MAX_LIMIT, Page};

/// The pagination parameters of a request.
#[derive(Debug, Clone, Copy)]
pub struct PageRequest<K> {
    pub limit: usize,
    /// The last id of the previous page.
    pub cursor: Option<K>,
}

impl<K: std::str::FromStr<Err: std::fmt::Display>> PageRequest<K> {
    /// Parses the `limit` and `cursor` query parameters.
    ///
    /// # Errors
    /// Fails with `Invalid` if either parameter is malformed, or if `limit` is out of range.
    pub fn parse(limit: &QueryParam<'_, usize>, cursor: &QueryParam<'_, String>) -> Result<Self, Problem> {
        Ok(Self { limit: parse_limit(limit)?, cursor: cursor.parse()? })
    }

    /// Returns the upper bound for the ids of this page, in a list that is sorted newest first.
    pub fn end(&self) -> Bound<K>
    where
        K: Copy,
    {
        self.cursor.map_or(Bound::Unbounded, Bound::Excluded)
    }
}

/// Returns the number of entries that a request asks for, or the default.
pub(crate) fn parse_limit(param: &QueryParam<'_, usize>) -> Result<usize, Problem> {
    let limit = param.value()?.unwrap_or(DEFAULT_LIMIT);
    if !(1..=MAX_LIMIT).contains(&limit) {
        return Err(Problem::invalid("limit", format!("{limit} is out of range, expected 1 to {MAX_LIMIT}")));
    }
    Ok(limit)
}

//! Pagination of lists. A request gives `limit` (1 to 500) and `cursor`, the last id of the previous page.

use std::ops::Bound;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::problem::Problem;
use super::request::Request;

/// Default number of entries in a page.
pub const DEFAULT_LIMIT: usize = 50;
/// Maximum number of entries in a page.
pub const MAX_LIMIT: usize = 500;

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
    pub fn from_request(request: &Request) -> Result<Self, Problem> {
        let limit = request.param::<usize>("limit")?.unwrap_or(DEFAULT_LIMIT);
        if !(1..=MAX_LIMIT).contains(&limit) {
            return Err(Problem::invalid(
                "limit",
                format!("{limit} is out of range, expected 1 to {MAX_LIMIT}"),
            ));
        }
        Ok(Self { limit, cursor: request.param("cursor")? })
    }

    /// Returns the upper bound for the ids of this page, in a list that is sorted newest first.
    pub fn end(&self) -> Bound<K>
    where
        K: Copy,
    {
        self.cursor.map_or(Bound::Unbounded, Bound::Excluded)
    }
}

/// One page of a list.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "PageOf{T}")]
pub struct Page<T> {
    /// Entries of the page.
    pub items: Vec<T>,
    /// Cursor of the next page; null on the last page.
    pub next: Option<String>,
}

impl<T> Page<T> {
    /// Wraps a whole list as a single page.
    pub fn complete(items: Vec<T>) -> Self {
        Self { items, next: None }
    }

    /// Builds a page from the first `limit` entries. `entries` must start just after the cursor.
    pub fn take<K: std::fmt::Display>(limit: usize, mut entries: impl Iterator<Item = (K, T)>) -> Self {
        let (mut items, mut last) = (Vec::with_capacity(entries.size_hint().0.min(limit)), None);
        for (key, item) in entries.by_ref().take(limit) {
            last = Some(key);
            items.push(item);
        }
        let more = entries.next().is_some();
        Self { items, next: last.filter(|_| more).map(|key| key.to_string()) }
    }
}

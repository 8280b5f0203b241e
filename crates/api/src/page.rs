//! Pages of a list: `limit` from 1 to 500, and `cursor`, the last id of the previous page.

use std::ops::Bound;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::problem::Problem;
use super::request::Request;

/// Default number of entries in a page.
pub const DEFAULT_LIMIT: usize = 50;
/// Maximum number of entries in a page.
pub const MAX_LIMIT: usize = 500;

/// The page that a request asks for.
#[derive(Debug, Clone, Copy)]
pub struct PageRequest<K> {
    /// Maximum number of entries.
    pub limit: usize,
    /// The last id of the previous page.
    pub cursor: Option<K>,
}

impl<K: std::str::FromStr<Err: std::fmt::Display>> PageRequest<K> {
    /// Reads the query.
    ///
    /// # Errors
    /// `Invalid`, naming `limit` or `cursor`.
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

    /// The upper bound of a page in a list that is sorted newest first.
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
    /// The only page of a list.
    pub fn complete(items: Vec<T>) -> Self {
        Self { items, next: None }
    }

    /// Takes up to `limit` entries from those that follow the cursor.
    pub fn take<K: std::fmt::Display>(limit: usize, mut entries: impl Iterator<Item = (K, T)>) -> Self {
        let (mut items, mut last) = (Vec::new(), None);
        for (key, item) in entries.by_ref().take(limit) {
            last = Some(key);
            items.push(item);
        }
        let more = entries.next().is_some();
        Self { items, next: last.filter(|_| more).map(|key| key.to_string()) }
    }
}

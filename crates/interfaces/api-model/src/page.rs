//! The pages in which the API returns lists.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Default number of entries in a page.
pub const DEFAULT_LIMIT: usize = 50;

/// Maximum number of entries in a page.
pub const MAX_LIMIT: usize = 500;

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
        let mut items = Vec::with_capacity(entries.size_hint().0.min(limit));
        let mut last = None;
        for (key, item) in entries.by_ref().take(limit) {
            last = Some(key);
            items.push(item);
        }
        let more = entries.next().is_some();
        Self { items, next: last.filter(|_| more).map(|key| key.to_string()) }
    }
}

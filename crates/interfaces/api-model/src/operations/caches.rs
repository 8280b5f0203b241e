//! Declares the operations for caches.

use crate::declaration::operation;
use crate::declaration::parameters::{LIMIT, Parameter, any_text, cursor};
use crate::dto::{CacheView, CachesRemoved};
use crate::page::Page;

const CACHE_KEY: Parameter =
    any_text("Select caches whose key begins with this text. Default: all.", "cargo-");
const CACHE_SCOPE: Parameter = any_text("Select caches of this full ref. Default: all.", "refs/heads/main");
const CACHE_CURSOR: Parameter = cursor(
    "^[0-9a-f]{64}:[^:]*:.*$",
    "0000000000000000000000000000000000000000000000000000000000000000:refs/heads/main:cargo-1",
);

operation! {
    /// List the caches of a repository's jobs
    ListCaches: GET "/v1/repos/{repo}/caches" { repo: String },
    access: Read,
    limited_tokens: true,
    tag: "repositories",
    query: {
        limit: usize = LIMIT,
        cursor: String = CACHE_CURSOR,
        key: String = CACHE_KEY,
        scope: String = CACHE_SCOPE,
    },
    answer: Page<CacheView> { 200 => "One page of caches, by scope and key." },
    errors: [Forbidden, NotFound],
}

operation! {
    /// Remove caches of a repository's jobs
    RemoveCaches: DELETE "/v1/repos/{repo}/caches" { repo: String },
    access: Admin,
    limited_tokens: true,
    tag: "repositories",
    query: { key: String = CACHE_KEY, scope: String = CACHE_SCOPE },
    answer: CachesRemoved { 200 => "The caches were removed." },
    errors: [NotFound],
}

//! Lets equal values share their memory.

use std::sync::Arc;

/// Points `mine` at the allocation of `other` if their values are equal. Returns whether they are equal.
pub fn share<T: PartialEq + ?Sized>(mine: &mut Arc<T>, other: &Arc<T>) -> bool {
    let equal = Arc::ptr_eq(mine, other) || **mine == **other;
    if equal {
        *mine = Arc::clone(other);
    }
    equal
}

/// Converts a string to an `Arc<str>`. An empty string needs no allocation.
pub fn shared_str(text: &str) -> Arc<str> {
    if text.is_empty() { Arc::default() } else { text.into() }
}

/// Copies a slice into an `Arc`. An empty slice needs no allocation.
pub fn shared_list<T: Clone>(items: &[T]) -> Arc<[T]> {
    if items.is_empty() { Arc::default() } else { items.into() }
}
